//! The `kv` commands.

pub mod arguments;
pub mod attributes;
pub mod count;
pub mod del;
pub mod get;
pub mod list;
pub mod put;
pub mod watch;
