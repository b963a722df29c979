//! Reads what people type, the limits that they set and the details that brokers report, in the same way for
//! every program.

pub mod cgroup;
pub mod detail;
pub mod encoding;
pub mod labels;
pub mod quantity;
pub mod retention;
pub mod spelling;
