//! `placement.v1.KvService`: the native API to the same store and revisions. It adds deadlines, labels and a pipelined
//! stream to what etcd's API has.

pub(crate) mod change;
mod grpc;
mod operations;
mod pipeline;
mod translate;
mod watch;
mod writes;

pub(crate) use translate::label;
pub use translate::{item, prefix_range};
