//! The server's command line and process lifecycle. The service itself is in the crate `placement-center`, and the
//! command-line client in `ctl`.

pub mod args;
pub mod server;

// Only the binaries use these crates. A build of the tests leaves the binaries out, and Cargo would then report the
// dependencies as unused.
#[cfg(feature = "agent")]
use agent as _;
#[cfg(feature = "ctl")]
use ctl as _;
use signal_hook as _;

/// Version and git revision, for example `0.3.0 (1a2b3c4d5e6f)`.
const VERSION: &str = env!("BUILD_VERSION");
