//! Released protobuf definitions keep their names, numbers and types, and the server serves every released RPC.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use harness::{Server, binary, client};
use prost_reflect::{DescriptorPool, Kind};
use tonic::client::Grpc;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;

use crate::pinned;

/// Served RPCs whose definitions come from libraries.
const STANDARD: [&str; 4] = [
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

fn released() -> Result<DescriptorPool> {
    let bytes = pinned::decompressed("descriptors.pb.gz")?;
    Ok(DescriptorPool::decode(&bytes[..])?)
}

/// Compiles the current definitions. The descriptors built into the server omit log records and the peer protocol.
fn current() -> Result<DescriptorPool> {
    let root = binary::workspace().join("src/protocol/proto");
    let mut protoc = Command::new(std::env::var_os("PROTOC").unwrap_or("protoc".into()));
    let output = tempfile::NamedTempFile::new()?;
    protoc.arg("--include_imports").arg("-I").arg(&root);
    protoc.arg("-o").arg(output.path());
    add_files(&root, &mut protoc)?;
    pinned::run(&mut protoc)?;
    Ok(DescriptorPool::decode(&std::fs::read(output.path())?[..])?)
}

fn add_files(directory: &Path, protoc: &mut Command) -> Result<()> {
    for entry in directory.read_dir()? {
        let path = entry?.path();
        if path.is_dir() {
            add_files(&path, protoc)?;
        } else {
            protoc.arg(path);
        }
    }
    Ok(())
}

fn facts(pool: &DescriptorPool) -> BTreeSet<String> {
    let mut facts = BTreeSet::new();
    for service in pool.services() {
        facts.extend(service.methods().map(|method| {
            let (input, output) = (method.input(), method.output());
            let streams = (method.is_client_streaming(), method.is_server_streaming());
            let (name, input, output) = (method.full_name(), input.full_name(), output.full_name());
            format!("rpc {name}({input}) returns {output}, streaming {streams:?}")
        }));
    }
    for message in pool.all_messages() {
        facts.insert(format!("message {}", message.full_name()));
        facts.extend(message.fields().map(|field| {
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
        }));
    }
    for enumeration in pool.all_enums() {
        let name = enumeration.full_name();
        let values = enumeration.values();
        facts.extend(values.map(|value| format!("{name}.{} = {}", value.name(), value.number())));
    }
    // These belong to the installed protoc.
    facts.retain(|fact| !fact.contains("google.protobuf."));
    facts
}

#[test]
fn released_messages_keep_their_fields_and_numbers() -> Result<()> {
    pinned::all_kept(&facts(&released()?), &facts(&current()?))
}

#[tokio::test]
async fn every_released_rpc_is_served() -> Result<()> {
    let server = Server::center()?;
    let mut grpc = Grpc::new(client::connect(&server.url()).await?);
    let mut paths = BTreeSet::from(STANDARD.map(str::to_owned));
    for service in released()?.services() {
        let name = service.full_name();
        paths.extend(
            service
                .methods()
                .map(|rpc| format!("/{name}/{}", rpc.name())),
        );
    }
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
