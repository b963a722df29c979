//! Placement of shards on brokers: failover, scheduling and fleet-wide outages.

mod brokers;
mod disasters;
mod scheduling;
