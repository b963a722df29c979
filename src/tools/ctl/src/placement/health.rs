//! `placement-ctl cluster health`

use placement_model::counted;
use placement_model::entity::BrokerId;
use rest_types::health::Report;
use serde_json::json;

use super::super::Error;
use super::super::http::Client;
use super::super::output::{Output, table};
use super::{ClusterApi, intents};
use crate::http::response::Response;
use crate::status::members::Cluster;
use crate::tables::{cell, facts};

const LOST_CLUSTER: &str = "brokers have called for a cluster that this center never had: it has lost its data, or they \
                            belong to another center. Check its data directory, or restore a backup";

/// Prints the health of a cluster. With `check`, an unhealthy one is an error.
pub fn run(cluster_api: &ClusterApi<'_>, check: bool) -> Result<(), Error> {
    let health: Response<Report> = cluster_api.get("/health")?;
    cluster_api.output.print(&health, |health| text(health))?;
    if check && health.healthy != Some(true) {
        Err(Error::Unfinished("the cluster is unhealthy".to_owned()))
    } else {
        Ok(())
    }
}

/// Prints the health of a center that has no brokers. It has a quorum, or their list could not have been read.
pub fn of_center(client: &Client, output: &Output, check: bool) -> Result<(), Error> {
    let status: Cluster = client.get("/v1/status?all=true")?;
    let silent = status
        .members
        .iter()
        .filter(|report| report.status.is_none());
    let mut problems: Vec<String> = silent
        .map(|report| format!("member {}: {}", report.member.id, cell(&report.error)))
        .collect();
    if client.text("/health").is_err() {
        problems.push("the center fails its health check: see `placement-ctl doctor`".to_owned());
    }
    let has_lost_cluster = status
        .members
        .iter()
        .filter_map(|report| report.status.as_ref())
        .any(|status| status.orphaned_brokers);
    problems.extend(has_lost_cluster.then(|| LOST_CLUSTER.to_owned()));
    let health = json!({
        "healthy": problems.is_empty(),
        "members": status.members.len(),
        "brokers": 0,
        "problems": problems,
    });
    output.print(&health, facts)?;
    match check && !problems.is_empty() {
        true if has_lost_cluster => Err(Error::Missing(
            "the brokers' cluster does not exist".to_owned(),
        )),
        true => Err(Error::Unfinished("the center is unhealthy".to_owned())),
        false => Ok(()),
    }
}

/// Rows that the member does not report are skipped.
fn text(health: &Report) -> String {
    let rows = [
        ("healthy", health.healthy.as_ref().map(cell)),
        ("shards", Some(cell(&health.shards))),
        ("writable", health.writable.as_ref().map(cell)),
        ("unavailable", Some(cell(&health.unavailable))),
        ("under min isr", health.under_min_isr.as_ref().map(cell)),
        ("stalled", health.stalled.as_ref().map(cell)),
        ("under replicated", Some(cell(&health.under_replicated))),
        ("crowded", Some(cell(&health.crowded))),
        ("failing", health.failing.as_ref().map(cell)),
        ("starting", health.starting.as_ref().map(cell)),
        (
            "brokers not serving",
            Some(brokers(&health.nodes_not_serving)),
        ),
        (
            "brokers stopped",
            health.nodes_stopped.as_deref().map(brokers),
        ),
        (
            "brokers frozen",
            health.nodes_frozen.as_deref().map(brokers),
        ),
    ];
    let rows = rows
        .into_iter()
        .filter_map(|(title, value)| Some(vec![title.to_owned(), value?]));
    let mut text = table(&["WHAT", "VALUE"], rows);
    // Blocked work is listed below, with its count.
    for problem in health
        .problems
        .iter()
        .flatten()
        .filter(|problem| problem.code != "blocked")
    {
        text += &format!(
            "\n{}: {}\n  remedy: {}",
            cell(&problem.severity),
            cell(&problem.message),
            cell(&problem.remedy)
        );
    }
    for note in &health.notes {
        text += &format!("\nnote: {}", cell(note));
    }
    text += &intents::lines(&health.intents);
    let of_domain = health.one_domain_lost.as_ref().map(|loss| {
        format!(
            "if {} {} fails, at least {} of {} stop taking writes: \
             too many of their in-sync replicas are there",
            cell(&loss.domain),
            cell(&loss.name),
            loss.unwritable,
            counted(health.shards, "shard")
        )
    });
    let lines = [Some(text), forecast(health), of_domain];
    Vec::from_iter(lines.into_iter().flatten()).join("\n")
}

/// What the next failure would do; `None` if nothing is left to lose.
fn forecast(health: &Report) -> Option<String> {
    let next = &health.one_more_lost;
    let effect = match (next.unwritable.unwrap_or(0), next.leaderless) {
        (0, 0) if next.most_leaders == 0 || health.writable == Some(0) => return None,
        (0, 0) if health.unavailable > 0 && health.failing.max(health.starting) > Some(0) => {
            "the others take over, but its shards may then fail to start like those above"
                .to_owned()
        }
        (0, 0) if health.writable.is_some_and(|count| count < health.shards) => {
            "the shards that take writes now go on doing so".to_owned()
        }
        (0, 0) => format!(
            "the others take over, and lead at most {} each",
            counted(next.most_leaders, "shard")
        ),
        (0, lost) => format!("up to {} can be without a leader", counted(lost, "shard")),
        (stopped, _) => format!(
            "up to {stopped} of {} can stop taking writes; the worst case is broker {}",
            counted(health.shards, "shard"),
            cell(&next.node)
        ),
    };
    Some(format!("if one more broker fails, {effect}"))
}

fn brokers(ids: &[BrokerId]) -> String {
    match ids.len() {
        0 => "0".to_owned(),
        1 => format!("1 (id {})", cell(&ids)),
        count => format!("{count} (ids {})", cell(&ids)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forecast_promises_a_takeover_only_for_shards_that_take_writes() {
        for (writable, unwritable, expected) in [
            (6, 0, "the others take over"),
            (1, 0, "the shards that take writes now go on"),
            (
                6,
                6,
                "up to 6 of 6 shards can stop taking writes; the worst case is broker 3",
            ),
        ] {
            let health = json!({
                "shards": 6, "writable": writable, "unavailable": 0, "under_replicated": 0, "crowded": 0,
                "nodes_not_serving": [],
                "one_more_lost": {
                    "node": 3, "most_leaders": 6, "permille_of_fair": 1000, "leaderless": 0, "unwritable": unwritable,
                },
            });
            let line = forecast(&serde_json::from_value(health).unwrap()).unwrap();
            assert!(line.contains(expected), "{line}");
        }
    }

    #[test]
    fn health_of_the_first_release_shows_only_what_it_reports() {
        let health = json!({
            "shards": 9, "unavailable": 1, "under_replicated": 2, "crowded": 0, "nodes_not_serving": [3],
            "one_more_lost": { "node": 3, "most_leaders": 5, "permille_of_fair": 1250, "leaderless": 0 },
        });
        let printed = text(&serde_json::from_value(health).unwrap());
        assert_eq!(
            printed.split_whitespace().collect::<Vec<_>>().join(" "),
            "WHAT VALUE shards 9 unavailable 1 under replicated 2 crowded 0 brokers not serving 1 (id 3) \
             if one more broker fails, the others take over, and lead at most 5 shards each"
        );
    }
}
