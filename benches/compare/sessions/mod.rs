//! The lines for keys with deadlines and labels, such as the sessions of a broker.

mod center;
pub mod expiry;
pub mod memory;
pub mod search;
mod session;
pub mod writes;

pub use center::are_supported;
