//! `placement-ctl shard`

use serde_json::{Value, json};

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::arguments::{Shard, ShardCommand, ShardList};
use super::groups::word;
use super::names::ShardName;
use super::{Place, cell, listed, recover, segment};

/// Most shards of a page.
const PAGE_MAX: usize = 10_000;

/// Performs one of the commands on shards.
pub async fn run(client: &Client, output: &Output, Shard { command }: &Shard) -> Result<(), Error> {
    let place = Place::find(client, output, None)?;
    match command {
        ShardCommand::List(wanted) => list(&place, wanted),
        ShardCommand::Show { shard } => place.show(&path(shard, "")),
        ShardCommand::Explain { shard } => {
            let explained = place.get(&path(shard, "/explain"))?;
            Ok(output.print(&explained, explanation)?)
        }
        ShardCommand::Transfer { shard, to } => {
            let path = format!("{}{}", place.path, path(shard, "/leader"));
            let answer = client.post(&path, Some(&json!({ "to": to })))?;
            let heir = to.map_or_else(
                || "its preferred node".to_owned(),
                |to| format!("node {to}"),
            );
            let ShardName { group, number } = shard;
            place.done(&answer, &format!("shard {group}/{number} is led by {heir}"))
        }
        ShardCommand::Move {
            shard,
            from,
            to,
            wait,
        } => {
            let path = format!("{}{}", place.path, path(shard, "/move"));
            let answer: Value = client.post(&path, Some(&json!({ "from": from, "to": to })))?;
            let ShardName { group, number } = shard;
            let operator = cell(&answer["operator"]);
            let told = format!(
                "operator {operator} moves shard {group}/{number} from node {from} to node {to}"
            );
            let id = answer["operator"].clone();
            place.started((answer, &told), ("move", &id), *wait).await
        }
        ShardCommand::Recover(wanted) => recover::run(&place, wanted),
    }
}

/// The path of a shard below that of its cluster.
pub(super) fn path(ShardName { group, number }: &ShardName, rest: &str) -> String {
    format!("/shards/{}/{number}{rest}", segment(group))
}

fn list(place: &Place<'_>, wanted: &ShardList) -> Result<(), Error> {
    let page = match wanted.limit {
        0 => PAGE_MAX,
        limit => limit.min(PAGE_MAX),
    };
    let mut query = format!("/shards?limit={page}");
    if let Some(group) = &wanted.group {
        query.push_str(&format!("&group={}", segment(group)));
    }
    if let Some(node) = wanted.node {
        query.push_str(&format!("&node={node}"));
    }
    if let Some(Value::String(only)) = wanted.only.map(word) {
        query.push_str(&format!("&only={only}"));
    }
    let shards = place.pages(&query, "shards", wanted.limit)?;
    place.output.print(&shards, |shards| {
        let columns = [
            ("SHARD", "/shard"),
            ("LEADER", "/leader"),
            ("REPLICAS", "/replicas"),
            ("IN SYNC", "/isr"),
            ("EPOCH", "/leader_epoch"),
        ];
        let more = shards["next"].is_string();
        let more = if more {
            "\nthere are more: --limit 0 lists all"
        } else {
            ""
        };
        format!("{}{more}", listed(&shards["shards"], &columns))
    })?;
    Ok(())
}

fn explanation(explained: &Value) -> String {
    let columns = [
        ("NODE", "/node"),
        ("ROLE", "/role"),
        ("IN SYNC", "/sync"),
        ("REPLICAS", "/replicas"),
        ("LEADERS", "/leaders"),
        ("WHY", "/reason"),
    ];
    let mut lines = vec![listed(&explained["nodes"], &columns)];
    let notes = [
        ("operator at work", "operator"),
        ("it waits", "waits_for"),
        ("limit reached", "limit"),
    ];
    let notes = notes
        .iter()
        .filter(|(_, field)| !explained[field].is_null());
    lines.extend(notes.map(|(words, field)| format!("{words}: {}", cell(&explained[field]))));
    lines.join("\n")
}
