//! `placement-ctl consumer`

use clap::{Args, Subcommand};
use rest::consumers::{ConsumerGroupView, ConsumerGroups, OffsetReset, ResetTarget};

use super::{ClusterApi, segment};
use crate::Error;
use crate::tables::{cell, listed, listed_with};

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
        /// `earliest`, `latest` or an offset
        #[arg(long, value_parser = parse_target)]
        to: ResetTarget,
        /// Only the shard with this number
        #[arg(long)]
        shard: Option<u32>,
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

fn parse_target(text: &str) -> Result<ResetTarget, &'static str> {
    match text {
        "earliest" => Ok(ResetTarget::Earliest),
        "latest" => Ok(ResetTarget::Latest),
        _ => text
            .parse()
            .map(ResetTarget::Offset)
            .map_err(|_| "write earliest, latest or an offset"),
    }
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
            ConsumerCommand::Delete(name) => {
                let response = api.client.delete(&format!("{}{}", api.path, name.path()))?;
                api.done(&response, &format!("consumer group {} deleted", name.name))
            }
        }
    }
}

fn overview(all: &ConsumerGroups) -> String {
    listed(
        &all.consumers,
        &[
            ("GROUP", |view| cell(&view.group)),
            ("CONSUMER GROUP", |view| cell(&view.name)),
            ("MEMBERS", |view| cell(&view.members.len())),
            ("LAG", |view| cell(&view.lag)),
        ],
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
    if view.members.is_empty() {
        return format!("{shards}\n\nit has no members");
    }
    let members = listed(
        &view.members,
        &[
            ("MEMBER", |member| cell(&member.id)),
            ("ALIAS", |member| cell(&member.alias)),
            ("SHARDS", |member| cell(&member.shards)),
        ],
    );
    format!("{shards}\n\n{members}")
}
