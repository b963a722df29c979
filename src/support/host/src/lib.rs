//! Reads what people type and the limits that they set, in the same way for every program.

pub mod cgroup;
pub mod duration;
pub mod encoding;
pub mod kubernetes;
pub mod log_text;
pub mod quantity;
pub mod spelling;
