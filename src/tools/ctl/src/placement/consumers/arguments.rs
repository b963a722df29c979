//! The arguments of `placement-ctl consumer`.

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::{ArgGroup, Args, Subcommand};
use placement_model::entity::BrokerId;
use rest_types::consumers::ResetTarget;

use crate::times::TimeError;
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
    #[command(
        override_usage = "placement-ctl consumer show [OPTIONS] <GROUP> <NAME>\n       \
                                placement-ctl consumer show [OPTIONS] --all-topics <NAME>"
    )]
    Show(Name),
    /// Move the offsets of a consumer group; running members go on from there
    #[command(
        after_help = "Examples:\n  placement-ctl consumer reset orders billing --to earliest\n  \
                            placement-ctl consumer reset orders billing --shard 3 --skip 1"
    )]
    #[command(
        override_usage = "placement-ctl consumer reset [OPTIONS] --to <TO> <GROUP> <NAME>\n       \
                                placement-ctl consumer reset [OPTIONS] --to <TO> --all-topics <NAME>\n       \
                                placement-ctl consumer reset [OPTIONS] --skip <N> <GROUP> <NAME>"
    )]
    Reset {
        #[command(flatten)]
        name: Name,
        /// `earliest`, `latest`, an offset, a time such as `2027-01-31T08:00:00Z` or `2027-01-31+01:00`, or `-2h`
        #[arg(long, value_parser = parse_target, allow_hyphen_values = true, required_unless_present = "skip")]
        to: Option<ResetTarget>,
        /// Skip this many unread records in each shard, or all if there are fewer
        #[arg(long, value_name = "N", value_parser = parse_skip, conflicts_with = "to")]
        skip: Option<ResetTarget>,
        /// Only the shard with this number
        #[arg(long, conflicts_with = "all_topics")]
        shard: Option<u32>,
        /// Show the old and the new offsets, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// Store offsets in a consumer group that has no members, all or none; creates it if need be
    #[command(
        after_help = "Examples:\n  placement-ctl consumer import billing offsets.csv\n  \
                            echo orders,0,42 | placement-ctl consumer import billing - --expiry 7d"
    )]
    Import(Import),
    /// Print the offsets of a consumer group as lines of GROUP,SHARD,OFFSET, which `import` reads
    #[command(after_help = "Example:\n  placement-ctl consumer export billing > offsets.csv")]
    Export {
        /// The consumer group
        name: String,
        /// Only those in this group
        #[arg(long, visible_alias = "topic")]
        group: Option<String>,
    },
    /// Give a member's shards to the others; it joins again when it polls
    #[command(after_help = "Example:\n  placement-ctl consumer evict orders billing 7")]
    #[command(
        override_usage = "placement-ctl consumer evict [OPTIONS] <GROUP> <NAME> <MEMBER>\n       \
                                placement-ctl consumer evict [OPTIONS] --all-topics <NAME> <MEMBER>"
    )]
    Evict {
        #[command(flatten)]
        name: Name,
        /// Its number in `consumer show`; with --all-topics, that in any of its topics
        #[arg(required_unless_present = "all_topics")]
        member: Option<u32>,
    },
    /// Change the poll limit or the expiry of a consumer group
    #[command(
        after_help = "Example:\n  placement-ctl consumer update orders billing --poll-limit 30m"
    )]
    #[command(
        override_usage = "placement-ctl consumer update [OPTIONS] <GROUP> <NAME>\n       \
                                placement-ctl consumer update [OPTIONS] --all-topics <NAME>"
    )]
    #[command(group(ArgGroup::new("change").required(true).multiple(true)))]
    Update {
        #[command(flatten)]
        name: Name,
        /// Evict a member that does not poll for this long, if another can take over
        #[arg(long, value_name = "TIME", value_parser = parse_poll_limit, group = "change")]
        poll_limit: Option<u64>,
        /// Delete the consumer group after this long without members, or `never`
        #[arg(long, value_name = "TIME", value_parser = parse_expiry, group = "change")]
        expiry: Option<u64>,
    },
    /// Delete a consumer group that has no members, with its offsets
    #[command(after_help = "Example:\n  placement-ctl consumer delete orders billing")]
    #[command(
        override_usage = "placement-ctl consumer delete [OPTIONS] <GROUP> <NAME>\n       \
                                placement-ctl consumer delete [OPTIONS] --all-topics <NAME>"
    )]
    Delete(Name),
}

