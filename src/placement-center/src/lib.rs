//! The server: wires the data path, the fleet's placement and the control plane together, and starts and stops a node.

mod console;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod node;
pub mod set;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

pub use admin_service::{clock, logging, maintenance, members};
pub use config;
pub use frontend::{VERSION, kv, tls};
