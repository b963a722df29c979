//! Maintenance of a member: alarms, corruption checks, hashes, defragmentation, backup and restore.

pub mod backup;
pub(crate) mod monitor;
pub(crate) mod metrics;
mod alarms;
mod defragment;
mod downgrade;
mod hash;
pub mod grpc;
mod snapshot;


#[cfg(test)]
mod tests;