#[derive(Debug, Args)]
pub struct Import {
    /// The consumer group
    pub(super) name: String,
    /// Up to 10,000 lines of GROUP,SHARD,OFFSET, as `kafka-consumer-groups --export` prints them; `-` is standard input
    pub(super) file: PathBuf,
    /// Delete the consumer group in these groups after this long without a store or a member, or `never`
    #[arg(long, value_name = "TIME", value_parser = parse_expiry)]
    pub(super) expiry: Option<u64>,
    /// Store only while the broker of $PLACEMENT_SESSION leads the shard of $PLACEMENT_SHARD_FENCE
    #[arg(long)]
    pub(super) fenced: bool,
}

#[derive(Debug, Args)]
pub struct Name {
    /// The group that it reads; with --all-topics, any one of them, or none
    group: String,
    /// The consumer group
    #[arg(required_unless_present = "all_topics")]
    name: Option<String>,
    /// Act on the consumer group of this name in every topic
    #[arg(long)]
    all_topics: bool,
}

/// The consumer groups that a command acts on.
#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    Topic { group: &'a str, name: &'a str },
    AllTopics(AllTopics<'a>),
}

/// The consumer groups of one name.
#[derive(Clone, Copy)]
pub(super) struct AllTopics<'a> {
    pub name: &'a str,
    /// A topic that has to be among theirs. Without that check, the first of two consumer groups would be taken for a
    /// topic and ignored.
    pub including: Option<&'a str>,
}

impl Name {
    /// The scope that the arguments name. With `--all-topics`, a topic may stand before the name, so that the flag can
    /// be added to any command line.
    pub(super) fn scope(&self) -> Scope<'_> {
        let group = &self.group;
        match &self.name {
            Some(name) if !self.all_topics => Scope::Topic { group, name },
            name => Scope::AllTopics(AllTopics {
                name: name.as_ref().unwrap_or(group),
                including: name.as_ref().map(|_| group.as_str()),
            }),
        }
    }

    /// The scope and the member of an eviction. Without a topic, the member has taken the place of the name.
    pub(super) fn evicted(&self, member: Option<u32>) -> Result<(Scope<'_>, BrokerId), Error> {
        if let Some(member) = member {
            return Ok((self.scope(), BrokerId(member)));
        }
        let member = self.name.as_ref().and_then(|text| text.parse().ok());
        let member = member.ok_or_else(|| {
            Error::Center(
                "give the member's number in `consumer show` as the last argument".to_owned(),
            )
        })?;
        let topics = AllTopics {
            name: &self.group,
            including: None,
        };
        Ok((Scope::AllTopics(topics), BrokerId(member)))
    }
}

fn parse_ms(text: &str) -> Result<u64, TimeError> {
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

fn parse_expiry(text: &str) -> Result<u64, TimeError> {
    if text.eq_ignore_ascii_case("never") {
        Ok(0)
    } else {
        parse_ms(text)
    }
}

fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(host::clock::unix_seconds())
}

fn parse_skip(text: &str) -> Result<ResetTarget, &'static str> {
    let records = text.parse().ok().filter(|records| *records > 0);
    records
        .map(ResetTarget::Skip)
        .ok_or("expected a number of records above 0")
}

fn parse_target(text: &str) -> Result<ResetTarget, String> {
    let word = text.to_lowercase();
    match (word.as_str(), text.parse(), times::instant(text, now())) {
        ("earliest", ..) => Ok(ResetTarget::Earliest),
        ("latest" | "now", ..) => Ok(ResetTarget::Latest),
        (_, Ok(offset), _) if text.starts_with('+') => Err(format!(
            "write `--skip {offset}` to step forward, or `--to {offset}` for that offset"
        )),
        (_, Ok(offset), _) => Ok(ResetTarget::Offset(offset)),
        (.., Ok(time)) if time > now() + Duration::from_secs(1) => {
            Err("that is in the future".to_owned())
        }
        (.., Ok(time)) => Ok(ResetTarget::TimeMs(
            time.duration_since(UNIX_EPOCH)
                .unwrap_or_default()
                .as_millis() as u64,
        )),
        (.., Err(error)) => Err(error.or_expected(
            "write earliest, latest, an offset, a time such as 2027-01-31T08:00:00Z, or one such \
             as -2h; --skip N skips records",
        )),
    }
}
