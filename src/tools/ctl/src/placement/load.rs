//! `placement-ctl load`: the measured load of a cluster and its load settings.

use clap::{Args, Subcommand};
use indicatif::HumanBytes;
use placement_model::entity::{LoadSettingsChange, Resource, Resources, Unit, Watermark};
use placement_model::unlogged::load::Freshness;
use rest_types::load::{EffectView, HotShardView, LoadView, UsageView};

use super::super::Error;
use super::super::http::Client;
use super::super::output::{Output, table};
use super::ClusterApi;
use crate::http::response::Response;
use crate::tables::{cell, facts};

/// The resources that have a column even if nothing reports them. Scripts see no other column until its resource is
/// reported.
const ALWAYS_SHOWN: [Resource; 4] = [
    Resource::Disk,
    Resource::BytesIn,
    Resource::BytesOut,
    Resource::Requests,
];

const MILLICORES_PER_CORE: f64 = 1_000.0;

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
#[derive(Debug, Default, PartialEq, Args)]
struct Settings {
    /// With false, balance replica counts whatever the load; the watermarks still apply
    #[arg(long, value_name = "true|false", hide_possible_values = true)]
    enabled: Option<bool>,
    /// Disk or memory usage above which a broker gets no new replicas
    #[arg(long, value_name = "N")]
    low_watermark_percent: Option<u32>,
    /// Disk or memory usage above which replicas move away from a broker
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

impl Settings {
    fn request(&self) -> LoadSettingsChange {
        LoadSettingsChange {
            enabled: self.enabled,
            low_watermark_percent: self.low_watermark_percent,
            high_watermark_percent: self.high_watermark_percent,
            tolerance_percent: self.tolerance_percent,
            idle_percent: self.idle_percent,
            cooldown_ms: self.cooldown_ms,
            report_interval_ms: self.report_interval_ms,
            node_in_bytes: self.node_in_bytes,
            cluster_bytes: self.cluster_bytes,
        }
    }
}

/// Runs a `load` subcommand.
pub fn run(client: &Client, output: &Output, Load { command }: &Load) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    match command {
        LoadCommand::Show { hottest } => {
            cluster_api.print(&format!("/load?limit={hottest}"), summary)
        }
        LoadCommand::Settings(change) => {
            if *change != Settings::default() {
                let path = format!("{}/load/settings", cluster_api.path);
                let _: Response = client.patch(&path, &change.request())?;
            }
            let load: Response<LoadView> = cluster_api.get("/load?limit=0")?;
            Ok(output.print(&load.part::<Response>("settings")?, facts)?)
        }
    }
}

fn summary(load: &LoadView) -> String {
    let basis = if load.by_load {
        "balanced by load"
    } else {
        "balanced by replica counts"
    };
    let mut parts = vec![match &load.waiting {
        Some(reason) => format!("{basis}; no load decisions: {reason}"),
        None => format!(
            "{basis}; highest utilization {} (lower bound: {})",
            percent(load.peak_permille),
            percent(load.lower_bound_permille)
        ),
    }];
    if load.waiting.is_none() {
        parts[0].extend(
            load.left_out
                .iter()
                .map(|why| format!("\nleft out: {}", cell(why))),
        );
    }
    let shown = Columns::of(
        load.nodes
            .iter()
            .map(|broker| broker.capacity + broker.used),
    );
    if !load.nodes.is_empty() {
        let rows = load.nodes.iter().map(|broker| usage_row(&shown, broker));
        parts.push(shown.table(&["BROKER", "RACK"], &["WATERMARK", "REPORTS"], rows));
    }
    if !load.hottest.is_empty() {
        let rows = load.hottest.iter().map(|hot| hot_shard_row(&shown, hot));
        parts.push(shown.table(&["SHARD", "LEADER"], &["OF ITS LEADER"], rows));
    }
    parts.join("\n\n")
}

/// The resources that a table shows.
struct Columns(Vec<Resource>);

impl Columns {
    fn of(reported: impl Iterator<Item = Resources>) -> Columns {
        let total = reported.fold(Resources::ZERO, |total, amounts| total + amounts);
        let is_shown =
            |resource: &Resource| ALWAYS_SHOWN.contains(resource) || total[*resource] > 0;
        Columns(Resource::ALL.into_iter().filter(is_shown).collect())
    }

    fn cells(&self, cell: impl Fn(Resource) -> String) -> Vec<String> {
        self.0.iter().copied().map(cell).collect()
    }

    fn table(
        &self,
        before: &[&str],
        after: &[&str],
        rows: impl Iterator<Item = Vec<String>>,
    ) -> String {
        let titles = self.cells(|resource| resource.title().to_uppercase());
        let titles: Vec<&str> = titles.iter().map(String::as_str).collect();
        table(&[before, &titles, after].concat(), rows)
    }
}

fn usage_row(shown: &Columns, broker: &UsageView) -> Vec<String> {
    let watermark = (broker.watermark != Watermark::None).then_some(&broker.watermark);
    [
        vec![cell(&broker.node), cell(&broker.rack)],
        shown.cells(|resource| utilization(broker.used[resource], broker.capacity[resource])),
        vec![cell(&watermark), cell(&broker.reports)],
    ]
    .concat()
}

