//! `placement-ctl shard split|merge|roll|delete`, and the flags that make a group split and merge by itself.

use super::names::ShardName;
use super::{ClusterApi, names};
use crate::api_paths::segment;
use crate::error::Error;
use crate::output::{notify, printable};
use clap::{Args, Subcommand};
use conventions::refusal::{Refusal, STILL_HELD};
use host::quantity::Unit;
use placement_model::scaling::{MAX_SHARDS, MERGE_AFTER, MIN_SHARDS, TARGET_RATE};
use placement_model::unlogged::requests::Resharding;
use rest_types::elastic::{RangeView, Resharded, ShardPhase};
use rest_types::groups::GroupView;
use rest_types::shards::ShardView;
use std::collections::BTreeMap;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Outlasts the center's own time limit for sealing.
const POLLS_MAX: usize = 150;

/// The value of a setting; `None` removes it.
type Setting = Option<u64>;

/// The subcommands of `shard` for elastic groups.
#[derive(Debug, Subcommand)]
pub enum ElasticCommand {
    /// Divide the keys of an elastic shard among new shards
    #[command(after_help = "Example:\n  placement-ctl shard split orders/0")]
    Split {
        /// Group name and shard number
        #[arg(value_name = "GROUP/N")]
        shard: ShardName,
        /// Number of new shards
        #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(2..=64))]
        into: u32,
    },
    /// Give the keys of adjacent elastic shards to one new shard
    #[command(after_help = "Example:\n  placement-ctl shard merge orders/1 orders/2")]
    Merge {
        /// Group name and shard number
        #[arg(value_name = "GROUP/N", num_args = 2.., required = true)]
        shards: Vec<ShardName>,
    },
    /// Seal an elastic shard, and give its keys to an empty one
    #[command(after_help = "Example:\n  placement-ctl shard roll orders/3")]
    Roll {
        /// Group name and shard number
        #[arg(value_name = "GROUP/N")]
        shard: ShardName,
    },
    /// Delete a sealed shard with its records
    #[command(after_help = "Example:\n  placement-ctl shard delete orders/0")]
    Delete {
        /// Group name and shard number
        #[arg(value_name = "GROUP/N")]
        shard: ShardName,
    },
}

/// Flags for the settings of an elastic group.
#[derive(Debug, Args)]
pub struct Scaling {
    /// Split and merge an elastic group so that a shard receives about this much per second, such as 10MiB; or none
    #[arg(long, value_name = "RATE", value_parser = rate)]
    target_rate: Option<Setting>,
    /// Fewest open shards of an elastic group [default: 1]
    #[arg(long, value_name = "N")]
    min_shards: Option<u64>,
    /// Most open shards of an elastic group [default: 1000]
    #[arg(long, value_name = "N")]
    max_shards: Option<u64>,
    /// How long the load of two shards must be low before they are merged [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = time)]
    merge_after: Option<u64>,
}

fn rate(text: &str) -> Result<Setting, &'static str> {
    (text != "none")
        .then(|| {
            Unit::BytesPerSecond
                .parse(text)
                .filter(|_| text.ends_with(char::is_alphabetic))
                .ok_or("expected a size per second such as 10MiB, or none")
        })
        .transpose()
}

fn time(text: &str) -> Result<u64, &'static str> {
    Unit::Milliseconds
        .parse(text)
        .filter(|_| text.ends_with(char::is_alphabetic))
        .ok_or("expected a time with its unit, such as 10m")
}

impl Scaling {
    pub(super) fn settings(&self) -> BTreeMap<String, Option<String>> {
        let flags = [
            (TARGET_RATE, self.target_rate),
            (MIN_SHARDS, self.min_shards.map(Some)),
            (MAX_SHARDS, self.max_shards.map(Some)),
            (MERGE_AFTER, self.merge_after.map(Some)),
        ];
        flags
            .into_iter()
            .filter_map(|(name, flag)| {
                Some((name.to_owned(), flag?.map(|value| value.to_string())))
            })
            .collect()
    }
}

