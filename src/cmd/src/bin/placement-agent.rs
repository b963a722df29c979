//! Entry point of the sidecar; see `agent`. It is copied into other images, so it must not name this package's library,
//! which would link RocksDB and libstdc++.

use std::process::ExitCode;

#[cfg(target_os = "linux")]
fn main() -> ExitCode {
    let version = env!("BUILD_VERSION").to_owned();
    ExitCode::from(agent::run(std::env::args_os(), version))
}

#[cfg(not(target_os = "linux"))]
fn main() -> ExitCode {
    use std::io::Write;

    // Nothing can be done if stderr is closed.
    let _ = writeln!(std::io::stderr(), "placement-agent needs Linux");
    ExitCode::FAILURE
}
