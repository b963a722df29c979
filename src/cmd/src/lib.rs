//! The server's command line and process lifecycle. The service itself is in the crate `placement-center`, and the
//! command-line client in `ctl`.

pub mod args;
pub mod server;

/// Version and git revision, for example `0.3.0 (1a2b3c4d5e6f)`.
const VERSION: &str = env!("BUILD_VERSION");
