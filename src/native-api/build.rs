//! Generates the definitions of `placement.v1` that differ from the pinned ones of `protocol`. The others are taken
//! from there, so that they compile once and need no conversion.

use prost_build::Config;
use prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet};
use std::collections::BTreeSet;
use std::error::Error;
use std::path::{Path, PathBuf};

const CURRENT: &str = "../protocol/proto";
const PINNED: &str = "../protocol/pinned";
const PACKAGE: &str = "placement.v1";

type Fallible<T> = Result<T, Box<dyn Error>>;

/// Compiles the files in some directories of `root` into `output`, and returns those of [`PACKAGE`].
fn load(root: &str, directories: &[&str], output: PathBuf) -> Fallible<Vec<FileDescriptorProto>> {
    println!("cargo:rerun-if-changed={root}");
    let mut paths = Vec::new();
    for directory in directories {
        for entry in Path::new(root).join(directory).read_dir()? {
            paths.push(entry?.path());
        }
    }
    paths.retain(|path| {
        path.extension()
            .is_some_and(|extension| extension == "proto")
    });
    paths.sort();
    let mut set = Config::new()
        // protoc 3.12 to 3.14 refuse `optional` without it, and later versions ignore it.
        .protoc_arg("--experimental_allow_proto3_optional")
        .file_descriptor_set_path(output)
        .load_fds(&paths, &[root])?;
    set.file.retain(|file| file.package() == PACKAGE);
    Ok(set.file)
}

/// Whether a type is a scalar, one of `names`, or nested in one of them.
fn is_among(type_name: &str, names: &BTreeSet<String>) -> bool {
    let local = type_name.strip_prefix(&format!(".{PACKAGE}."));
    local
        .and_then(|local| local.split('.').next())
        .is_none_or(|name| names.contains(name))
}

fn uses_only(message: &DescriptorProto, names: &BTreeSet<String>) -> bool {
    message
        .field
        .iter()
        .all(|field| is_among(field.type_name(), names))
        && message
            .nested_type
            .iter()
            .all(|nested| uses_only(nested, names))
}

/// The messages and enums that equal the pinned ones, as does everything that they contain.
fn unchanged(current: &[FileDescriptorProto], pinned: &[FileDescriptorProto]) -> BTreeSet<String> {
    let messages = || current.iter().flat_map(|file| &file.message_type);
    let equal_messages = messages()
        .filter(|message| {
            pinned
                .iter()
                .any(|file| file.message_type.contains(message))
        })
        .map(|message| message.name().to_owned());
    let equal_enums = current
        .iter()
        .flat_map(|file| &file.enum_type)
        .filter(|values| pinned.iter().any(|file| file.enum_type.contains(values)))
        .map(|values| values.name().to_owned());
    let mut names: BTreeSet<String> = equal_messages.chain(equal_enums).collect();
    while let Some(outer) =
        messages().find(|message| names.contains(message.name()) && !uses_only(message, &names))
    {
        names.remove(outer.name());
    }
    names
}

fn main() -> Fallible<()> {
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    let pinned = load(PINNED, &["placement/v1"], out.join("pinned.bin"))?;
    let mut current = load(
        CURRENT,
        &["etcd", "placement/v1"],
        out.join("public_api.bin"),
    )?;
    let unchanged = unchanged(&current, &pinned);
    for file in &mut current {
        file.service.retain(|service| {
            let mut types = service
                .method
                .iter()
                .flat_map(|method| [method.input_type(), method.output_type()]);
            let is_pinned = pinned.iter().any(|file| file.service.contains(service));
            !(is_pinned && types.all(|name| is_among(name, &unchanged)))
        });
    }
    let files = FileDescriptorSet { file: current };
    let builder = || {
        tonic_prost_build::configure()
            .bytes(".")
            .codec_path("protocol::codec::Contiguous")
    };
    let mut clients = builder().build_server(false);
    for name in &unchanged {
        clients = clients.extern_path(
            format!(".{PACKAGE}.{name}"),
            format!("::protocol::placement::v1::{name}"),
        );
    }
    clients.compile_fds(files.clone())?;
    // Servers are generated separately from clients because they send `WatchClusterResponse` as pre-encoded bytes.
    let servers = out.join("servers");
    std::fs::create_dir_all(&servers)?;
    builder()
        .build_client(false)
        .out_dir(servers)
        .extern_path(format!(".{PACKAGE}"), "crate::generated")
        .extern_path(
            format!(".{PACKAGE}.WatchClusterResponse"),
            "::protocol::Encoded",
        )
        .compile_fds(files)?;
    Ok(())
}
