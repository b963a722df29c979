//! `placement-ctl` as a process: arguments, output and exit codes.

mod access;
mod administration;
mod basics;
mod brokers;
mod escaping;
mod guesses;
mod leases;
pub(crate) mod process;
mod tools;
mod tree;
mod typos;
mod versions;
mod windows_files;
