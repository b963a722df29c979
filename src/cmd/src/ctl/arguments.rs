//! The command line of `placement-ctl`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::num::NonZeroU8;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use bytes::Bytes;
use clap::builder::{OsStringValueParser, PathBufValueParser, TypedValueParser};
use clap::{Args, Parser, Subcommand, ValueEnum};

use placement_center::admin::MemberRef;

use crate::settings::spelling;

use super::api::{self, Api};
use super::bench::{self, Bench};
use super::center::{CenterArguments, GLOBAL};
use super::cert::CertCommand;
use super::completion::{self, Completion};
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
use crate::bump::BumpArguments;
use crate::version;

const EXIT_CODES: &str = "\
Exit codes: 0 done, 1 failed, 2 wrong usage, 3 not found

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

/// Talks to a placement center
#[derive(Debug, Parser)]
#[command(name = "placement-ctl", version = version::text(), after_help = EXIT_CODES)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Arguments {
    /// Which center
    #[command(flatten)]
    pub center: CenterArguments,
    /// How to print; `kv get` prints the bare value into a pipe unless this is given
    #[arg(short, long, value_enum, value_name = "FORMAT", global = true, help_heading = GLOBAL)]
    pub output: Option<Format>,
    /// What to do
    #[command(subcommand)]
    pub command: Command,
}

/// How results are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// For people: columns, unprintable bytes escaped
    Table,
    /// For programs: one JSON document, complete, values also in base64
    Json,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Shows the member that answers and all members it knows
    #[command(after_help = STATUS_EXAMPLES)]
    Status(Status),
    /// Shows and changes the members of the cluster
    #[command(after_help = MEMBER_EXAMPLES)]
    Member {
        /// What to do with members
        #[command(subcommand)]
        command: MemberCommand,
    },
    /// Shows who leads, or hands leadership over
    #[command(after_help = "Example:\n  placement-ctl leader transfer --to node-2")]
    Leader {
        /// What to do with leadership
        #[command(subcommand)]
        command: LeaderCommand,
    },
    /// Cluster control of brokers
    #[command(flatten)]
    Placement(PlacementCommand),
    /// Makes backups and begins new clusters with them
    #[command(after_help = SNAPSHOT_EXAMPLES)]
    Snapshot {
        /// What to do with backups
        #[command(subcommand)]
        command: SnapshotCommand,
    },
    /// Copies what another store holds
    #[command(after_help = IMPORT_EXAMPLES)]
    Import {
        /// From where
        #[command(subcommand)]
        command: ImportCommand,
    },
    /// Makes certificates to try TLS out
    #[command(after_help = CERT_EXAMPLES)]
    Cert {
        /// What to do with certificates
        #[command(subcommand)]
        command: CertCommand,
    },
    /// Shows and changes the users
    #[command(after_help = USER_EXAMPLES)]
    User {
        /// What to do with users
        #[command(subcommand)]
        command: UserCommand,
    },
    /// Shows and changes the roles of users
    #[command(after_help = ROLE_EXAMPLES)]
    Role {
        /// What to do with roles
        #[command(subcommand)]
        command: RoleCommand,
    },
    /// Restricts access to users, or lets everybody in
    #[command(after_help = "Example:\n  placement-ctl access show")]
    Access {
        /// What to do with access
        #[command(subcommand)]
        command: AccessCommand,
    },
    /// Reads and writes keys
    #[command(
        after_help = "Example:\n  placement-ctl kv put color blue && placement-ctl kv get color"
    )]
    Kv {
        /// What to do with keys
        #[command(subcommand)]
        command: KvCommand,
    },
    /// Grants, renews, shows and revokes leases, the time limits of keys
    #[command(after_help = lease::EXAMPLES)]
    Lease {
        /// What to do with leases
        #[command(subcommand)]
        command: LeaseCommand,
    },
    /// Asks any route of the HTTP API, for what no other command does
    #[command(after_help = api::EXAMPLES)]
    Api(Api),
    /// Repeats a command that looks at something, on the same screen
    #[command(after_help = watch::EXAMPLES)]
    Watch(Watch),
    /// Reads commands at a prompt, with history and completion
    #[command(after_help = shell::EXAMPLES)]
    Shell,
    /// Looks for what usually goes wrong, and says what to do; exit code 1 when something is bad
    #[command(after_help = doctor::EXAMPLES)]
    Doctor(Doctor),
    /// Measures how fast the center is; writes keys, and deletes them at the end
    #[command(after_help = bench::EXAMPLES)]
    Bench(Bench),
    /// Prints what a shell needs to complete these commands
    #[command(after_help = completion::EXAMPLES)]
    Completion(Completion),
}

/// `status`
#[derive(Debug, Args)]
pub struct Status {
    /// Every member, as far as it answers, instead of the one that is asked
    #[arg(long)]
    pub all: bool,
    /// Again every second, until all members vote and have caught up
    #[arg(long, requires = "all")]
    pub watch: bool,
}

