//! A simulated environment for the scheduler: brokers that replicate logs, a network that drops, duplicates and
//! reorders commands, and a center whose leader crashes and whose clock jumps.

mod data;
mod disasters;
mod history;
mod scheduling;
mod world;

pub use history::{operations, run, run_keeping_roles};
pub use scheduling::run_with_scheduling;
pub use world::World;
