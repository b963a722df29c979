//! `placement-ctl broadcast ask`: waits for the receipts of a broadcast, and prints them.

use crate::Error;
use crate::http::response::Response;
use crate::placement::ClusterApi;
use crate::tables::{Column, cell, listed};
use rest_types::fleet::BroadcastView;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The time for the center to close a broadcast after its deadline, even during an election.
const CLOSING_TIME: Duration = Duration::from_secs(10);

/// A broker, its state, and one line of its answer.
type Row = (u32, &'static str, String);

pub(super) async fn print(
    cluster_api: &ClusterApi<'_>,
    id: u64,
    within_seconds: u64,
) -> Result<(), Error> {
    let deadline = Instant::now() + Duration::from_secs(within_seconds) + CLOSING_TIME;
    let broadcast = loop {
        sleep(POLL_INTERVAL).await;
        let polled = cluster_api.get::<Response<BroadcastView>>(&format!("/broadcasts/{id}"));
        if polled.as_ref().is_ok_and(|broadcast| broadcast.closed) || Instant::now() >= deadline {
            break polled?;
        }
    };
    cluster_api
        .output
        .print(&broadcast, |broadcast| table(broadcast))?;
    let problem = match (
        broadcast.applied.len(),
        broadcast.failed.len(),
        broadcast.pending.len(),
    ) {
        (0, 0, 0) => "the cluster has no brokers".to_owned(),
        (_, 0, 0) => return Ok(()),
        (applied, failed, pending) => {
            format!("broadcast {id}: {applied} applied, {failed} failed, {pending} timed out")
        }
    };
    Err(Error::Unfinished(problem))
}

fn table(broadcast: &BroadcastView) -> String {
    let mut rows: Vec<Row> = Vec::new();
    for node in &broadcast.applied {
        let answer = broadcast.results.iter().find(|answer| answer.node == *node);
        let lines = answer.map_or("", |answer| &answer.result).split('\n');
        rows.extend(lines.map(|line| (*node, "applied", line.to_owned())));
    }
    rows.extend(
        broadcast
            .failed
            .iter()
            .map(|failure| (failure.node, "failed", failure.error.clone())),
    );
    rows.extend(
        broadcast
            .pending
            .iter()
            .map(|node| (*node, "timed out", String::new())),
    );
    let columns: &[Column<Row>] = &[
        ("BROKER", |(node, ..)| cell(node)),
        ("STATE", |(_, state, _)| cell(state)),
        ("ANSWER", |(.., answer)| cell(answer)),
    ];
    listed(&rows, columns)
}
