//! `placement-ctl shard`

use clap::ValueEnum;
use placement_model::entity::BrokerId;
use placement_model::unlogged::intents::IntentKind;
use rest_types::moves::{MoveRequest, StartedMove};
use rest_types::shards::{ExplanationView, ShardView, Transfer};

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::arguments::{Shard, ShardCommand, ShardList};
use super::names::{ShardName, path};
use super::{ClusterApi, recover};
use crate::api_paths::segment;
use crate::http::pages::List;
use crate::http::response::Response;
use crate::tables::{Column, cell, listed};

/// Maximum shards per page.
const PAGE_MAX: usize = 10_000;

/// Who leads after a transfer.
fn transferred(response: &serde_json::Value) -> String {
    if let Some(old) = response["waits_for"].as_u64() {
        return format!("has no leader until broker {old} has stopped it");
    }
    match &response["leader"] {
        serde_json::Value::Null => "has no leader; `shard explain` says why".to_owned(),
        leader => format!("is led by broker {leader}"),
    }
}

/// Runs a `shard` subcommand.
pub async fn run(client: &Client, output: &Output, Shard { command }: &Shard) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    match command {
        ShardCommand::List(options) => list(&cluster_api, options),
        ShardCommand::Show { shard } => cluster_api.show::<ShardView>(&path(shard, "")),
        ShardCommand::Explain { shard } => cluster_api.print(&path(shard, "/explain"), explanation),
        ShardCommand::Transfer { shard, to } => {
            let path = format!("{}{}", cluster_api.path, path(shard, "/leader"));
            let body = Transfer {
                to: to.map(BrokerId),
                expected_shard_epoch: None,
            };
            let response: Response<serde_json::Value> = client.post(&path, &body)?;
            let ShardName { group, number } = shard;
            let message = format!("shard {group}/{number} {}", transferred(&response));
            Ok(output.message(&response, &message)?)
        }
        ShardCommand::Move {
            shard,
            from,
            to,
            wait,
        } => {
            let path = format!("{}{}", cluster_api.path, path(shard, "/move"));
            let body = MoveRequest {
                from: BrokerId(*from),
                to: BrokerId(*to),
                expected_shard_epoch: None,
            };
            let response: Response<StartedMove> = client.post(&path, &body)?;
            let ShardName { group, number } = shard;
            let operator = response.operator.0;
            let message = format!(
                "operator {operator} moves shard {group}/{number} from broker {from} to broker {to}"
            );

            cluster_api
                .started(&response, &message, (IntentKind::Move, operator), *wait)
                .await
        }
        ShardCommand::Elastic(command) => command.run(&cluster_api).await,
        ShardCommand::Recover(options) => recover::run(&cluster_api, options),
        ShardCommand::GiveUp(options) => options.run(&cluster_api).await,
    }
}

fn list(cluster_api: &ClusterApi<'_>, options: &ShardList) -> Result<(), Error> {
    let limit = cluster_api.output.limit(options.limit);
    let page = match limit {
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
    if let Some(only) = options.only.and_then(|only| only.to_possible_value()) {
        let only = only.get_name().replace('-', "_");
        query.push_str(&format!("&only={only}"));
    }
    let columns: &[Column<ShardView>] = &[
        ("SHARD", |shard| cell(&shard.shard)),
        ("LEADER", |shard| cell(&shard.leader)),
        ("REPLICAS", |shard| cell(&shard.replicas)),
        ("IN SYNC", |shard| cell(&shard.isr)),
        ("EPOCH", |shard| cell(&shard.leader_epoch)),
    ];
    let optional: &[Column<ShardView>] = &[
        ("KEYS", |shard| {
            cell(
                &shard
                    .lineage
                    .as_ref()
                    .and_then(|lineage| super::elastic::share(&lineage.range)),
            )
        }),
        ("PHASE", |shard| {
            cell(&shard.lineage.as_ref().map(|lineage| &lineage.phase))
        }),
        ("PARENTS", |shard| {
            cell(&shard.lineage.as_ref().map(|lineage| &lineage.parents))
        }),
        ("STATE", |shard| cell(&shard.state)),
        ("RESTARTS", |shard| cell(&shard.restarts)),
        ("DETAIL", |shard| cell(&shard.detail)),
    ];
    cluster_api.print_list(List {
        limit,
        optional,
        if_more: Some("there are more: --limit 0 lists all"),
        ..List::new(&query, "shards", columns)
    })
}

fn explanation(explained: &ExplanationView) -> String {
    let mut lines = vec![listed(
        &explained.nodes,
        &[
            ("BROKER", |broker| cell(&broker.node)),
            ("ROLE", |broker| cell(&broker.role)),
            ("IN SYNC", |broker| cell(&broker.sync)),
            ("REPLICAS", |broker| cell(&broker.replicas)),
            ("LEADERS", |broker| cell(&broker.leaders)),
            ("WHY", |broker| cell(&broker.reason)),
        ],
    )];
    let waits_for = explained.waits_for.as_ref();
    let notes = [
        ("running operator", explained.operator.as_ref().map(cell)),
        (
            "waiting",
            waits_for.map(|reason| cell(&reason.trim_start_matches("waiting: "))),
        ),
        ("scaling", explained.scaling.as_ref().map(cell)),
        ("limit reached", explained.limit.as_ref().map(cell)),
    ];
    lines.extend(
        notes
            .into_iter()
            .filter_map(|(words, value)| Some(format!("{words}: {}", value?))),
    );
    let load = explained.load.as_ref();
    let remarks = [
        (
            explained.nodes.is_empty(),
            "the cluster has no brokers: start one",
        ),
        (
            load.is_some_and(|load| load.too_hot),
            "the shard is too hot for any broker: throttle its clients, or spread its keys over more shards",
        ),
        (
            load.is_some_and(|load| load.cooling),
            "the shard was moved recently, and stays until its cooldown has passed",
        ),
    ];
    let remarks = remarks.iter().filter(|(applies, _)| *applies);
    lines.extend(remarks.map(|(_, text)| (*text).to_owned()));
    lines.join("\n")
}