impl ElasticCommand {
    pub(super) fn question(&self) -> Option<String> {
        let ElasticCommand::Delete {
            shard: ShardName { group, number },
        } = self
        else {
            return None;
        };
        Some(format!(
            "Delete shard {group}/{number} and its records, even those that consumers have yet to read?"
        ))
    }

    pub(super) async fn run(&self, api: &ClusterApi<'_>) -> Result<(), Error> {
        match self {
            ElasticCommand::Split { shard, into } => {
                reshard(api, std::slice::from_ref(shard), *into).await
            }
            ElasticCommand::Merge { shards } => reshard(api, shards, 1).await,
            ElasticCommand::Roll { shard } => reshard(api, std::slice::from_ref(shard), 1).await,
            ElasticCommand::Delete { shard } => delete(api, shard).await,
        }
    }
}

async fn delete(api: &ClusterApi<'_>, shard: &ShardName) -> Result<(), Error> {
    let path = format!("{}{}", api.path, names::path(shard, ""));
    let mut deleted = api.client.delete(&path);
    for attempt in 0..POLLS_MAX {
        let Err(error @ Error::Http { message, .. }) = &deleted else {
            break;
        };
        if error.refusal() != Some(Refusal::StillHeld) {
            break;
        }
        if attempt == 0 {
            let cause = &message[message.find(STILL_HELD).unwrap_or(0)..];
            notify(&printable(&format!("waiting, because {cause}")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        deleted = api.client.delete(&path);
    }
    api.done(
        &deleted?,
        &format!("shard {}/{} deleted", shard.group, shard.number),
    )
}

async fn reshard(api: &ClusterApi<'_>, shards: &[ShardName], children: u32) -> Result<(), Error> {
    let ShardName { group, number } = &shards[0];
    if shards.iter().any(|shard| shard.group != *group) {
        return Err(Error::Center("the shards must be of one group".to_owned()));
    }
    let path = format!("/groups/{}", segment(group));
    let lineage = || {
        api.get::<ShardView>(&names::path(&shards[0], ""))
            .map(|shard| shard.lineage)
    };
    let parent = lineage()?;
    let is_child = |open: &RangeView| {
        parent
            .iter()
            .any(|old| open.first <= old.range.last && old.range.first <= open.last)
    };
    let request = Resharding {
        parents: shards.iter().map(|shard| shard.number).collect(),
        children,
    };
    let names = |numbers: &[u32]| {
        Vec::from_iter(numbers.iter().map(|number| format!("{group}/{number}"))).join(", ")
    };
    let mut result: Resharded = api.post(&format!("{path}/reshard"), &request)?;
    if result.children.is_empty() {
        notify("sealing has begun, and goes on without this command");
    }
    for _ in 0..POLLS_MAX {
        if !result.children.is_empty() {
            return Ok(api.output.message(
                &result,
                &format!(
                    "{} became {}",
                    names(&request.parents),
                    names(&result.children)
                ),
            )?);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        // Retention may have deleted the parent already.
        if matches!(lineage(), Ok(Some(now)) if now.phase.known() == Some(ShardPhase::Open)) {
            return Err(Error::Unfinished(format!(
                "{group}/{number} was not sealed, and is open again; see `placement-ctl cluster health`"
            )));
        }
        let open = api
            .get::<GroupView>(&path)?
            .elastic
            .into_iter()
            .flat_map(|shards| shards.open);
        result.children = open
            .filter(is_child)
            .map(|open| open.number)
            .filter(|open| open != number)
            .collect();
    }
    Err(Error::Unfinished(format!(
        "{group}/{number} is still sealing"
    )))
}

/// A range as percentages of all keys.
pub(super) fn share(range: &RangeView) -> Option<String> {
    let percent = |hash| {
        Some((u64::from_str_radix(hash, 16).ok()? as f64 / u64::MAX as f64 * 1e5).round() / 1e3)
    };
    Some(format!(
        "{}-{} %",
        percent(&range.first)?,
        percent(&range.last)?
    ))
}
