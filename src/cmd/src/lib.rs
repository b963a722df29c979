//! The server's command line and process lifecycle. The service itself is in the crate `placement-center`, and the
//! command-line client in `ctl`.

pub mod args;
pub mod server;
pub mod version;
