//! Wire types: messages and services generated from `proto/`, plus two hand-written messages. No logic lives here.
//!
//! The public APIs (`etcdserverpb`, `v3lockpb`, `v3electionpb`, `mvccpb`, `placement::v1`) are separate packages from
//! the internal messages (`placement::internal::v1`, such as the Raft log's commands), because they change for
//! different reasons.
//!
//! # Compatibility
//!
//! Messages grow by fields, so end a struct literal with `..Default::default()`.
//!
//! `placement::internal`, `placement::peer` and [`PEER_FILE_DESCRIPTOR_SET`] are **not public API**, and may change
//! in any release.

#![warn(missing_docs)]

#[doc(hidden)]
pub mod codec;
mod encoded;
#[doc(hidden)]
pub mod metadata;
pub mod resource;
mod secret;
mod watch;

pub use encoded::Encoded;
pub use watch::WatchResponse;

/// Declares a module of generated code, which is documented by the comments of the .proto files.
macro_rules! generated {
    ($(#[$doc:meta])* $name:ident, $($file:literal),+) => {
        $(#[$doc])*
        #[allow(missing_docs, clippy::all, clippy::unwrap_used, clippy::large_futures, clippy::too_many_lines, clippy::allow_attributes_without_reason, reason = "generated code")]
        pub mod $name {
            $(tonic::include_proto!($file);)+
        }
    };
}

generated!(
    /// One stored key, as etcd v3 puts it on the wire.
    mvccpb,
    "mvccpb"
);
generated!(
    /// Permissions, as etcd v3 puts them on the wire.
    authpb,
    "authpb"
);
generated!(
    /// The etcd v3 client API.
    etcdserverpb,
    "etcdserverpb"
);
generated!(
    /// etcd's lock service.
    v3lockpb,
    "v3lockpb"
);
generated!(
    /// etcd's election service.
    v3electionpb,
    "v3electionpb"
);

/// APIs and records of the placement center itself.
pub mod placement {
    generated!(
        /// The native client API.
        v1,
        "placement.v1",
        "servers/placement.v1"
    );

    /// The service that members call on each other. Not public API.
    #[doc(hidden)]
    pub mod peer {
        generated!(
            /// The gRPC service of the peer port.
            v1,
            "placement.peer.v1"
        );
    }

    /// Records that only members of the center exchange or store. Not public API.
    #[doc(hidden)]
    pub mod internal {
        generated!(
            /// Commands of the replicated log.
            v1,
            "placement.internal.v1"
        );
    }
}

/// The response to `GetApiLevel`. Each release that adds fields to requests raises it.
pub const API_LEVEL: u32 = 2;

/// Encoded `FileDescriptorSet` of the client APIs, for gRPC reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = tonic::include_file_descriptor_set!("public_api");

/// Encoded `FileDescriptorSet` of the peer service, for gRPC reflection on the peer port.
pub const PEER_FILE_DESCRIPTOR_SET: &[u8] = tonic::include_file_descriptor_set!("peer_api");
