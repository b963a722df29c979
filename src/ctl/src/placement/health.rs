//! `placement-ctl cluster health`

use serde_json::{Value, json};

use super::super::Error;
use super::super::http::Client;
use super::super::output::{Output, table};
use super::{ClusterApi, cell, entries, intents};

/// Table rows; those that the member does not report are skipped.
const FIELDS: [&str; 13] = [
    "healthy",
    "shards",
    "writable",
    "unavailable",
    "under_min_isr",
    "stalled",
    "under_replicated",
    "crowded",
    "failing",
    "starting",
    "nodes_not_serving",
    "nodes_stopped",
    "nodes_frozen",
];

const LOST_CLUSTER: &str = "brokers have called for a cluster that this center never had: it has lost its data, or they \
                            belong to another center. Check its data directory, or restore a backup";

/// Prints the health of a cluster. With `check`, an unhealthy one is an error.
pub fn run(cluster_api: &ClusterApi<'_>, check: bool) -> Result<(), Error> {
    let health = cluster_api.get("/health")?;
    cluster_api.output.print(&health, text)?;
    // A member of version 0.1.0 does not report `healthy`.
    let has_no_defect = || health["unavailable"] == 0 && health["under_replicated"] == 0;
    match check && !health["healthy"].as_bool().unwrap_or_else(has_no_defect) {
        true => Err(Error::Unfinished("the cluster is unhealthy".to_owned())),
        false => Ok(()),
    }
}

/// Prints the health of a center that has no brokers. It has a quorum, or their list could not have been read.
pub fn of_center(client: &Client, output: &Output, check: bool) -> Result<(), Error> {
    let status: Value = client.get("/v1/status?all=true")?;
    let silent = entries(&status["members"])
        .iter()
        .filter(|it| it["status"].is_null());
    let mut problems: Vec<String> = silent
        .map(|it| format!("member {}: {}", it["member"]["id"], cell(&it["error"])))
        .collect();
    if client.text("/health").is_err() {
        problems.push("the center fails its health check: see `placement-ctl doctor`".to_owned());
    }
    let has_lost_cluster = entries(&status["members"])
        .iter()
        .any(|member| member["status"]["orphaned_brokers"] == true);
    problems.extend(has_lost_cluster.then(|| LOST_CLUSTER.to_owned()));
    let health = json!({ "healthy": problems.is_empty(), "members": entries(&status["members"]).len(), "brokers": 0, "problems": problems });
    output.print(&health, super::facts)?;
    match check && !problems.is_empty() {
        true if has_lost_cluster => Err(Error::Missing(
            "the brokers' cluster does not exist".to_owned(),
        )),
        true => Err(Error::Unfinished("the center is unhealthy".to_owned())),
        false => Ok(()),
    }
}

fn text(health: &Value) -> String {
    let rows = FIELDS.into_iter().filter_map(|name| {
        let ids = health.get(name)?;
        let value = match ids.as_array().map(Vec::len) {
            None => cell(ids),
            Some(0) => "0".to_owned(),
            Some(1) => format!("1 (id {})", cell(ids)),
            Some(count) => format!("{count} (ids {})", cell(ids)),
        };
        Some(vec![super::title(name), value])
    });
    let mut text = table(&["WHAT", "VALUE"], rows);
    // Blocked work is listed below, with its count.
    for problem in entries(&health["problems"])
        .iter()
        .filter(|it| it["code"] != "blocked")
    {
        let field = |name: &str| cell(&problem[name]);
        text += &format!(
            "\n{}: {}\n  remedy: {}",
            field("severity"),
            field("message"),
            field("remedy")
        );
    }
    text += &intents::lines(entries(&health["intents"]));
    if let next @ Value::Object(_) = &health["one_more_lost"] {
        let percent = next["permille_of_fair"].as_u64().unwrap_or_default() / 10;
        text += &format!(
            "\nif one more broker were lost, another would lead at most {} shards, {percent} % of a fair share; {} shards \
             would be without a leader",
            cell(&next["most_leaders"]),
            cell(&next["leaderless"]),
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_shows_effect_of_one_more_loss() {
        let next =
            json!({ "node": 3, "most_leaders": 5, "permille_of_fair": 1250, "leaderless": 0 });
        let message = text(&json!({ "crowded": 0, "one_more_lost": next }));
        let expected = "if one more broker were lost, another would lead at most 5 shards, 125 % of a fair share; 0 \
                        shards would be without a leader";
        assert_eq!(message, format!("WHAT     VALUE\ncrowded  0\n{expected}"));
        assert_eq!(text(&json!({ "crowded": 0 })), "WHAT     VALUE\ncrowded  0");
    }

    #[test]
    fn broker_id_is_not_shown_as_a_count() {
        let printed = text(&json!({ "nodes_not_serving": [3] }));
        assert!(
            printed.ends_with("brokers not serving  1 (id 3)"),
            "{printed}"
        );
    }
}
