//! Tests over real sockets. `client` writes raw HTTP/1.1, because many tests send malformed requests.
#![allow(clippy::disallowed_methods, reason = "tests spawn what they wait for")]

mod audit;
pub(crate) mod client;
mod clusters;
pub(crate) mod console;
mod keys;
mod leases;
mod members;
mod moves;
mod observe;
mod registry;
pub(crate) mod server;
mod transport;
mod users;
mod watch;
