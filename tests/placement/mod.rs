//! Placement of shards on brokers: failover, scheduling and fleet-wide outages.

mod brokers;
mod disasters;
pub(crate) mod library;
mod scheduling;