/// What to do with members.
#[derive(Debug, Subcommand)]
pub enum MemberCommand {
    /// Lists the members, with how far each is
    #[command(after_help = "Example:\n  placement-ctl member list")]
    List,
    /// Adds a member, which becomes a voter by itself once it has caught up
    #[command(after_help = "Example:\n  placement-ctl member add 4 10.0.0.4:8872 --alias node-4")]
    Add(AddMember),
    /// Removes a member for good: its id is never used again
    #[command(after_help = "Example:\n  placement-ctl member remove node-4")]
    Remove {
        /// Id or alias
        member: MemberRef,
    },
    /// Makes a learner a voter now
    #[command(after_help = "Example:\n  placement-ctl member promote node-4")]
    Promote {
        /// Id or alias
        member: MemberRef,
    },
    /// Makes a voter a learner, which stays one
    #[command(after_help = "Example:\n  placement-ctl member demote node-4")]
    Demote {
        /// Id or alias
        member: MemberRef,
    },
    /// Tells whether a member can be restarted now; exit code 1 when not
    #[command(after_help = "Example:\n  placement-ctl member check node-2")]
    Check {
        /// Id or alias
        member: MemberRef,
    },
}

/// `member add`
#[derive(Debug, Args)]
pub struct AddMember {
    /// Number of the new member, never used before
    #[arg(value_parser = clap::value_parser!(u64).range(1..=i64::MAX as u64))]
    pub id: u64,
    /// Where the other members will reach it
    #[arg(value_name = "HOST:PORT")]
    pub peer_address: String,
    /// Its name for people
    #[arg(
        long,
        value_name = "NAME",
        default_value = "",
        hide_default_value = true
    )]
    pub alias: String,
}

/// What to do with backups.
#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// Saves everything as of one revision, while the center goes on
    #[command(after_help = "Example:\n  placement-ctl snapshot save backup.snap")]
    Save {
        /// Where to; must not exist
        file: PathBuf,
    },
    /// Checks a backup and shows what it holds
    #[command(after_help = "Example:\n  placement-ctl snapshot status backup.snap")]
    Status {
        /// The backup
        file: PathBuf,
    },
    /// Makes the data directory of a new cluster that goes on with a backup
    #[command(
        after_help = "Example:\n  placement-ctl snapshot restore backup.snap --data-path ./data --node-id 1"
    )]
    Restore(RestoreSnapshot),
}

/// `snapshot restore`
#[derive(Debug, Args)]
pub struct RestoreSnapshot {
    /// The backup
    pub file: PathBuf,
    /// The new directory, data_path of the node; must not exist, or be empty
    #[arg(long, value_name = "DIRECTORY", value_parser = PathBufValueParser::new().map(|path| spelling::expanded(&path)))]
    pub data_path: PathBuf,
    /// node_id of the node
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub node_id: u64,
    /// cluster_name of the node
    #[arg(long, value_name = "NAME", default_value = "placement-center")]
    pub cluster_name: String,
    /// Founding members, node id = peer address, the same for each of them; each restores the same backup
    /// [default: this node alone]
    #[arg(long, value_name = "N=HOST:PORT,...", value_delimiter = ',', value_parser = founder)]
    pub nodes: Vec<(u64, String)>,
    /// 1 plus the number of restores since this backup was saved, the same for each founding member: multiplies the
    /// default bump, and gives out greater tokens and epochs than those restores did
    #[arg(long, value_name = "N", default_value = "1")]
    pub attempt: NonZeroU8,
    #[command(flatten)]
    pub bump: BumpArguments,
}

impl RestoreSnapshot {
    /// The founding members; this node alone if none is named.
    pub fn founders(&self) -> BTreeMap<u64, String> {
        match self.nodes.is_empty() {
            true => BTreeMap::from([(self.node_id, ALONE.to_owned())]),
            false => self.nodes.iter().cloned().collect(),
        }
    }
}

/// Where a node that is alone is reached; nobody does.
const ALONE: &str = "127.0.0.1:8872";

fn founder(text: &str) -> Result<(u64, String), String> {
    let founder = text.split_once('=').and_then(|(id, address)| {
        let id = id.trim().parse().ok()?;
        Some((id, spelling::host_port(address)))
    });
    founder.ok_or_else(|| "expected a node id and its address, such as 1=10.0.0.1:8872".to_owned())
}

/// From where to import.
#[derive(Debug, Subcommand)]
pub enum ImportCommand {
    /// Keys and leases of a running etcd; follows its changes until interrupted, and goes on where it was
    #[command(
        after_help = "Example:\n  placement-ctl import etcd --endpoints 10.0.0.1:2379 --prefix app/ --once"
    )]
    Etcd(ImportEtcd),
}

/// What to do with leadership.
#[derive(Debug, Subcommand)]
pub enum LeaderCommand {
    /// Shows who leads
    #[command(after_help = "Example:\n  placement-ctl leader show")]
    Show,
    /// Hands leadership to a voter; to the most caught-up one when none is named
    #[command(after_help = "Example:\n  placement-ctl leader transfer --to node-2")]
    Transfer {
        /// Id or alias
        #[arg(long, value_name = "MEMBER")]
        to: Option<MemberRef>,
    },
}

/// The bytes of an argument, which need not be text.
pub fn bytes(argument: &OsString) -> Bytes {
    Bytes::copy_from_slice(argument.as_bytes())
}

/// A key: any bytes, at least one.
pub fn key() -> impl TypedValueParser<Value = OsString> {
    OsStringValueParser::new().try_map(|key| {
        if key.is_empty() {
            Err("a key has at least one byte")
        } else {
            Ok(key)
        }
    })
}
