//! The server: wires the front end and the services together, and starts and stops a member.

mod console;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod node;
pub mod set;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

pub use admin_service::logging;
pub use config;
pub use frontend::{VERSION, tls};
