//! Entry point of the sidecar; see `agent`.

use std::process::ExitCode;

fn main() -> ExitCode {
    ExitCode::from(agent::run(std::env::args_os(), cmd::version::text()))
}
