//! `placement-ctl shard recover --group`, `--all` and `--dry-run`.

use placement_model::{counted, counted_as};
use rest_types::recovery::{Approval, Outcome, Preview, Previewed, Previews};
use serde_json::json;

use super::super::Error;
use super::super::output::{notify, table};
use super::super::progress::Progress;
use super::ClusterApi;
use super::recover::{Recover, confirm};
use crate::api_paths::segment;
use crate::http::response::Response;
use crate::tables::{cell, listed};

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
    let mut preview = cluster_api.pages::<Previews>(&format!("/recovery{query}"), "shards")?;
    if let Some(one) = &options.shard {
        let mut shards: Vec<Response<Preview>> = preview.part("shards")?;
        shards.retain(|found| found.shard == format!("{}/{}", one.group, one.number));
        preview = Response::new(preview.with("shards", Some(json!(shards))))?;
    }
    let shards = &preview.shards;
    if options.dry_run || shards.is_empty() {
        return Ok(cluster_api
            .output
            .print(&preview, |preview| text(preview))?);
    }
    notify(&text(&preview));
    let (ready, held): (Vec<_>, Vec<_>) =
        shards.iter().partition(|preview| preview.chosen.is_some());
    if !options.accept_loss && !ready.is_empty() {
        confirm(&format!("recover {}", ready.len()))?;
    }
    let held = held.iter().map(|preview| {
        Response::new(json!(Outcome {
            shard: preview.shard.clone(),
            error: preview.obstacle.clone()
        }))
    });
    let mut failed: Vec<Response<Outcome>> = held.collect::<Result<_, _>>()?;
    let mut progress = Progress::of_steps("recover", ready.len() as u64);
    for (number, batch) in ready.chunks(BATCH).enumerate() {
        progress.reached((number * BATCH) as u64);
        let batch = batch.iter().map(|preview| Previewed {
            shard: preview.shard.clone(),
            shard_epoch: preview.shard_epoch,
        });
        let body = Approval {
            shards: batch.collect(),
            accept_loss: true,
        };
        let outcomes: Vec<Response<Outcome>> = cluster_api
            .post::<Response>("/recovery", &body)?
            .part("shards")?;
        failed.extend(
            outcomes
                .into_iter()
                .filter(|outcome| outcome.error.is_some()),
        );
    }
    progress.clear();
    let (recovered, left) = (shards.len() - failed.len(), failed.len());
    let result = json!({ "recovered": recovered, "failed": failed });
    cluster_api.output.print(&result, |_| match left {
        0 => format!("{} recovered", counted(recovered, "shard")),
        _ => {
            let failed = listed(
                &failed,
                &[
                    ("SHARD", |outcome| cell(&outcome.shard)),
                    ("NOT RECOVERED", |outcome| cell(&outcome.error)),
                ],
            );
            format!("{failed}\n{} recovered", counted(recovered, "shard"))
        }
    })?;
    match left {
        0 => Ok(()),
        _ => Err(Error::Unfinished(format!(
            "{} could not be recovered",
            counted(left, "shard")
        ))),
    }
}

fn text(preview: &Previews) -> String {
    let shards = &preview.shards;
    if shards.is_empty() {
        return "no shard needs recovery".to_owned();
    }
    let rows = shards.iter().map(|shard| {
        let logs = shard.logs.iter();
        let logs: Vec<_> = logs
            .map(|log| format!("{}:{}:{}", log.node, log.last_epoch, log.end))
            .collect();
        let note = match (&shard.obstacle, &shard.missing) {
            (None, missing) if !missing.is_empty() => {
                format!("down, and may have more: broker {}", cell(missing))
            }
            (obstacle, _) => cell(obstacle),
        };

        vec![
            cell(&shard.shard),
            cell(&shard.chosen),
            cell(&shard.replicas_agree),
            cell(&logs),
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
    let agreeing = shards.iter().filter(|shard| shard.replicas_agree).count();
    format!(
        "{}\n{} no leader; all replicas agree in {agreeing} of them. Records that a chosen replica lacks are lost \
         permanently, including acknowledged ones.",
        table(&header, rows),
        counted_as(shards.len(), "shard has", "shards have"),
    )
}
