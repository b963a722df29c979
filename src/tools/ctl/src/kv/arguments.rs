//! The command line of `placement-ctl kv`.

use std::ffi::OsString;

use clap::{ArgGroup, Args, Subcommand};
use protocol::placement::v1::Label;

use super::attributes::{label, milliseconds};
use crate::flags::key;
use crate::lease;

const FENCED_HELP: &str =
    "Write only while the broker of $PLACEMENT_SESSION leads the shard of $PLACEMENT_SHARD_FENCE";

const PUT_EXAMPLES: &str = "\
Examples:
  placement-ctl kv put color blue
  placement-ctl kv put sessions/17 online --expire-after 30s --label user=ann
  placement-ctl kv put photo - < photo.jpg";

const GET_EXAMPLES: &str = "\
Examples:
  placement-ctl kv get color
  placement-ctl kv get photo > photo.jpg
  placement-ctl kv get color --revision 7 --output json";

const LIST_EXAMPLES: &str = "\
Examples:
  placement-ctl kv list --prefix brokers/ --keys-only
  placement-ctl kv list --prefix sessions/ --label user=ann
  placement-ctl kv list --limit 0 --output json";

const DEL_EXAMPLES: &str = "\
Examples:
  placement-ctl kv del color
  placement-ctl kv del --prefix sessions/";

const WATCH_EXAMPLES: &str = "\
Examples:
  placement-ctl kv watch color
  placement-ctl kv watch --prefix brokers/";

/// Subcommands of `kv`.
#[derive(Debug, Subcommand)]
pub enum KvCommand {
    /// Write a key
    #[command(after_help = PUT_EXAMPLES)]
    Put(Put),
    /// Write a key, unless it exists
    #[command(after_help = "Example:\n  placement-ctl kv create color blue")]
    Create(NewKey),
    /// Replace only the deadline of a key; exit code 3 if it does not exist
    #[command(after_help = "Example:\n  placement-ctl kv deadline sessions/17 --expire-after 30s")]
    Deadline(NewDeadline),
    /// Print the value of a key; exit code 3 if it does not exist
    #[command(after_help = GET_EXAMPLES)]
    Get(Get),
    /// Delete a key (exit code 3 if it does not exist) or all keys with a prefix
    #[command(after_help = DEL_EXAMPLES)]
    Del(Del),
    /// List keys in sorted order
    #[command(after_help = LIST_EXAMPLES)]
    List(List),
    /// Print the number of keys
    #[command(
        after_help = "Example:\n  placement-ctl kv count --prefix sessions/ --label user=ann"
    )]
    Count(Count),
    /// Print changes to keys until interrupted
    #[command(after_help = WATCH_EXAMPLES)]
    Watch(WatchKeys),
}

impl KvCommand {
    pub fn is_fenced(&self) -> bool {
        match self {
            KvCommand::Put(put) => put.fenced,
            KvCommand::Create(new) => new.fenced,
            KvCommand::Del(del) => del.fenced,
            KvCommand::Deadline(new) => new.fenced,
            KvCommand::Count(_) | KvCommand::Get(_) | KvCommand::List(_) | KvCommand::Watch(_) => {
                false
            }
        }
    }
}

/// `kv put`
#[derive(Debug, Args)]
pub struct Put {
    /// Key; any non-empty bytes
    #[arg(value_parser = key())]
    pub key: OsString,
    /// Value; - reads it from standard input
    #[arg(allow_negative_numbers = true)]
    pub value: OsString,
    #[command(flatten)]
    pub attributes: Attributes,
    /// Attach the key to a new lease with this TTL: seconds, or a duration such as 90s or 5m. Prefer --expire-after
    #[arg(long, value_name = "TIME", value_parser = lease::ttl, conflicts_with_all = ["lease", "expire_after", "due_after"])]
    pub ttl: Option<i64>,
    /// Attach the key to this lease, as printed by `lease grant`
    #[arg(long, value_name = "ID", value_parser = lease::id, conflicts_with_all = ["expire_after", "due_after"])]
    pub lease: Option<i64>,
    #[arg(long, help = FENCED_HELP)]
    pub fenced: bool,
}