fn hot_shard_row(shown: &Columns, hot: &HotShardView) -> Vec<String> {
    let note = if hot.too_hot {
        ", too hot for any broker"
    } else {
        ""
    };
    let share = format!("{} of {}{note}", percent(hot.permille), cell(&hot.resource));
    [
        vec![cell(&hot.shard), cell(&hot.leader)],
        shown.cells(|resource| amount(hot.load[resource], resource.unit())),
        vec![share],
    ]
    .concat()
}

/// A broker's highest utilization and its resource, or why that is unknown. Nothing if it reports no load.
pub(super) fn peak(broker: &UsageView) -> Option<String> {
    match broker.reports.known() {
        Some(Freshness::Fresh) => {}
        Some(Freshness::Missing) => return None,
        _ => return Some(cell(&broker.reports)),
    }
    let UsageView { used, capacity, .. } = broker;
    let share = |resource: Resource| used[resource] as f64 / capacity[resource] as f64;
    let measured = Resource::ALL
        .into_iter()
        .filter(|resource| capacity[*resource] > 0);
    let peak = measured.max_by(|one, other| share(*one).total_cmp(&share(*other)))?;
    Some(format!(
        "{} {}",
        utilization(used[peak], capacity[peak]),
        peak.name()
    ))
}

/// Describes the predicted effect of a plan or a simulation on the load.
pub(super) fn effect(load: &EffectView) -> String {
    let shown = Columns::of(load.nodes.iter().map(|broker| broker.capacity));
    let rows = load.nodes.iter().map(|broker| {
        let changes = shown.cells(|resource| {
            let before = utilization(broker.before[resource], broker.capacity[resource]);
            let after = utilization(broker.after[resource], broker.capacity[resource]);
            if before == after {
                before
            } else {
                format!("{before} -> {after}")
            }
        });
        [vec![cell(&broker.node)], changes].concat()
    });
    let mut text = format!(
        "highest utilization {} -> {} (lower bound: {}); {} are copied\n{}",
        percent(load.before_permille),
        percent(load.after_permille),
        percent(load.lower_bound_permille),
        HumanBytes(load.bytes_moved),
        shown.table(&["BROKER"], &[], rows)
    );
    if !load.too_hot.is_empty() {
        text += &format!("\ntoo hot for any broker: {}", cell(&load.too_hot));
    }
    text
}

fn utilization(used: u64, capacity: u64) -> String {
    match capacity {
        0 => "-".to_owned(),
        _ => format!("{:.0}%", 100.0 * used as f64 / capacity as f64),
    }
}

fn percent(permille: u64) -> String {
    format!("{:.1}%", permille as f64 / 10.0)
}

fn amount(value: u64, unit: Unit) -> String {
    match unit {
        Unit::Bytes => HumanBytes(value).to_string(),
        Unit::BytesPerSecond => format!("{}/s", HumanBytes(value)),
        Unit::PerSecond => format!("{value}/s"),
        Unit::Millicores => format!("{} cores", value as f64 / MILLICORES_PER_CORE),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn effect_shows_changes_and_marks_unmeasured_resources() {
        let load = json!({
            "before_permille": 900, "after_permille": 505, "lower_bound_permille": 500, "bytes_moved": 2048,
            "too_hot": ["orders/7"],
            "nodes": [{
                "node": 1,
                "capacity": { "disk": 100, "bytes_in": 0, "bytes_out": 0, "requests": 10 },
                "before": { "disk": 40, "bytes_in": 5, "bytes_out": 5, "requests": 9 },
                "after": { "disk": 40, "bytes_in": 5, "bytes_out": 5, "requests": 5 },
            }],
        });
        let text = effect(&serde_json::from_value(load).unwrap());
        assert_eq!(
            text.split_whitespace().collect::<Vec<_>>().join(" "),
            "highest utilization 90.0% -> 50.5% (lower bound: 50.0%); 2.00 KiB are copied \
             BROKER DISK IN OUT REQUESTS 1 40% - - 90% -> 50% too hot for any broker: orders/7"
        );
    }

    #[test]
    fn peak_is_the_most_used_resource_of_fresh_reports() {
        for resource in Resource::ALL {
            let mut broker = UsageView {
                node: placement_model::entity::BrokerId(1),
                rack: String::new(),
                reports: Freshness::Fresh.into(),
                watermark: Watermark::None.into(),
                capacity: Resources::ZERO,
                used: Resources::from_fn(|_| 8),
            };
            assert_eq!(peak(&broker), None);
            broker.capacity = Resources::from_fn(|other| if other == resource { 10 } else { 100 });
            assert_eq!(peak(&broker), Some(format!("80% {}", resource.name())));
            assert_eq!(Columns::of([broker.capacity].into_iter()).0, Resource::ALL);
            broker.reports = Freshness::Stale.into();
            assert_eq!(peak(&broker).as_deref(), Some("stale"));
        }
    }
}
