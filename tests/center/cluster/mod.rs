//! Clusters of real processes under load and faults: acknowledged writes survive, reads are not stale, rejected writes
//! have no effect, and all members converge.
//!
//! `CLUSTER_ROUNDS` sets how often each fault is repeated. `CLUSTER_SEED` sets the seed, and `CLUSTER_REST_MS` the
//! pause of each writer; 0 saturates the cluster.

mod brokers;
mod calls;
mod clocks;
mod control;
mod coordination;
mod disks;
mod election;
mod endpoints;
mod growth;
mod helpers;
mod hung_disks;
mod leases;
pub(crate) mod links;
mod locks;
mod membership;
mod memory_disks;
mod partition;
mod pauses;
mod peer_port;
mod reads;
mod record;
mod rejection;
mod returning;
mod rolling;
mod session_calls;
mod sessions;
mod sick_members;
mod two_centers;
