//! `placement-ctl consumer`

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::{Args, Subcommand};
use rest::consumers::{ConsumerGroupView, ConsumerGroups, Eviction, OffsetReset, ResetTarget};
use scheduler::ConsumptionChange;
use scheduler::entity::NodeId;

use super::{ClusterApi, segment};
use crate::tables::{cell, listed_with};
use crate::{Error, times};

/// Subcommands of `consumer`.
#[derive(Debug, Subcommand)]
pub enum ConsumerCommand {
    /// List consumer groups with their lag
    #[command(after_help = "Example:\n  placement-ctl consumer list orders")]
    List {
        /// Only those that read this group
        group: Option<String>,
    },
    /// Show the members and offsets of a consumer group
    #[command(after_help = "Example:\n  placement-ctl consumer show orders billing")]
    Show(Name),
    /// Move the offsets of a consumer group; running members go on from there
    #[command(after_help = "Example:\n  placement-ctl consumer reset orders billing --to earliest")]
    Reset {
        #[command(flatten)]
        name: Name,
        /// `earliest`, `latest`, an offset, a time such as `2027-01-31T08:00:00Z` or `2027-01-31` (UTC), or `-2h`
        #[arg(long, value_parser = parse_target, allow_hyphen_values = true)]
        to: ResetTarget,
        /// Only the shard with this number
        #[arg(long)]
        shard: Option<u32>,
    },
    /// Give a member's shards to the others; it joins again when it polls
    #[command(after_help = "Example:\n  placement-ctl consumer evict orders billing 7")]
    Evict {
        #[command(flatten)]
        name: Name,
        /// Its number in `consumer show`
        member: u32,
    },
    /// Change the poll limit or the expiry of a consumer group
    #[command(
        after_help = "Example:\n  placement-ctl consumer update orders billing --poll-limit 30m"
    )]
    Update {
        #[command(flatten)]
        name: Name,
        /// Evict a member that does not poll for this long, if another can take over
        #[arg(long, value_name = "TIME", value_parser = parse_poll_limit, required_unless_present = "expiry")]
        poll_limit: Option<u64>,
        /// Delete the consumer group after this long without members, or `never`
        #[arg(long, value_name = "TIME", value_parser = parse_expiry)]
        expiry: Option<u64>,
    },
    /// Delete a consumer group that has no members, with its offsets
    #[command(after_help = "Example:\n  placement-ctl consumer delete orders billing")]
    Delete(Name),
}

#[derive(Debug, Args)]
pub struct Name {
    /// The group that it reads
    group: String,
    /// The consumer group
    name: String,
}

impl Name {
    fn path(&self) -> String {
        format!(
            "/groups/{}/consumers/{}",
            segment(&self.group),
            segment(&self.name)
        )
    }
}

fn parse_ms(text: &str) -> Result<u64, humantime::DurationError> {
    Ok(times::duration(text)?
        .as_millis()
        .try_into()
        .unwrap_or(u64::MAX))
}

fn parse_poll_limit(text: &str) -> Result<u64, String> {
    if text.eq_ignore_ascii_case("never") {
        return Err("a poll limit cannot be turned off; give a long one, such as 24h".to_owned());
    }
    parse_ms(text).map_err(|error| error.to_string())
}

fn parse_expiry(text: &str) -> Result<u64, humantime::DurationError> {
    if text.eq_ignore_ascii_case("never") {
        Ok(0)
    } else {
        parse_ms(text)
    }
}

fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(placement_center::clock::unix_seconds())
}

fn parse_target(text: &str) -> Result<ResetTarget, &'static str> {
    let word = text.to_lowercase();
    match (word.as_str(), text.parse(), times::instant(text, now())) {
        ("earliest", ..) => Ok(ResetTarget::Earliest),
        ("latest" | "now", ..) => Ok(ResetTarget::Latest),
        (_, Ok(offset), _) => Ok(ResetTarget::Offset(offset)),
        (.., Some(time)) if time > now() + Duration::from_secs(1) => {
            Err("that is in the future; a time without a zone is in UTC")
        }
        (.., Some(time)) => Ok(ResetTarget::TimeMs(
            time.duration_since(UNIX_EPOCH)
                .unwrap_or_default()
                .as_millis() as u64,
        )),
        _ => Err(
            "write earliest, latest, an offset, a time such as 2027-01-31T08:00:00Z, or one such as -2h",
        ),
    }
}

