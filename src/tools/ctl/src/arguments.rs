//! The command line of `placement-ctl`.

use std::collections::BTreeMap;
use std::num::{NonZeroU8, NonZeroUsize};
use std::path::PathBuf;
use std::sync::OnceLock;

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Args, Parser, Subcommand};

use state_machine::members::MemberRef;

use host::spelling;

use super::api::{self, Api};
use super::bench::{self, Bench};
use super::center::CenterArguments;
use super::cert::CertCommand;
use super::completion::{self, Completion};
use super::data_format;
use super::doctor::{self, Doctor};
use super::import::arguments::ImportEtcd;
use super::kv::arguments::KvCommand;
use super::lease::{self, LeaseCommand};
use super::placement::arguments::PlacementCommand;
use super::shell;
use super::user::arguments::{
    AccessCommand, ROLE_EXAMPLES, RoleCommand, USER_EXAMPLES, UserCommand,
};
use super::watch::{self, Watch};
use crate::flags::OutputArguments;
use config::bump::BumpArguments;

const EXIT_CODES: &str = "\
Exit codes: 0 success, 1 failure, 2 invalid usage, 3 not found

Example:
  placement-ctl --endpoint 127.0.0.1:8871 status";

const STATUS_EXAMPLES: &str = "\
Examples:
  placement-ctl --endpoint 127.0.0.1:8871 status
  placement-ctl status --all --watch";

const MEMBER_EXAMPLES: &str = "\
Examples:
  placement-ctl member add 4 10.0.0.4:8872 --alias node-4
  placement-ctl member check node-2 && ssh node-2 systemctl restart placement-center";

const SNAPSHOT_EXAMPLES: &str = "\
Examples:
  placement-ctl snapshot save backup.snap
  placement-ctl snapshot restore backup.snap --data-path ./data";

const IMPORT_EXAMPLES: &str = "\
Example:
  placement-ctl import etcd --endpoints 10.0.0.1:2379,10.0.0.2:2379";

const CERT_EXAMPLES: &str = "\
Examples:
  placement-ctl cert init
  placement-ctl cert issue member 1 --host node-1.example.com,10.0.0.1
  placement-ctl cert issue client alice
  placement-ctl cert revoke certs/client-alice.crt";

/// The version with its git revision. The binary sets it, so that a commit does not recompile this crate.
pub static VERSION: OnceLock<&'static str> = OnceLock::new();

/// Command-line client for a placement center
#[derive(Debug, Parser)]
#[command(name = "placement-ctl", after_help = EXIT_CODES)]
#[command(version = VERSION.get().copied().unwrap_or(env!("CARGO_PKG_VERSION")))]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Arguments {
    /// Connection options
    #[command(flatten)]
    pub center: CenterArguments,
    /// Output options
    #[command(flatten)]
    pub output: OutputArguments,
    /// Command
    #[command(subcommand)]
    pub command: Command,
}

