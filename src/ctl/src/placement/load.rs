//! `placement-ctl load`: the measured load of a cluster and its load settings.

use clap::{Args, Subcommand};
use indicatif::HumanBytes;
use serde::Serialize;
use serde_json::{Value, json};

use super::super::Error;
use super::super::http::Client;
use super::super::output::{Output, table};
use super::{ClusterApi, cell, entries, facts};

/// The resources as the API names them, and their column titles.
const RESOURCES: [(&str, &str); 4] = [
    ("disk", "DISK"),
    ("bytes_in", "IN"),
    ("bytes_out", "OUT"),
    ("requests", "REQUESTS"),
];

/// `load`
#[derive(Debug, Args)]
pub struct Load {
    /// Subcommand
    #[command(subcommand)]
    command: LoadCommand,
}

/// Subcommands of `load`.
#[derive(Debug, Subcommand)]
enum LoadCommand {
    /// Show the utilization of each broker, and the hottest shards
    #[command(after_help = "Example:\n  placement-ctl load show --hottest 20")]
    Show {
        /// Number of shards to list
        #[arg(long, value_name = "N", default_value_t = 5)]
        #[arg(value_parser = clap::value_parser!(u32).range(0..=1_000))]
        hottest: u32,
    },
    /// Show the load settings, after changing those that are given
    #[command(after_help = "Example:\n  placement-ctl load settings --low-watermark-percent 70")]
    Settings(Settings),
}

/// The fields are those of the API.
#[derive(Debug, Default, PartialEq, Args, Serialize)]
struct Settings {
    /// With false, balance replica counts whatever the load; the watermarks still apply
    #[arg(long, value_name = "true|false", hide_possible_values = true)]
    enabled: Option<bool>,
    /// Disk usage above which a broker gets no new replicas
    #[arg(long, value_name = "N")]
    low_watermark_percent: Option<u32>,
    /// Disk usage above which replicas move away from a broker
    #[arg(long, value_name = "N")]
    high_watermark_percent: Option<u32>,
    /// How far a broker may exceed its achievable utilization before a rebalance
    #[arg(long, value_name = "N")]
    tolerance_percent: Option<u32>,
    /// Utilization below which a broker causes no rebalancing
    #[arg(long, value_name = "N")]
    idle_percent: Option<u32>,
    /// How long a shard that was moved stays where it is
    #[arg(long, value_name = "N")]
    cooldown_ms: Option<u64>,
    /// How often brokers report their load
    #[arg(long, value_name = "N")]
    report_interval_ms: Option<u64>,
    /// Maximum total size of the replicas being copied to one broker
    #[arg(long, value_name = "N")]
    node_in_bytes: Option<u64>,
    /// Maximum total size of the replicas being copied in the cluster
    #[arg(long, value_name = "N")]
    cluster_bytes: Option<u64>,
}

/// Runs a `load` subcommand.
pub fn run(client: &Client, output: &Output, Load { command }: &Load) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    match command {
        LoadCommand::Show { hottest } => {
            let load = cluster_api.get(&format!("/load?limit={hottest}"))?;
            Ok(output.print(&load, summary)?)
        }
        LoadCommand::Settings(change) => {
            if *change != Settings::default() {
                let path = format!("{}/load/settings", cluster_api.path);
                let _: Value = client.patch(&path, &json!(change))?;
            }
            Ok(output.print(&cluster_api.get("/load?limit=0")?["settings"], facts)?)
        }
    }
}

fn summary(load: &Value) -> String {
    let basis = match load["by_load"].as_bool() {
        Some(true) => "balanced by load",
        _ => "balanced by replica counts",
    };
    let mut parts = vec![match load["waiting"].as_str() {
        Some(reason) => format!("{basis}; no load decisions: {reason}"),
        None => format!(
            "{basis}; highest utilization {} (lower bound: {})",
            percent(&load["peak_permille"]),
            percent(&load["lower_bound_permille"])
        ),
    }];
    if load["waiting"].is_null() {
        let left_out = entries(&load["left_out"]).iter();
        parts[0].extend(left_out.map(|why| format!("\nleft out: {}", cell(why))));
    }
    let nodes = entries(&load["nodes"]).iter().map(|node| {
        let used = RESOURCES.map(|(resource, _)| utilization(node, "used", resource));
        let watermark = node["watermark"].as_str().filter(|it| *it != "none");
        let before = [cell(&node["node"]), cell(&node["rack"])];
        let after = [watermark.unwrap_or("-").to_owned(), cell(&node["reports"])];
        [&before[..], &used, &after].concat()
    });
    let titles = RESOURCES.map(|(_, title)| title);
    if !entries(&load["nodes"]).is_empty() {
        let header = [&["BROKER", "RACK"][..], &titles, &["WATERMARK", "REPORTS"]].concat();
        parts.push(table(&header, nodes));
    }
    if !entries(&load["hottest"]).is_empty() {
        let header = [&["SHARD", "LEADER"][..], &titles, &["OF ITS LEADER"]].concat();
        parts.push(table(
            &header,
            entries(&load["hottest"]).iter().map(hot_shard),
        ));
    }
    parts.join("\n\n")
}

