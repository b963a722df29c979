//! A simulated environment for the scheduler: brokers that replicate logs, a network that drops, duplicates and
//! reorders commands, and a center whose leader crashes and whose clock jumps.

mod data;
mod disasters;
mod history;
mod world;

pub use history::{operations, run};
pub use world::World;