/// Top-level commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the status of the contacted member and list all members
    #[command(after_help = STATUS_EXAMPLES)]
    Status(Status),
    /// Run a center on this machine, for testing
    #[command(after_help = "Example:\n  placement-ctl local start")]
    Local {
        /// Subcommand
        #[command(subcommand)]
        command: crate::local::arguments::LocalCommand,
    },
    /// List, add and remove members of the center
    #[command(after_help = MEMBER_EXAMPLES)]
    Member {
        /// Subcommand
        #[command(subcommand)]
        command: MemberCommand,
    },
    /// Show the leader or transfer leadership
    #[command(after_help = "Example:\n  placement-ctl leader transfer --to node-2")]
    Leader {
        /// Subcommand
        #[command(subcommand)]
        command: LeaderCommand,
    },
    /// Show or raise the format of the stored data
    #[command(after_help = data_format::EXAMPLES)]
    DataFormat {
        /// Subcommand
        #[command(subcommand)]
        command: data_format::DataFormatCommand,
    },
    /// Placement commands
    #[command(flatten)]
    Placement(PlacementCommand),
    /// Save, inspect and restore backups
    #[command(after_help = SNAPSHOT_EXAMPLES)]
    Snapshot {
        /// Subcommand
        #[command(subcommand)]
        command: SnapshotCommand,
    },
    /// Import data from another store
    #[command(after_help = IMPORT_EXAMPLES)]
    Import {
        /// Source
        #[command(subcommand)]
        command: ImportCommand,
    },
    /// Create and revoke TLS certificates
    #[command(after_help = CERT_EXAMPLES)]
    Cert {
        /// Subcommand
        #[command(subcommand)]
        command: CertCommand,
    },
    /// Manage users
    #[command(after_help = USER_EXAMPLES)]
    User {
        /// Subcommand
        #[command(subcommand)]
        command: UserCommand,
    },
    /// Manage roles and their permissions
    #[command(after_help = ROLE_EXAMPLES)]
    Role {
        /// Subcommand
        #[command(subcommand)]
        command: RoleCommand,
    },
    /// Give a team a cluster of brokers of its own
    #[command(after_help = crate::team::EXAMPLE)]
    Team {
        /// Subcommand
        #[command(subcommand)]
        command: crate::team::TeamCommand,
    },
    /// Enable or disable authentication
    #[command(after_help = "Example:\n  placement-ctl access show")]
    Access {
        /// Subcommand
        #[command(subcommand)]
        command: AccessCommand,
    },
    /// Read, write and watch keys
    #[command(
        after_help = "Example:\n  placement-ctl kv put color blue && placement-ctl kv get color"
    )]
    Kv {
        /// Subcommand
        #[command(subcommand)]
        command: KvCommand,
    },
    /// Grant, renew, show and revoke leases
    #[command(after_help = lease::EXAMPLES)]
    Lease {
        /// Subcommand
        #[command(subcommand)]
        command: LeaseCommand,
    },
    /// Discard the old versions of keys
    #[command(after_help = "Example:\n  placement-ctl compact 1200")]
    Compact(crate::maintenance::Compact),
    /// List and disarm alarms
    #[command(after_help = "Example:\n  placement-ctl alarm list")]
    Alarm {
        /// Subcommand
        #[command(subcommand)]
        command: crate::maintenance::AlarmCommand,
    },
    /// Print what has recently happened to brokers and shards
    #[command(after_help = "Example:\n  placement-ctl events --follow")]
    Events(crate::events::Events),
    /// Print the version of this program, and of each member
    #[command(after_help = "Example:\n  placement-ctl version")]
    Version,
    /// List the connection profiles, or choose the default one
    #[command(
        after_help = "Example:\n  placement-ctl profile use prod",
        alias = "profiles"
    )]
    Profile {
        /// Subcommand
        #[command(subcommand)]
        command: crate::profile::command::ProfileCommand,
    },
    /// Call any route of the HTTP API
    #[command(after_help = api::EXAMPLES)]
    Api(Api),
    /// Run a read-only command repeatedly, refreshing the screen
    #[command(after_help = watch::EXAMPLES)]
    Watch(Watch),
    /// Start an interactive shell with history and completion
    #[command(after_help = shell::EXAMPLES)]
    Shell,
    /// Diagnose common problems; exit code 1 if a check fails
    #[command(after_help = doctor::EXAMPLES)]
    Doctor(Doctor),
    /// Measure throughput and latency with temporary keys
    #[command(after_help = bench::EXAMPLES)]
    Bench(Bench),
    /// Print a shell completion script
    #[command(after_help = completion::EXAMPLES)]
    Completion(Completion),
}

/// `status`
#[derive(Debug, Args)]
pub struct Status {
    /// Show the status of every reachable member
    #[arg(long)]
    pub all: bool,
    /// Refresh every second until all members are voters and have caught up
    #[arg(long, requires = "all")]
    pub watch: bool,
}

/// Subcommands of `member`.
#[derive(Debug, Subcommand)]
pub enum MemberCommand {
    /// List the members and their replication progress
    #[command(after_help = "Example:\n  placement-ctl member list")]
    List,
    /// Show the details of a member
    #[command(after_help = "Example:\n  placement-ctl member show 2")]
    Show {
        /// Id or alias
        member: MemberRef,
    },
    /// Add a member as a learner; it is promoted automatically once it has caught up
    #[command(after_help = "Example:\n  placement-ctl member add 4 10.0.0.4:8872 --alias node-4")]
    Add(AddMember),
    /// Remove a member permanently; its id cannot be reused
    #[command(after_help = "Example:\n  placement-ctl member remove node-4")]
    Remove {
        /// Id or alias
        member: MemberRef,
    },
    /// After a scale-down of containers, remove the members SET-COUNT and above once they stop
    #[command(after_help = "Example:\n  placement-ctl member prune placement-center 3")]
    Prune {
        /// Name of the containers without the ordinal
        set: String,
        /// Number of members that stay
        count: NonZeroUsize,
    },
    /// Promote a learner to voter now
    #[command(after_help = "Example:\n  placement-ctl member promote node-4")]
    Promote {
        /// Id or alias
        member: MemberRef,
    },
    /// Demote a voter to a permanent learner
    #[command(after_help = "Example:\n  placement-ctl member demote node-4")]
    Demote {
        /// Id or alias
        member: MemberRef,
    },
    /// Check whether a member is safe to restart; exit code 1 if not
    #[command(after_help = "Example:\n  placement-ctl member check node-2")]
    Check {
        /// Id or alias
        member: MemberRef,
    },
}

/// `member add`
#[derive(Debug, Args)]
pub struct AddMember {
    /// Id of the new member; must never have been used
    #[arg(value_parser = clap::value_parser!(u64).range(1..=i64::MAX as u64))]
    pub id: u64,
    /// Peer address of the new member
    #[arg(value_name = "HOST:PORT")]
    pub peer_address: String,
    /// Human-readable name
    #[arg(
        long,
        value_name = "NAME",
        default_value = "",
        hide_default_value = true
    )]
    pub alias: String,
}

