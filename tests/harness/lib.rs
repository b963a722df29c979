//! Shared harness for system tests and benchmarks: real server processes (placement-center and etcd), a write load that
//! records every acknowledgement, and verification of a store against that record.
//!
//! The harness treats servers as black boxes, driven through sockets and signals.

pub mod binary;
pub mod brokers;
pub mod client;
pub mod clock;
pub mod cluster;
pub mod control;
mod ctl;
pub mod disk;
pub mod embedded;
pub mod etcdctl;
pub mod examples;
pub mod fleet;
pub mod history;
pub mod job_queue;
pub mod launch;
pub mod load;
pub mod logs;
pub mod network;
pub mod nginx;
pub mod packets;
pub mod placement;
pub mod ports;
pub mod process;
pub mod random;
pub mod server;
pub mod settings;
mod sockets;
pub mod usage;
pub mod wait;

pub use brokers::Brokers;
pub use cluster::Cluster;
pub use ctl::Ctl;
pub use server::{Kind, Options, Server};
