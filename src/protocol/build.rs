//! Compiles the .proto files: services and messages, with `bytes` fields as `Bytes` so that a request
//! is decoded without copying its values, and the descriptor set that gRPC reflection serves.

use std::env;
use std::error::Error;
use std::path::PathBuf;

use prost_build::{Config, Service, ServiceGenerator};

/// The etcd client API.
const ETCD: [&str; 4] = [
    "proto/etcd/auth.proto",
    "proto/etcd/authpb.proto",
    "proto/etcd/kv.proto",
    "proto/etcd/rpc.proto",
];

/// The pinned files hide the current ones of the same name.
const INCLUDES: [&str; 2] = ["pinned", "proto"];

/// The native client API of version 0.3.0. The crate `native-api` has the current one.
const NATIVE: [&str; 5] = [
    "pinned/placement/v1/coordination.proto",
    "pinned/placement/v1/kv.proto",
    "pinned/placement/v1/placement.proto",
    "pinned/placement/v1/scheduling.proto",
    "pinned/placement/v1/shards.proto",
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

/// The native services of version 0.2.0. Programs implement their traits, so these get no further methods.
const FROZEN_SERVICES: [&str; 4] = [
    "CoordinationService",
    "KvService",
    "PlacementService",
    "SchedulingService",
];

/// Generates the trait of every other native service with default methods that return UNIMPLEMENTED, so that a new
/// method breaks no implementation. Frozen traits cannot have them: they change the signatures of streaming methods.
struct Servers {
    frozen: Box<dyn ServiceGenerator>,
    extensible: Box<dyn ServiceGenerator>,
}

impl ServiceGenerator for Servers {
    fn generate(&mut self, service: Service, code: &mut String) {
        if FROZEN_SERVICES.contains(&service.proto_name.as_str()) {
            self.frozen.generate(service, code);
        } else {
            self.extensible.generate(service, code);
        }
    }
}

/// Settings shared by all file sets. The internal files import some public ones, which are therefore generated twice:
/// the output must match, and the complete public set must be generated after the internal one.
fn builder() -> tonic_prost_build::Builder {
    tonic_prost_build::configure()
        // protoc 3.12 to 3.14 refuse `optional` without it, and later versions ignore it.
        .protoc_arg("--experimental_allow_proto3_optional")
        .bytes(".")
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
    let server = || native().build_client(false);
    let mut config = Config::new();
    config.service_generator(Box::new(Servers {
        frozen: server().service_generator(),
        extensible: server().generate_default_stubs(true).service_generator(),
    }));
    server()
        .build_server(false)
        .out_dir(servers)
        .extern_path(".placement.v1", "crate::placement::v1")
        .extern_path(".placement.v1.WatchClusterResponse", "crate::Encoded")
        .compile_with_config(config, &NATIVE, &INCLUDES)?;
    println!("cargo:rerun-if-changed=proto");
    println!("cargo:rerun-if-changed=pinned");
    Ok(())
}
