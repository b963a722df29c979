//! Tests over real sockets. `client` speaks HTTP/1.1 byte by byte, because half of what is tested is
//! what a proper client would never send.
#![allow(clippy::disallowed_methods, reason = "tests spawn what they wait for")]

mod audit;
pub(crate) mod client;
mod clusters;
pub(crate) mod console;
mod keys;
mod leases;
mod members;
mod moving;
mod observe;
mod registry;
pub(crate) mod server;
mod transport;
mod users;
mod watch;
