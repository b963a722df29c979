//! Arguments of `placement-ctl local`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};

/// Maximum value of `--members`. The members' ports are ten apart.
const MEMBERS_MAX: u64 = 9;

/// Subcommands of `local`.
#[derive(Debug, Subcommand)]
pub enum LocalCommand {
    #[command(flatten)]
    Process(ProcessCommand),
    /// Show which local members are running; exit code 1 if none is
    #[command(after_help = "Example:\n  placement-ctl local status")]
    Status(Selection),
    /// Stop the local members and delete their data
    #[command(after_help = "Example:\n  placement-ctl local reset")]
    Reset(Folder),
}

/// The subcommands that `cluster` has too.
#[derive(Debug, Subcommand)]
pub enum ProcessCommand {
    /// Start a placement center on this machine, for testing
    #[command(
        after_help = "Examples:\n  placement-ctl local start\n  placement-ctl local start --members 1"
    )]
    Start(Start),
    /// Start another local member and join it to a placement center
    #[command(after_help = "Example:\n  placement-ctl local join 127.0.0.1:8872")]
    Join(Join),
    /// List the members of the placement center; same as `member list`
    #[command(after_help = "Example:\n  placement-ctl local members", hide = true)]
    Members,
    /// Stop the local members, keeping their data
    #[command(
        after_help = "Examples:\n  placement-ctl local stop\n  placement-ctl local stop --member 2"
    )]
    Stop(Selection),
}

/// `local start`
#[derive(Debug, Args)]
pub struct Start {
    /// Number of members [default: those that have run in --folder, else 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=MEMBERS_MAX))]
    pub members: Option<u64>,
    /// Start only this member
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub member: Option<u64>,
    #[command(flatten)]
    pub launch: LaunchOptions,
}

/// `local join`
#[derive(Debug, Args)]
pub struct Join {
    /// Peer address of any member
    #[arg(value_name = "HOST:PORT")]
    pub peer: String,
    /// Id of the new member; must never have been used [default: the highest id plus 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=i64::MAX as u64))]
    pub member: Option<u64>,
    #[command(flatten)]
    pub launch: LaunchOptions,
}

/// `local stop` and `local status`
#[derive(Debug, Args)]
pub struct Selection {
    /// Only this member
    #[arg(long, value_name = "N")]
    pub member: Option<u64>,
    #[command(flatten)]
    pub place: Folder,
}

/// Options for starting members.
#[derive(Debug, Args)]
pub struct LaunchOptions {
    #[command(flatten)]
    pub place: Folder,
    /// The server to run [default: placement-center beside this program, else on the PATH]
    #[arg(long, value_name = "FILE")]
    pub program: Option<PathBuf>,
    /// Extra flags for placement-center, after --, with {member} for the member's id [default: those of the last start]
    #[arg(last = true, value_name = "FLAG")]
    pub flags: Vec<OsString>,
}

/// Where the local members are.
#[derive(Debug, Args)]
pub struct Folder {
    /// Directory for data and logs, with a subdirectory per member
    #[arg(long, value_name = "DIRECTORY", default_value_os_t = default_folder())]
    pub folder: PathBuf,
}

impl Folder {
    /// The command that stops the members in this directory.
    pub(super) fn stop_command(&self) -> String {
        let command = "placement-ctl local stop";
        match shlex::try_quote(&self.folder.to_string_lossy()) {
            Ok(quoted) if self.folder != default_folder() => format!("{command} --folder {quoted}"),
            _ => command.to_owned(),
        }
    }
}

fn default_folder() -> PathBuf {
    crate::profile::state_dir()
        .unwrap_or_default()
        .join("cluster")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_command_names_any_folder_but_the_default() {
        let command = |folder| Folder { folder }.stop_command();
        assert_eq!(command(default_folder()), "placement-ctl local stop");
        assert_eq!(
            command("a b".into()),
            "placement-ctl local stop --folder 'a b'"
        );
    }
}
