//! Entry point of the command-line client; see `ctl`.

use std::process::ExitCode;

use placement_center::config::settings::Effective;
use placement_center::node::preflight;

fn check_start(effective: &Effective) -> Result<(), String> {
    preflight::check_files(effective)
        .and_then(|()| preflight::check_data_directory(effective))
        .map_err(|error| format!("{error:#}"))
}

fn main() -> ExitCode {
    ExitCode::from(ctl::run(
        std::env::args_os(),
        env!("BUILD_VERSION"),
        check_start,
    ))
}
