//! A small world around the model: brokers with logs that copy from each other, a network that loses,
//! doubles and reorders commands, and a center whose leader crashes and whose clock jumps.

mod data;
mod disasters;
mod history;
mod world;

pub use history::{operations, run};
pub use world::World;