/// Subcommands of `snapshot`.
#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// Save a consistent backup of a running center
    #[command(after_help = "Example:\n  placement-ctl snapshot save backup.snap")]
    Save {
        /// Output file; must not exist
        file: PathBuf,
        /// Accept a backup from a member without a leader, which may lack recent writes
        #[arg(long)]
        allow_stale: bool,
    },
    /// Save a backup as DIRECTORY/NAME-TIME.snap, then delete the oldest of that name and cluster
    #[command(after_help = "Example:\n  placement-ctl snapshot rotate /backups prod 48")]
    Rotate(RotateSnapshots),
    /// Verify and summarize every backup in a directory
    #[command(after_help = "Example:\n  placement-ctl snapshot scan /backups")]
    Scan {
        /// Directory with *.snap files
        directory: PathBuf,
    },
    /// Verify a backup and summarize its contents
    #[command(after_help = "Example:\n  placement-ctl snapshot status backup.snap")]
    Status {
        /// Backup file
        file: PathBuf,
    },
    /// Create the data directory of a new cluster from a backup
    ///
    /// Brokers that serve without the center go on until a replica hears of the restore, or until their time limit.
    #[command(
        after_help = "Example:\n  placement-ctl snapshot restore backup.snap --data-path ./data --node-id 1"
    )]
    Restore(RestoreSnapshot),
}

/// `snapshot rotate`
#[derive(Debug, Args)]
pub struct RotateSnapshots {
    /// Directory of the backups
    pub directory: PathBuf,
    /// Start of their file names
    pub name: String,
    /// Number of backups to keep, including the new one
    pub keep: NonZeroUsize,
}

/// `snapshot restore`
#[derive(Debug, Args)]
pub struct RestoreSnapshot {
    /// Backup file
    pub file: PathBuf,
    /// The member's data_path; must be empty or not exist
    #[arg(long, value_name = "DIRECTORY", value_parser = PathBufValueParser::new().map(|path| spelling::expanded(&path)))]
    pub data_path: PathBuf,
    /// The member's node_id
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub node_id: u64,
    /// The member's cluster_name
    #[arg(long, value_name = "NAME", default_value = "placement-center")]
    pub cluster_name: String,
    /// Initial members as id = peer address; every member must restore the same backup with the same list
    /// [default: this member only]
    #[arg(long, value_name = "N=HOST:PORT,...", value_delimiter = ',', value_parser = parse_member)]
    pub nodes: Vec<(u64, String)>,
    /// The time of this restore as `date +%s` prints it, which sets it apart from earlier ones. Several --nodes need
    /// the same on all members [default: now]
    #[arg(long, value_name = "SECONDS")]
    pub stamp: Option<u64>,
    /// Multiply the jumps of revisions, tokens and epochs: 1 plus the number of recoveries since this backup was
    /// saved; the same on all members [default: 1]
    #[arg(long, value_name = "N")]
    pub attempt: Option<NonZeroU8>,
    #[command(flatten)]
    pub bump: BumpArguments,
}

impl RestoreSnapshot {
    /// The initial members; only this one if `--nodes` is absent.
    pub fn initial_members(&self) -> BTreeMap<u64, String> {
        if self.nodes.is_empty() {
            BTreeMap::from([(self.node_id, SINGLE_MEMBER_ADDRESS.to_owned())])
        } else {
            self.nodes.iter().cloned().collect()
        }
    }
}

/// Placeholder peer address of a single-member cluster; nothing connects to it.
const SINGLE_MEMBER_ADDRESS: &str = "127.0.0.1:8872";

fn parse_member(text: &str) -> Result<(u64, String), String> {
    let parse_member = text.split_once('=').and_then(|(id, address)| {
        let id = id.trim().parse().ok()?;
        Some((id, spelling::host_port(address)))
    });
    parse_member
        .ok_or_else(|| "expected a member id and its address, such as 1=10.0.0.1:8872".to_owned())
}

/// Subcommands of `import`.
#[derive(Debug, Subcommand)]
pub enum ImportCommand {
    /// Import the keys and leases of a running etcd and follow its changes until interrupted; resumable
    #[command(
        after_help = "Example:\n  placement-ctl import etcd --endpoints 10.0.0.1:2379 --prefix app/ --once"
    )]
    Etcd(ImportEtcd),
}

/// Subcommands of `leader`.
#[derive(Debug, Subcommand)]
pub enum LeaderCommand {
    /// Show the current leader
    #[command(after_help = "Example:\n  placement-ctl leader show")]
    Show,
    /// Transfer leadership to a voter [default: the most up-to-date one]
    #[command(after_help = "Example:\n  placement-ctl leader transfer --to node-2")]
    Transfer {
        /// Id or alias
        #[arg(long, value_name = "MEMBER")]
        to: Option<MemberRef>,
    },
}
