//! Compiles the .proto files: services and messages, with `bytes` fields as `Bytes` so that a request
//! is decoded without copying its values, and the descriptor set that gRPC reflection serves.

use std::env;
use std::error::Error;
use std::path::PathBuf;
use tonic_prost_build::{Config, FileDescriptorSet};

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
const INTERNAL: [&str; 6] = [
    "proto/placement/internal/v1/auth.proto",
    "proto/placement/internal/v1/command.proto",
    "proto/placement/internal/v1/forward.proto",
    "proto/placement/internal/v1/keys.proto",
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

/// Settings shared by all file sets. A file that several sets import is generated for each, and the last output counts.
fn builder() -> tonic_prost_build::Builder {
    tonic_prost_build::configure()
        // protoc 3.12 to 3.14 refuse `optional` without it, and later versions ignore it.
        .protoc_arg("--experimental_allow_proto3_optional")
        .bytes(".")
        // Clients keep every shard in memory, and few have a lineage.
        .boxed(".placement.v1.Shard.lineage")
        // A range has many keys, and etcd's clients ask for no attributes.
        .boxed(".mvccpb.KeyValue.attributes")
        .btree_map(".placement.v1.Item.labels")
        .btree_map(".placement.v1.PutRequest.labels")
        .extern_path(".etcdserverpb.WatchResponse", "crate::WatchResponse")
        .skip_debug(SECRET)
}

/// The internal files and etcd's, with the fields of each message `XExtension` moved to the message `X`.
fn extended() -> Result<FileDescriptorSet, Box<dyn Error>> {
    let mut set = Config::new()
        .protoc_arg("--experimental_allow_proto3_optional")
        .load_fds(&[&ETCD[..], &INTERNAL].concat(), &INCLUDES)?;
    let mut extensions = Vec::new();
    for file in &mut set.file {
        let own = file
            .message_type
            .extract_if(.., |message| message.name().ends_with("Extension"));
        extensions.extend(own);
    }
    for extension in extensions {
        let name = extension.name().trim_end_matches("Extension");
        let target = set.file.iter_mut().find_map(|file| {
            let index = file.message_type.iter().position(|it| it.name() == name)?;
            Some((file, index))
        });
        let (file, index) =
            target.ok_or_else(|| format!("there is no message {name} to extend"))?;
        let fields = &mut file.message_type[index].field;
        let locations = &mut file.source_code_info.get_or_insert_default().location;
        for field in extension.field {
            // prost panics for a field without a location. The path is `message_type[index].field[number]`.
            let mut location = locations.first().cloned().unwrap_or_default();
            location.path = vec![4, index.try_into()?, 2, fields.len().try_into()?];
            locations.push(location);
            fields.push(field);
        }
    }
    Ok(set)
}

fn main() -> Result<(), Box<dyn Error>> {
    let out = PathBuf::from(env::var("OUT_DIR")?);
    builder()
        .file_descriptor_set_path(out.join("peer_api.bin"))
        .compile_protos(&PEER, &INCLUDES)?;
    builder()
        .file_descriptor_set_path(out.join("public_api.bin"))
        .compile_protos(&[&ETCD[..], &NATIVE, &ETCD_QUEUES].concat(), &INCLUDES)?;
    builder().compile_fds(extended()?)?;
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