fn hot_shard(hot: &Value) -> Vec<String> {
    let load = &hot["load"];
    let note = match hot["too_hot"].as_bool() {
        Some(true) => ", too hot for any broker",
        _ => "",
    };
    vec![
        cell(&hot["shard"]),
        cell(&hot["leader"]),
        bytes(&load["disk"]),
        format!("{}/s", bytes(&load["bytes_in"])),
        format!("{}/s", bytes(&load["bytes_out"])),
        format!("{}/s", cell(&load["requests"])),
        format!(
            "{} of {}{note}",
            percent(&hot["permille"]),
            cell(&hot["resource"])
        ),
    ]
}

/// Describes the predicted effect of a plan or a simulation on the load; nothing if it has none.
pub(super) fn effect(outcome: &Value) -> Vec<String> {
    let load = &outcome["load"];
    if load.is_null() {
        return Vec::new();
    }
    let nodes = entries(&load["nodes"]).iter().map(|node| {
        let changes = RESOURCES.map(|(resource, _)| {
            let [before, after] = ["before", "after"].map(|when| utilization(node, when, resource));
            if before == after {
                before
            } else {
                format!("{before} -> {after}")
            }
        });
        [&[cell(&node["node"])][..], &changes].concat()
    });
    let header = [&["BROKER"][..], &RESOURCES.map(|(_, title)| title)].concat();
    let mut lines = vec![
        format!(
            "highest utilization {} -> {} (lower bound: {}); {} are copied",
            percent(&load["before_permille"]),
            percent(&load["after_permille"]),
            percent(&load["lower_bound_permille"]),
            bytes(&load["bytes_moved"])
        ),
        table(&header, nodes),
    ];
    if !entries(&load["too_hot"]).is_empty() {
        lines.push(format!(
            "too hot for any broker: {}",
            cell(&load["too_hot"])
        ));
    }
    lines
}

/// The amount of a resource in a broker's `field`, as a percentage of its capacity.
fn utilization(node: &Value, field: &str, resource: &str) -> String {
    let capacity = node["capacity"][resource].as_f64().filter(|it| *it > 0.0);
    match node[field][resource].as_f64().zip(capacity) {
        Some((used, capacity)) => format!("{:.0}%", 100.0 * used / capacity),
        None => "-".to_owned(),
    }
}

fn percent(permille: &Value) -> String {
    format!("{:.1}%", permille.as_f64().unwrap_or_default() / 10.0)
}

fn bytes(amount: &Value) -> String {
    HumanBytes(amount.as_u64().unwrap_or_default()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn effect_shows_changes_and_marks_unmeasured_resources() {
        let outcome = json!({ "load": {
            "before_permille": 900, "after_permille": 505, "lower_bound_permille": 500, "bytes_moved": 2048,
            "too_hot": ["orders/7"],
            "nodes": [{
                "node": 1,
                "capacity": { "disk": 100, "bytes_in": 0, "bytes_out": 0, "requests": 10 },
                "before": { "disk": 40, "bytes_in": 5, "bytes_out": 5, "requests": 9 },
                "after": { "disk": 40, "bytes_in": 5, "bytes_out": 5, "requests": 5 },
            }],
        }});
        let text = effect(&outcome).join(" ");
        assert_eq!(
            text.split_whitespace().collect::<Vec<_>>().join(" "),
            "highest utilization 90.0% -> 50.5% (lower bound: 50.0%); 2.00 KiB are copied \
             BROKER DISK IN OUT REQUESTS 1 40% - - 90% -> 50% too hot for any broker: orders/7"
        );
        assert!(effect(&json!({ "load": null })).is_empty());
    }
}