fn seconds(ms: Option<u64>) -> Option<String> {
    Some(humantime::format_duration(Duration::from_secs(ms? / 1_000)).to_string())
}

impl ConsumerCommand {
    pub(super) fn question(&self) -> Option<String> {
        match self {
            ConsumerCommand::Reset { name, .. } => Some(format!(
                "Make consumer group {} skip or repeat records of {}?",
                name.name, name.group
            )),
            ConsumerCommand::Delete(Name { group, name }) => Some(format!(
                "Delete consumer group {name} and its offsets in {group}?"
            )),
            _ => None,
        }
    }

    pub(super) fn run(&self, api: &ClusterApi<'_>) -> Result<(), Error> {
        match self {
            ConsumerCommand::List { group } => {
                let query = group
                    .as_ref()
                    .map_or(String::new(), |group| format!("?group={}", segment(group)));
                let all = api.pages(&format!("/consumers{query}"), "consumers", 0)?;
                Ok(api.output.print(&all, |all| overview(all))?)
            }
            ConsumerCommand::Show(name) => api.print(&name.path(), details),
            ConsumerCommand::Reset { name, to, shard } => {
                let response = api.post(
                    &format!("{}/reset", name.path()),
                    &OffsetReset {
                        to: *to,
                        shard: *shard,
                    },
                )?;
                api.done(&response, &format!("consumer group {} reset", name.name))
            }
            ConsumerCommand::Evict { name, member } => {
                let response = api.post(
                    &format!("{}/evict", name.path()),
                    &Eviction {
                        member: NodeId(*member),
                    },
                )?;
                api.done(
                    &response,
                    &format!("member {member} evicted; its shards move when its lease has expired"),
                )
            }
            ConsumerCommand::Update {
                name,
                poll_limit,
                expiry,
            } => {
                let change = ConsumptionChange {
                    poll_limit_ms: *poll_limit,
                    expiry_ms: *expiry,
                };
                let response = api
                    .client
                    .patch(&format!("{}{}", api.path, name.path()), &change)?;
                api.done(&response, &format!("consumer group {} updated", name.name))
            }
            ConsumerCommand::Delete(name) => {
                let response = api.client.delete(&format!("{}{}", api.path, name.path()))?;
                api.done(&response, &format!("consumer group {} deleted", name.name))
            }
        }
    }
}

fn overview(all: &ConsumerGroups) -> String {
    let mut sorted = Vec::from_iter(&all.consumers);
    sorted.sort_by_key(|view| (&view.group, &view.name));
    listed_with(
        &sorted,
        &[
            ("GROUP", |view| cell(&view.group)),
            ("CONSUMER GROUP", |view| cell(&view.name)),
            ("MEMBERS", |view| cell(&view.members.len())),
            ("LAG", |view| cell(&view.lag)),
        ],
        &[("WARNING", |view| cell(&view.warning))],
    )
}

fn details(view: &ConsumerGroupView) -> String {
    let shards = listed_with(
        &view.shards,
        &[
            ("SHARD", |shard| cell(&shard.number)),
            ("OFFSET", |shard| cell(&shard.offset)),
            ("END", |shard| cell(&shard.end)),
            ("LAG", |shard| match (shard.end, shard.lag) {
                (Some(_), None) => "beyond the end".to_owned(),
                _ => cell(&shard.lag),
            }),
            ("MEMBER", |shard| cell(&shard.member)),
        ],
        &[
            ("STATE", |shard| cell(&shard.state)),
            ("MOVING TO", |shard| cell(&shard.next_member)),
        ],
    );
    let expiry = seconds(view.expiry_ms).unwrap_or("never".to_owned());
    let settings = seconds(view.poll_limit_ms).map_or(String::new(), |limit| {
        format!("\n\npoll limit: {limit}; expiry: {expiry}")
    });
    if view.members.is_empty() {
        return format!("{shards}\n\nit has no members{settings}");
    }
    let members = listed_with(
        &view.members,
        &[
            ("MEMBER", |member| cell(&member.id)),
            ("ALIAS", |member| cell(&member.alias)),
            ("SHARDS", |member| cell(&member.shards)),
            ("LAG", |member| cell(&member.lag)),
            ("LAST POLL", |member| {
                cell(&seconds(member.last_poll_ms).map(|age| age + " ago"))
            }),
        ],
        &[("STATE", |member| cell(&member.evicted.then_some("evicted")))],
    );
    format!("{shards}\n\n{members}{settings}")
}
