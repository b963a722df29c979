//! Entry point of the command-line client; see `ctl`.

use std::process::ExitCode;

fn main() -> ExitCode {
    ExitCode::from(ctl::run(std::env::args_os(), env!("BUILD_VERSION")))
}
