//! The center itself: its processes, clusters, disks, network and security.

pub(crate) mod access;
mod api;
mod backup;
pub(crate) mod cluster;
mod command_line;
mod connection_limit;
mod corruption;
mod full_disk;
mod malformed;
mod memory;
mod network;
mod pipeline;
mod power_fail;
mod process;
mod scale;
mod secrets;
mod surroundings;
mod tls;
mod users;
