//! Starts a broker, keeps up its background tasks, and shuts it down. Only this layer knows all the others.

mod duties;
pub(super) mod options;
mod reports;
mod safe_stop;
mod servers;
mod shutdown;
mod start;

pub use options::Options;
pub use shutdown::{Exit, Running};
