//! Compiles the .proto files: services and messages, with `bytes` fields as `Bytes` so that a request
//! is decoded without copying its values, and the descriptor set that gRPC reflection serves.

use std::env;
use std::error::Error;
use std::path::PathBuf;

/// The etcd client API.
const ETCD: [&str; 4] = [
    "proto/etcd/auth.proto",
    "proto/etcd/authpb.proto",
    "proto/etcd/kv.proto",
    "proto/etcd/rpc.proto",
];

const INCLUDES: [&str; 1] = ["proto"];

/// The native client API.
const NATIVE: [&str; 6] = [
    "proto/placement/v1/consumers.proto",
    "proto/placement/v1/coordination.proto",
    "proto/placement/v1/kv.proto",
    "proto/placement/v1/placement.proto",
    "proto/placement/v1/scheduling.proto",
    "proto/placement/v1/shards.proto",
];

/// Messages that only members exchange or store. Not exposed by reflection.
const INTERNAL: [&str; 5] = [
    "proto/placement/internal/v1/auth.proto",
    "proto/placement/internal/v1/command.proto",
    "proto/placement/internal/v1/forward.proto",
    "proto/placement/internal/v1/members.proto",
    "proto/placement/internal/v1/peer.proto",
];

/// The service of the peer port, which has its own descriptor set.
const PEER: [&str; 1] = ["proto/placement/peer/v1/service.proto"];

/// The etcd lock and election services, which have their own packages. Also public.
const ETCD_QUEUES: [&str; 2] = ["proto/etcd/election.proto", "proto/etcd/lock.proto"];

/// Messages that contain a secret. src/secret.rs gives them a redacting `Debug`.
const SECRET: [&str; 5] = [
    ".etcdserverpb.AuthenticateRequest",
    ".etcdserverpb.AuthenticateResponse",
    ".etcdserverpb.AuthUserAddRequest",
    ".etcdserverpb.AuthUserChangePasswordRequest",
    ".placement.internal.v1.UserRecord",
];

/// Settings shared by all file sets. The internal files import some public ones, which are therefore generated twice:
/// the output must match, and the complete public set must be generated after the internal one.
fn builder() -> tonic_prost_build::Builder {
    tonic_prost_build::configure()
        // protoc 3.12 to 3.14 refuse `optional` without it, and later versions ignore it.
        .protoc_arg("--experimental_allow_proto3_optional")
        .bytes(".")
        // Clients keep every shard in memory, and few have a lineage.
        .boxed(".placement.v1.Shard.lineage")
        .extern_path(".etcdserverpb.WatchResponse", "crate::WatchResponse")
        .skip_debug(SECRET)
}

fn main() -> Result<(), Box<dyn Error>> {
    let out = PathBuf::from(env::var("OUT_DIR")?);
    builder().compile_protos(&INTERNAL, &INCLUDES)?;
    builder()
        .file_descriptor_set_path(out.join("peer_api.bin"))
        .compile_protos(&PEER, &INCLUDES)?;
    builder()
        .file_descriptor_set_path(out.join("public_api.bin"))
        .compile_protos(&[&ETCD[..], &NATIVE, &ETCD_QUEUES].concat(), &INCLUDES)?;
    let native = || builder().codec_path("crate::codec::Contiguous");
    native()
        .build_server(false)
        .compile_protos(&NATIVE, &INCLUDES)?;
    // Servers are generated separately from clients because they send `WatchClusterResponse` as pre-encoded bytes.
    let servers = out.join("servers");
    std::fs::create_dir_all(&servers)?;
    native()
        .build_client(false)
        .out_dir(servers)
        .extern_path(".placement.v1", "crate::placement::v1")
        .extern_path(".placement.v1.WatchClusterResponse", "crate::Encoded")
        .compile_protos(&NATIVE, &INCLUDES)?;
    println!("cargo:rerun-if-changed=proto");
    Ok(())
}
