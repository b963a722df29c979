//! `placement.v1.KvService`: a simpler API to the same store and revisions, with a pipelined stream.

pub mod kv;
mod pipeline;
mod translate;

pub use translate::{item, prefix_range};
