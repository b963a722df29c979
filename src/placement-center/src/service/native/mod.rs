//! `placement.v1.KvService`: the same store and revisions with plain names, and a pipelined stream.

pub mod kv;
mod pipeline;
mod translate;

pub(crate) use translate::{item, prefix_end, prefix_range};
