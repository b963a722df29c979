//! `placement-ctl shard recover --group`, `--all` and `--dry-run`.

use serde_json::{Value, json};

use super::super::Error;
use super::super::output::{notify, table};
use super::super::progress::Progress;
use super::recover::{Recover, confirm};
use super::{ClusterApi, cell, entries, listed, segment};

/// Shards per request: few enough to be recovered well within a timeout.
const BATCH: usize = 200;

/// Shows the replicas that would be elected and, after confirmation, elects exactly those.
pub fn run(cluster_api: &ClusterApi<'_>, options: &Recover) -> Result<(), Error> {
    let group = options
        .shard
        .as_ref()
        .map(|it| &it.group)
        .or(options.group.as_ref());
    let query = group.map_or_else(String::new, |name| format!("?group={}", segment(name)));
    let mut preview = cluster_api.pages(&format!("/recovery{query}"), "shards", 0)?;
    if let Some((one, shards)) = options.shard.as_ref().zip(preview["shards"].as_array_mut()) {
        shards.retain(|it| it["shard"] == format!("{}/{}", one.group, one.number));
    }
    let shards = entries(&preview["shards"]);
    if options.dry_run || shards.is_empty() {
        return Ok(cluster_api.output.print(&preview, text)?);
    }
    notify(&text(&preview));
    let (ready, held): (Vec<&Value>, Vec<&Value>) =
        shards.iter().partition(|it| !it["chosen"].is_null());
    if !options.accept_loss && !ready.is_empty() {
        confirm(cluster_api.output, &format!("recover {}", ready.len()))?;
    }
    let held = held
        .iter()
        .map(|it| json!({ "shard": it["shard"], "error": it["obstacle"] }));
    let mut failed: Vec<Value> = held.collect();
    let mut progress = Progress::of_steps("recover", ready.len() as u64);
    for (number, batch) in ready.chunks(BATCH).enumerate() {
        progress.reached((number * BATCH) as u64);
        let batch = batch
            .iter()
            .map(|it| json!({ "shard": it["shard"], "shard_epoch": it["shard_epoch"] }));
        let body = json!({ "shards": batch.collect::<Value>(), "accept_loss": true });
        let outcomes: Value = cluster_api
            .client
            .post(&format!("{}/recovery", cluster_api.path), Some(&body))?;
        let outcomes = entries(&outcomes["shards"]).iter();
        failed.extend(outcomes.filter(|it| !it["error"].is_null()).cloned());
    }
    progress.clear();
    let (recovered, left) = (shards.len() - failed.len(), failed.len());
    let result = json!({ "recovered": recovered, "failed": failed });
    cluster_api.output.print(&result, |result| match left {
        0 => format!("{recovered} shards recovered"),
        _ => {
            let failed = listed(
                &result["failed"],
                &[("SHARD", "/shard"), ("NOT RECOVERED", "/error")],
            );
            format!("{failed}\n{recovered} shards recovered")
        }
    })?;
    match left {
        0 => Ok(()),
        _ => Err(Error::Unfinished(format!(
            "{left} shards were not recovered"
        ))),
    }
}

fn text(preview: &Value) -> String {
    let shards = entries(&preview["shards"]);
    if shards.is_empty() {
        return "no shard needs recovery".to_owned();
    }
    let rows = shards.iter().map(|shard| {
        let logs = entries(&shard["logs"]).iter();
        let logs: Vec<_> = logs
            .map(|it| format!("{}:{}:{}", it["node"], it["last_epoch"], it["end"]))
            .collect();
        let note = match (&shard["obstacle"], &shard["missing"]) {
            (Value::Null, missing) if !entries(missing).is_empty() => {
                format!("down and in sync last: broker {}", cell(missing))
            }
            (obstacle, _) => cell(obstacle),
        };
        let field = |name: &str| cell(&shard[name]);
        vec![
            field("shard"),
            field("chosen"),
            field("replicas_agree"),
            cell(&logs.into()),
            note,
        ]
    });
    let header = [
        "SHARD",
        "CHOSEN",
        "ALL AGREE",
        "LOGS (BROKER:EPOCH:END)",
        "NOTE",
    ];
    let agreeing = shards
        .iter()
        .filter(|it| it["replicas_agree"] == true)
        .count();
    format!(
        "{}\n{} shards have no leader; all replicas agree in {agreeing}. Records that a chosen replica lacks are lost \
         permanently, including acknowledged ones.",
        table(&header, rows),
        shards.len(),
    )
}
