//! Reads what people type, the limits that they set and the time, in the same way for every program.

pub mod cgroup;
pub mod clock;
pub mod duration;
pub mod encoding;
pub mod files;
pub mod identity;
pub mod kubernetes;
pub mod log_text;
pub mod quantity;
pub mod spelling;
