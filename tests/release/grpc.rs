//! Released protobuf definitions keep their names, numbers and types, and the server serves every released RPC.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use harness::{Server, binary, client};
use prost_reflect::{DescriptorPool, Kind};
use tonic::client::Grpc;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;

use crate::pinned::{self, NEWEST, Release};

/// Served RPCs whose definitions come from libraries.
const STANDARD: [&str; 4] = [
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

/// What is gone on purpose. No program of 0.8.0 uses it, and no user page shows it.
const REMOVED: [&str; 4] = [
    // Peer protocol 1.
    "internal.v1.PeerChallenge",
    "internal.v1.PeerHelloSupport.grpc ",
    // Fields of `GetPlan` and `Simulate` have their answers.
    "GetPlanLoad",
    "SimulateLoad",
];

fn is_kept(fact: &str) -> bool {
    !REMOVED.iter().any(|name| fact.contains(name))
}

fn released(release: Release) -> Result<DescriptorPool> {
    let bytes = release.decompressed("descriptors.pb.gz")?;
    Ok(DescriptorPool::decode(&bytes[..])?)
}

/// Compiles the current definitions. The descriptors built into the server omit log records and the peer protocol.
fn current() -> Result<DescriptorPool> {
    compile(&binary::workspace().join("src/protocol/proto"))
}

fn compile(root: &Path) -> Result<DescriptorPool> {
    let mut protoc = Command::new(std::env::var_os("PROTOC").unwrap_or("protoc".into()));
    let output = tempfile::NamedTempFile::new()?;
    // protoc 3.12 to 3.14 refuse `optional` without this flag.
    protoc.arg("--experimental_allow_proto3_optional");
    protoc.args(["--include_imports", "-I"]);
    protoc.arg(root);
    protoc.arg("-o").arg(output.path());
    add_files(root, &mut protoc)?;
    pinned::run(&mut protoc)?;
    Ok(DescriptorPool::decode(&std::fs::read(output.path())?[..])?)
}

fn add_files(directory: &Path, protoc: &mut Command) -> Result<()> {
    for entry in directory.read_dir()? {
        let path = entry?.path();
        if path.is_dir() {
            add_files(&path, protoc)?;
        } else if path.extension().is_some_and(|it| it == "proto") {
            protoc.arg(path);
        }
    }
    Ok(())
}

/// The methods, fields or values of every service, message and enum, by its full name.
fn definitions(pool: &DescriptorPool) -> BTreeMap<String, BTreeSet<String>> {
    let mut found = BTreeMap::new();
    let mut add = |name: &str, members| found.insert(name.to_owned(), members);
    for service in pool.services() {
        let methods = service.methods().map(|method| {
            let (input, output) = (method.input(), method.output());
            let streams = (method.is_client_streaming(), method.is_server_streaming());
            let (name, input, output) = (method.full_name(), input.full_name(), output.full_name());
            format!("rpc {name}({input}) returns {output}, streaming {streams:?}")
        });
        add(service.full_name(), methods.collect());
    }
    for message in pool.all_messages() {
        let fields = message.fields().map(|field| {
            let kind = match field.kind() {
                Kind::Message(message) => message.full_name().to_owned(),
                Kind::Enum(enumeration) => enumeration.full_name().to_owned(),
                scalar => format!("{scalar:?}"),
            };
            let oneof = field.containing_oneof().map(|it| it.name().to_owned());
            let (name, number, cardinality) =
                (field.full_name(), field.number(), field.cardinality());
            let json = field.json_name();
            format!("{cardinality:?} {kind} {name} = {number}, JSON {json}, oneof {oneof:?}")
        });
        add(message.full_name(), fields.collect());
    }
    for enumeration in pool.all_enums() {
        let name = enumeration.full_name();
        let values = enumeration.values();
        let values = values.map(|value| format!("{name}.{} = {}", value.name(), value.number()));
        add(name, values.collect());
    }
    // These belong to the installed protoc.
    found.retain(|name, _| !name.starts_with("google.protobuf."));
    found
}

fn facts(pool: &DescriptorPool) -> BTreeSet<String> {
    let definitions = definitions(pool).into_iter();
    let facts = definitions.flat_map(|(name, definition)| definition.into_iter().chain([name]));
    facts.collect()
}

mod slow {
    use super::*;

    #[test]
    fn released_messages_keep_their_fields_and_numbers() -> Result<()> {
        let mut released = facts(&released(NEWEST)?);
        released.retain(|fact| is_kept(fact));
        pinned::all_kept(&released, &facts(&current()?))
    }

    #[tokio::test]
    async fn every_released_rpc_is_served() -> Result<()> {
        let server = Server::center()?;
        let mut grpc = Grpc::new(client::connect(&server.url()).await?);
        let mut paths = BTreeSet::from(STANDARD.map(str::to_owned));
        // The peer service has a port of its own.
        let pool = released(NEWEST)?;
        for service in pool.services().filter(|service| service.name() != "Peer") {
            let name = service.full_name();
            paths.extend(
                service
                    .methods()
                    .map(|rpc| format!("/{name}/{}", rpc.name())),
            );
        }
        paths.retain(|path| is_kept(path));
        let unknown = "/etcdserverpb.KV/Unknown".to_owned();
        let mut served = BTreeSet::new();
        for path in paths.iter().chain([&unknown]) {
            grpc.ready().await?;
            // A request without a message reaches its handler and changes nothing.
            let request = Request::new(tokio_stream::empty::<()>());
            let codec = ProstCodec::<(), ()>::default();
            match grpc.streaming(request, path.parse()?, codec).await {
                Err(status) if status.code() == Code::Unimplemented => {}
                _ => drop(served.insert(path.clone())),
            }
        }
        assert!(!served.contains(&unknown));
        pinned::all_kept(&paths, &served)
    }
}
