//! Reads what people type, in the same way for every program.

pub mod encoding;
pub mod quantity;
pub mod spelling;
