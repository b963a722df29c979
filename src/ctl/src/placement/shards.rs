//! `placement-ctl shard`

use serde_json::{Value, json};

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::arguments::{Shard, ShardCommand, ShardList};
use super::groups::word;
use super::names::ShardName;
use super::{ClusterApi, cell, listed, listed_with, recover, segment};

/// Maximum shards per page.
const PAGE_MAX: usize = 10_000;

/// Runs a `shard` subcommand.
pub async fn run(client: &Client, output: &Output, Shard { command }: &Shard) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    match command {
        ShardCommand::List(options) => list(&cluster_api, options),
        ShardCommand::Show { shard } => cluster_api.show(&path(shard, "")),
        ShardCommand::Explain { shard } => {
            let explained = cluster_api.get(&path(shard, "/explain"))?;
            Ok(output.print(&explained, explanation)?)
        }
        ShardCommand::Transfer { shard, to } => {
            let path = format!("{}{}", cluster_api.path, path(shard, "/leader"));
            let response = client.post(&path, Some(&json!({ "to": to })))?;
            let leader = to.map_or_else(
                || "its preferred broker".to_owned(),
                |to| format!("broker {to}"),
            );
            let ShardName { group, number } = shard;
            cluster_api.done(
                &response,
                &format!("shard {group}/{number} is led by {leader}"),
            )
        }
        ShardCommand::Move {
            shard,
            from,
            to,
            wait,
        } => {
            let path = format!("{}{}", cluster_api.path, path(shard, "/move"));
            let response: Value = client.post(&path, Some(&json!({ "from": from, "to": to })))?;
            let ShardName { group, number } = shard;
            let operator = cell(&response["operator"]);
            let message = format!(
                "operator {operator} moves shard {group}/{number} from broker {from} to broker {to}"
            );
            let id = response["operator"].clone();
            cluster_api
                .started(response, &message, ("move", &id), *wait)
                .await
        }
        ShardCommand::Recover(options) => recover::run(&cluster_api, options),
    }
}

/// The API path of a shard, relative to its cluster.
pub(super) fn path(ShardName { group, number }: &ShardName, rest: &str) -> String {
    format!("/shards/{}/{number}{rest}", segment(group))
}

fn list(cluster_api: &ClusterApi<'_>, options: &ShardList) -> Result<(), Error> {
    let page = match options.limit {
        0 => PAGE_MAX,
        limit => limit.min(PAGE_MAX),
    };
    let mut query = format!("/shards?limit={page}");
    if let Some(group) = &options.group {
        query.push_str(&format!("&group={}", segment(group)));
    }
    if let Some(node) = options.node {
        query.push_str(&format!("&node={node}"));
    }
    if let Some(Value::String(only)) = options.only.map(word) {
        query.push_str(&format!("&only={only}"));
    }
    let shards = cluster_api.pages(&query, "shards", options.limit)?;
    cluster_api.output.print(&shards, |shards| {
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
        let reported = [("STATE", "/state"), ("DETAIL", "/detail")];
        format!(
            "{}{more}",
            listed_with(&shards["shards"], &columns, &reported)
        )
    })?;
    Ok(())
}

fn explanation(explained: &Value) -> String {
    let columns = [
        ("BROKER", "/node"),
        ("ROLE", "/role"),
        ("IN SYNC", "/sync"),
        ("REPLICAS", "/replicas"),
        ("LEADERS", "/leaders"),
        ("WHY", "/reason"),
    ];
    let mut lines = vec![listed(&explained["nodes"], &columns)];
    let notes = [
        ("running operator", "operator"),
        ("waiting", "waits_for"),
        ("limit reached", "limit"),
    ];
    let notes = notes
        .iter()
        .filter(|(_, field)| !explained[field].is_null());
    lines.extend(notes.map(|(words, field)| format!("{words}: {}", cell(&explained[field]))));
    let remarks = [
        (
            "too_hot",
            "the shard is too hot for any broker: throttle its clients, or spread its keys over more shards",
        ),
        (
            "cooling",
            "the shard was moved recently, and stays until its cooldown has passed",
        ),
    ];
    let remarks = remarks
        .iter()
        .filter(|(field, _)| explained["load"][field] == true);
    lines.extend(remarks.map(|(_, text)| (*text).to_owned()));
    lines.join("\n")
}