/// `kv create`
#[derive(Debug, Args)]
pub struct NewKey {
    /// Key; any non-empty bytes
    #[arg(value_parser = key())]
    pub key: OsString,
    /// Value; - reads it from standard input
    #[arg(allow_negative_numbers = true)]
    pub value: OsString,
    #[command(flatten)]
    pub attributes: Attributes,
    #[arg(long, help = FENCED_HELP)]
    pub fenced: bool,
}

/// The deadline and the labels of a write.
#[derive(Debug, Args)]
pub struct Attributes {
    #[command(flatten)]
    pub deadline: Deadline,
    /// Give the key this label; repeat it for up to 8
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = label)]
    pub labels: Vec<Label>,
}

/// The time until a deadline, in milliseconds.
#[derive(Debug, Args)]
pub struct Deadline {
    /// Delete the key after this time, such as 30s
    #[arg(long, value_name = "TIME", value_parser = milliseconds, allow_hyphen_values = true)]
    pub expire_after: Option<i64>,
    /// Give the key the label due=true after this time, such as 30s
    #[arg(long, value_name = "TIME", value_parser = milliseconds, allow_hyphen_values = true, conflicts_with = "expire_after")]
    pub due_after: Option<i64>,
}

/// `kv deadline`
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("new_deadline").required(true).args(["expire_after", "due_after", "never"]))]
pub struct NewDeadline {
    /// Key; any non-empty bytes
    #[arg(value_parser = key())]
    pub key: OsString,
    #[command(flatten)]
    pub deadline: Deadline,
    /// Remove the deadline
    #[arg(long)]
    pub never: bool,
    #[arg(long, help = FENCED_HELP)]
    pub fenced: bool,
}

/// `kv count`
#[derive(Debug, Args)]
pub struct Count {
    /// Count only keys with this prefix
    #[arg(
        long,
        value_name = "PREFIX",
        default_value = "",
        hide_default_value = true
    )]
    pub prefix: OsString,
    /// Count only keys with this label
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    pub label: Option<Label>,
}

/// `kv get`
#[derive(Debug, Args)]
pub struct Get {
    /// Key; any non-empty bytes
    #[arg(value_parser = key())]
    pub key: OsString,
    /// Read at this revision; 0 is the latest
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub revision: i64,
}

/// `kv del`
#[derive(Debug, Args)]
pub struct Del {
    /// Key; any non-empty bytes
    #[arg(value_parser = key(), required = true)]
    pub key: Option<OsString>,
    /// Delete all keys that begin with KEY
    #[arg(long)]
    pub prefix: bool,
    /// Delete every key in the store; takes no KEY
    #[arg(long, conflicts_with_all = ["key", "prefix"])]
    pub all: bool,
    #[arg(long, help = FENCED_HELP)]
    pub fenced: bool,
}

/// `kv list`
#[derive(Debug, Args)]
pub struct List {
    /// List only keys with this prefix
    #[arg(
        long,
        value_name = "PREFIX",
        default_value = "",
        hide_default_value = true
    )]
    pub prefix: OsString,
    /// List only keys with this label
    #[arg(long, value_name = "NAME=VALUE", value_parser = label, conflicts_with = "revision")]
    pub label: Option<Label>,
    /// Maximum number of keys; 0 lists all and holds them in memory [default: 1000 on a terminal, else all]
    #[arg(long, value_name = "N")]
    pub limit: Option<usize>,
    /// List at this revision; 0 is the latest
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub revision: i64,
    /// Omit the values
    #[arg(long)]
    pub keys_only: bool,
}

/// `kv watch`
#[derive(Debug, Args)]
pub struct WatchKeys {
    /// Key to watch [default: all keys]
    #[arg(value_parser = key(), conflicts_with = "prefix")]
    pub key: Option<OsString>,
    /// Watch all keys with this prefix
    #[arg(
        long,
        value_name = "PREFIX",
        default_value = "",
        hide_default_value = true
    )]
    pub prefix: OsString,
    /// Watch only keys that have this label or lose it
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    pub label: Option<Label>,
    /// Revision to start from; 0 watches new changes only
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub from: i64,
}
