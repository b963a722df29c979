//! `placement-ctl lease`: grants, renews, shows and revokes leases.

use std::time::Duration;

use clap::Subcommand;
use rest_types::leases::{GrantedLease, LeaseLine, LeaseView, NewLease};

use super::Error;
use super::http::Client;
use super::output::{Output, notify};
use crate::http::NO_BODY;
use crate::http::pages::List;
use crate::http::response::Response;
use crate::tables::{Column, cell, facts, listed};

pub const EXAMPLES: &str = "\
Examples:
  placement-ctl lease grant 60
  placement-ctl lease list
  placement-ctl lease revoke 37adc1257c12754d";

/// The most leases in one response.
const PAGE_MAX: usize = 10_000;

/// Subcommands of `lease`.
#[derive(Debug, Subcommand)]
pub enum LeaseCommand {
    /// Create a lease; attach keys to it with `kv put --lease`
    #[command(after_help = "Example:\n  placement-ctl lease grant 5m")]
    Grant {
        /// Time to live: seconds, or a duration such as 90s or 5m
        #[arg(value_parser = ttl)]
        ttl: i64,
    },
    /// Renew a lease once; fails if it has expired
    #[command(after_help = "Example:\n  placement-ctl lease renew 37adc1257c12754d")]
    Renew {
        /// Lease id in hexadecimal
        #[arg(value_parser = id)]
        id: i64,
    },
    /// List leases and their key counts
    #[command(after_help = "Example:\n  placement-ctl lease list --limit 10")]
    List {
        /// Maximum number of leases; 0 lists all [default: 1000 on a terminal, else all]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(0..=PAGE_MAX as i64))]
        limit: Option<u16>,
    },
    /// Show the remaining TTL and the keys of a lease
    #[command(after_help = "Example:\n  placement-ctl lease show 37adc1257c12754d", aliases = ["get", "timetolive"])]
    Show {
        /// Lease id in hexadecimal
        #[arg(value_parser = id)]
        id: i64,
    },
    /// Revoke a lease and delete its keys
    #[command(
        after_help = "Example:\n  placement-ctl lease revoke 37adc1257c12754d",
        alias = "del"
    )]
    Revoke {
        /// Lease id in hexadecimal
        #[arg(value_parser = id)]
        id: i64,
    },
}

/// Parses the id of a lease.
pub fn id(text: &str) -> Result<i64, &'static str> {
    let id = i64::from_str_radix(text, 16).ok().filter(|id| *id > 0);
    id.ok_or("expected a hexadecimal number, such as 37adc1257c12754d")
}

/// Parses a TTL into seconds.
pub fn ttl(text: &str) -> Result<i64, String> {
    const EXPECTED: &str = "expected whole seconds, at least 1, such as 60, 90s or 5m";
    let time = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => crate::times::duration(text).map_err(|error| error.or_expected(EXPECTED))?,
    };
    let seconds = i64::try_from(time.as_secs()).ok();
    seconds
        .filter(|seconds| *seconds > 0 && time.subsec_nanos() == 0)
        .ok_or_else(|| EXPECTED.to_owned())
}

fn granted(lease: &Response<GrantedLease>) -> String {
    listed(
        &[lease],
        &[
            ("ID", |lease| cell(&lease.id)),
            ("SECONDS", |lease| cell(&lease.ttl)),
        ],
    )
}

/// Runs a `lease` subcommand.
pub fn run(client: &Client, output: &Output, command: &LeaseCommand) -> Result<(), Error> {
    match command {
        LeaseCommand::Grant { ttl } => {
            let ttl = ttl.unsigned_abs();
            let lease = client.post("/v1/leases", &NewLease { ttl })?;
            output.print(&lease, granted)?;
        }
        LeaseCommand::Renew { id } => {
            let lease = client.post(&format!("/v1/leases/{id:x}/renew"), NO_BODY)?;
            output.print(&lease, granted)?;
        }
        LeaseCommand::List { limit } => {
            let limit = output.limit(limit.map(usize::from));
            let page = if limit == 0 { PAGE_MAX } else { limit };
            let path = format!("/v1/leases?limit={page}");
            let columns: &[Column<LeaseLine>] = &[
                ("ID", |lease| cell(&lease.id)),
                ("SECONDS", |lease| cell(&lease.ttl)),
                ("KEYS", |lease| cell(&lease.keys)),
            ];
            let list = List {
                limit,
                ..List::new(&path, "leases", columns)
            };
            let fields = client.print_list(output, &list)?;
            if !fields["next"].is_null() {
                notify(&format!(
                    "only the first {limit} of {}; --limit 0 lists all",
                    fields["count"]
                ));
            }
        }
        LeaseCommand::Show { id } => {
            let lease: Response<LeaseView> = client.get(&format!("/v1/leases/{id:x}?keys"))?;
            output.print(&lease, |lease| {
                let keys = listed(
                    lease.keys.as_deref().unwrap_or_default(),
                    &[
                        ("KEY", |key| cell(&key.key)),
                        ("BASE64", |key| cell(&key.key_base64)),
                    ],
                );
                format!(
                    "{}\n\n{keys}",
                    facts(&lease.with("keys", Some(serde_json::Value::Null)))
                )
            })?;
        }
        LeaseCommand::Revoke { id } => {
            let revoked: Response = client.delete(&format!("/v1/leases/{id:x}"))?;
            output.print(&revoked, |_| format!("lease {id:x} revoked"))?;
        }
    }
    Ok(())
}
