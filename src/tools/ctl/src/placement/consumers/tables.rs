//! The text that `placement-ctl consumer` prints.

use std::collections::BTreeMap;
use std::time::Duration;

use rest_types::consumers::{
    ConsumerGroupView, ConsumerGroups, ConsumerView, MovedOffset, MovedOffsets,
};

use crate::output::printable;
use crate::tables::{cell, listed, listed_with};

fn seconds(ms: Option<u64>) -> Option<String> {
    Some(humantime::format_duration(Duration::from_secs(ms? / 1_000)).to_string())
}

/// The warnings after the first. They have a column of their own, because scripts compare the first with one word.
fn further_warnings(view: &&ConsumerGroupView) -> String {
    cell(&view.warnings.get(1..))
}

pub(super) fn overview(all: &ConsumerGroups) -> String {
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
        &[
            ("WARNING", |view| cell(&view.warning)),
            ("ALSO", further_warnings),
        ],
    )
}

pub(super) fn details(view: &ConsumerGroupView) -> String {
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
            ("FIRST OFFSET", |shard| {
                let has_expired = |start: &u64| shard.offset.is_some_and(|offset| offset < *start);
                cell(&shard.start.filter(has_expired))
            }),
            ("MOVING TO", |shard| cell(&shard.next_member)),
            ("STUCK", |shard| cell(&shard.stuck)),
        ],
    );
    let mut settings = seconds(view.poll_limit_ms).map_or(String::new(), |limit| {
        format!("\n\npoll limit: {limit}; expiry: {}", expiry(view))
    });
    if let Some(count @ 1..) = view.expired_records {
        settings += &format!("\nrecords deleted before they were committed: about {count}");
    }
    if view.warning.is_some() {
        settings += &format!("\nwarning: {}", cell(&view.all_warnings()));
    }
    if view.external {
        return format!("{shards}\n\nits offsets are stored without a membership{settings}");
    }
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
            ("LAST POLL", |member| last_poll(member.last_poll_ms)),
        ],
        &[("STATE", |member| cell(&member.evicted.then_some("evicted")))],
    );
    format!("{shards}\n\n{members}{settings}")
}

/// A consumer group in all its topics, and the programs that read them.
pub(super) fn across_topics(all: &ConsumerGroups) -> String {
    let mut sorted = Vec::from_iter(&all.consumers);
    sorted.sort_by_key(|view| &view.group);
    let topics = listed_with(
        &sorted,
        &[
            ("GROUP", |view| cell(&view.group)),
            ("MEMBERS", |view| cell(&view.members.len())),
            ("LAG", |view| cell(&view.lag)),
            ("POLL LIMIT", |view| cell(&seconds(view.poll_limit_ms))),
            ("EXPIRY", |view| expiry(view)),
        ],
        &[
            ("EXPIRED RECORDS", |view| {
                cell(&view.expired_records.filter(|count| *count > 0))
            }),
            ("WARNING", |view| cell(&view.warning)),
            ("ALSO", further_warnings),
        ],
    );
    // Members without an alias cannot be matched, so each stands alone.
    let mut programs: BTreeMap<_, Vec<&ConsumerView>> = BTreeMap::new();
    for member in all.consumers.iter().flat_map(|view| &view.members) {
        let key = (&member.alias, member.alias.is_empty().then_some(member.id));
        programs.entry(key).or_default().push(member);
    }
    if programs.is_empty() {
        return format!("{topics}\n\nit has no members");
    }
    let members = listed_with(
        &Vec::from_iter(programs.into_values()),
        &[
            ("MEMBER", |parts| cell(&parts[0].id)),
            ("ALIAS", |parts| cell(&parts[0].alias)),
            ("GROUPS", |parts| cell(&parts.len())),
            ("SHARDS", |parts| {
                cell(&parts.iter().map(|part| part.shards).sum::<u32>())
            }),
            ("LAG", |parts| {
                cell(&parts.iter().map(|part| part.lag).sum::<Option<u64>>())
            }),
            ("LAST POLL", |parts| {
                last_poll(parts.iter().filter_map(|part| part.last_poll_ms).max())
            }),
        ],
        &[("STATE", |parts| {
            let is_evicted = parts.iter().any(|part| part.evicted);
            cell(&is_evicted.then_some("evicted"))
        })],
    );
    format!("{topics}\n\n{members}")
}

/// The old and new offsets of a reset, by topic.
pub(super) fn moves<'a>(
    heading: &str,
    topics: impl IntoIterator<Item = (&'a str, &'a MovedOffsets)>,
) -> String {
    let rows: Vec<(&str, &MovedOffset)> = topics
        .into_iter()
        .flat_map(|(topic, moved)| moved.offsets.iter().map(move |offset| (topic, offset)))
        .collect();
    let heading = printable(heading);
    if rows.is_empty() {
        return heading;
    }
    let table = listed(
        &rows,
        &[
            ("SHARD", |(topic, moved)| {
                cell(&format!("{topic}/{}", moved.shard))
            }),
            ("OLD OFFSET", |(_, moved)| cell(&moved.old)),
            ("NEW OFFSET", |(_, moved)| {
                moved.new.map_or("earliest".to_owned(), |new| cell(&new))
            }),
        ],
    );
    format!("{heading}\n{table}")
}

fn expiry(view: &ConsumerGroupView) -> String {
    seconds(view.expiry_ms).unwrap_or("never".to_owned())
}

fn last_poll(age_ms: Option<u64>) -> String {
    cell(&seconds(age_ms).map(|age| age + " ago"))
}
