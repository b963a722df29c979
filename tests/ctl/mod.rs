//! The server and `placement-ctl` as processes: arguments, output and exit codes.

mod access;
mod administration;
mod brokers;
mod ctl;
mod escaping;
mod leases;
mod process;
mod server;
mod tools;
mod tree;
mod versions;
mod windows_files;
