//! The code of the two binaries: configuration, logging, process lifecycle and the command-line client. The service
//! itself is in the crate `placement-center`.

pub mod args;
mod bump;
mod clock;
pub mod ctl;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod logging;
pub mod server;
pub mod settings;
pub mod version;
