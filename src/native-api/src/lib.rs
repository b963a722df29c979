//! `placement.v1` as `src/protocol/proto` defines it today. Its messages grow by fields, which would break struct
//! literals, so this crate is not public API: Rust programs use `placement-client`, or the pinned types of `protocol`.

mod resource;

pub use generated::*;
pub use resource::{Amounts, Resource, amounts, columns, resources};

#[allow(
    missing_docs,
    clippy::all,
    clippy::unwrap_used,
    clippy::large_futures,
    clippy::too_many_lines,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
mod generated {
    // The generated definitions shadow the pinned ones of the same name.
    pub use protocol::placement::v1::*;

    tonic::include_proto!("placement.v1");
    tonic::include_proto!("servers/placement.v1");
}

/// The response to `GetApiLevel`. Each release that adds fields to requests raises it.
pub const API_LEVEL: u32 = 2;

/// Encoded `FileDescriptorSet` of the client APIs, for gRPC reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = tonic::include_file_descriptor_set!("public_api");
