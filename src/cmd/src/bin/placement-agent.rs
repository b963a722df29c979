//! Entry point of the sidecar; see `agent`. It is copied into other images, so it must not name this package's library,
//! which would link RocksDB and libstdc++.

use std::process::ExitCode;

fn main() -> ExitCode {
    let version = env!("BUILD_VERSION").to_owned();
    ExitCode::from(agent::run(std::env::args_os(), version))
}
