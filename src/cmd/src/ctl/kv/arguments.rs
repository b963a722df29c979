//! The command line of `placement-ctl kv`.

use std::ffi::OsString;

use clap::{Args, Subcommand};

use crate::ctl::arguments::key;
use crate::ctl::lease;

const PUT_EXAMPLES: &str = "\
Examples:
  placement-ctl kv put color blue
  placement-ctl kv put sessions/ann online --ttl 30s
  placement-ctl kv put photo - < photo.jpg";

const GET_EXAMPLES: &str = "\
Examples:
  placement-ctl kv get color
  placement-ctl kv get photo > photo.jpg
  placement-ctl kv get color --revision 7 --output json";

const LIST_EXAMPLES: &str = "\
Examples:
  placement-ctl kv list --prefix brokers/ --keys-only
  placement-ctl kv list --limit 0 --output json";

const DEL_EXAMPLES: &str = "\
Examples:
  placement-ctl kv del color
  placement-ctl kv del --prefix sessions/";

const WATCH_EXAMPLES: &str = "\
Examples:
  placement-ctl kv watch color
  placement-ctl kv watch --prefix brokers/";

/// What to do with keys.
#[derive(Debug, Subcommand)]
pub enum KvCommand {
    /// Writes one key
    #[command(after_help = PUT_EXAMPLES)]
    Put(Put),
    /// Prints the value of one key; exit code 3 when it does not exist
    #[command(after_help = GET_EXAMPLES)]
    Get(Get),
    /// Deletes one key (exit code 3 when it does not exist), or all keys with a prefix
    #[command(after_help = DEL_EXAMPLES, visible_aliases = ["delete", "rm"], alias = "remove")]
    Del(Del),
    /// Lists keys in key order
    #[command(after_help = LIST_EXAMPLES, visible_alias = "ls")]
    List(List),
    /// Prints changes of keys as they happen, until Ctrl-C
    #[command(after_help = WATCH_EXAMPLES)]
    Watch(WatchKeys),
}

/// `kv put`
#[derive(Debug, Args)]
pub struct Put {
    /// Any bytes, at least one
    #[arg(value_parser = key())]
    pub key: OsString,
    /// Any bytes; - reads them from the standard input to its end
    #[arg(allow_negative_numbers = true)]
    pub value: OsString,
    /// Attach the key to a new lease, which deletes it after this time: seconds, or such as 90s or 5m
    #[arg(long, value_name = "TIME", value_parser = lease::ttl, conflicts_with = "lease")]
    pub ttl: Option<i64>,
    /// Attach the key to this lease, as `lease grant` prints it
    #[arg(long, value_name = "ID", value_parser = lease::id)]
    pub lease: Option<i64>,
}

/// `kv get`
#[derive(Debug, Args)]
pub struct Get {
    /// Any bytes, at least one
    #[arg(value_parser = key())]
    pub key: OsString,
    /// Read the store as it was at this revision; 0 reads the newest
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub revision: i64,
}

/// `kv del`
#[derive(Debug, Args)]
pub struct Del {
    /// Any bytes, at least one
    #[arg(value_parser = key(), required = true)]
    pub key: Option<OsString>,
    /// Delete all keys that begin with KEY
    #[arg(long)]
    pub prefix: bool,
    /// Delete every key in the store; takes no KEY
    #[arg(long, conflicts_with_all = ["key", "prefix"])]
    pub all: bool,
}

/// `kv list`
#[derive(Debug, Args)]
pub struct List {
    /// Only keys that begin with this
    #[arg(
        long,
        value_name = "PREFIX",
        default_value = "",
        hide_default_value = true
    )]
    pub prefix: OsString,
    /// Keys at most; 0 lists all and holds them in memory
    #[arg(long, value_name = "N", default_value_t = 1000)]
    pub limit: u64,
    /// List the store as it was at this revision; 0 lists the newest
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub revision: i64,
    /// Leave out the values
    #[arg(long)]
    pub keys_only: bool,
}

/// `kv watch`
#[derive(Debug, Args)]
pub struct WatchKeys {
    /// Only this key [default: all keys]
    #[arg(value_parser = key(), conflicts_with = "prefix")]
    pub key: Option<OsString>,
    /// Only keys that begin with this
    #[arg(
        long,
        value_name = "PREFIX",
        default_value = "",
        hide_default_value = true
    )]
    pub prefix: OsString,
    /// First revision whose changes are told; 0: from now on
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub from: i64,
}
