//! Entry point of the command-line client; see `cmd::ctl`.

use std::process::ExitCode;

fn main() -> ExitCode {
    ExitCode::from(cmd::ctl::run(std::env::args_os()))
}
