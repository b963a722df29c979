//! The command line of the guard for a program or a hook.

use std::os::unix::process::CommandExt;
use std::process::Command;

use super::Config;
use crate::model::values::Values;
use crate::system::process;

/// The guard for a command, to be passed to `Guarded::start`. `flag` is one of `supervise::Options`.
pub fn command(
    config: &Config,
    command: &[String],
    values: &Values,
    flag: Option<&str>,
) -> Command {
    let mut guard = process::own_executable("placement-guard");
    guard
        .arg("guard")
        .args(config.user.iter().map(|user| format!("--user={user}")))
        .args(
            config
                .program
                .as_ref()
                .and_then(|program| program.stop_signal)
                .map(|signal| format!("--stop-signal={signal}")),
        )
        .args(config.driver().map(|_| "--repeat-signal"))
        .args(flag)
        .arg("--")
        .args(values.substitute(command))
        .envs(values.environment())
        .current_dir(&config.directory)
        .process_group(0);
    guard
}
