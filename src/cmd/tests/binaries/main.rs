//! The two binaries as processes.

mod access;
mod administration;
mod brokers;
mod ctl;
mod escaping;
mod leases;
mod process;
mod server;
mod tools;
