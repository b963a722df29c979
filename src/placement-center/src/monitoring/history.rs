//! `/v1/status/history`: the last hour of every member's status, sampled by this member and kept in memory. The
//! console's charts start from it.

use super::Shared;
use crate::members::{MemberStats, NodeStatus};
use crate::server::http::decode::Query;
use crate::server::http::error::ApiError;
use crate::server::http::reference::{Api, about};
use axum::Json;
use axum::extract::State;
use http::Uri;
use parking_lot::Mutex;
use serde::Serialize;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use utoipa::ToSchema;

/// The pause between two samples.
const INTERVAL: Duration = Duration::from_secs(15);
/// How long a sample is kept.
const RETENTION: Duration = Duration::from_secs(3600);

/// The samples, oldest first.
#[derive(Debug, Default)]
pub(crate) struct History(Mutex<VecDeque<(Instant, Vec<MemberSample>)>>);

#[derive(Debug, Serialize, ToSchema)]
struct StatusHistory {
    /// Oldest first.
    samples: Vec<StatusSample>,
}

#[derive(Debug, Serialize, ToSchema)]
struct StatusSample {
    /// How long ago it was taken, so that the reader's clock does not matter.
    age_ms: u64,
    /// The members that responded.
    members: Vec<MemberSample>,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
struct MemberSample {
    node_id: u64,
    committed_index: u64,
    applied_index: u64,
    figures: Option<MemberStats>,
}

impl From<NodeStatus> for MemberSample {
    fn from(status: NodeStatus) -> Self {
        MemberSample {
            node_id: status.node_id,
            committed_index: status.committed_index,
            applied_index: status.applied_index,
            figures: status.figures,
        }
    }
}

impl History {
    fn add(&self, now: Instant, members: Vec<MemberSample>) {
        let mut samples = self.0.lock();
        samples.retain(|(taken, _)| now - *taken < RETENTION);
        samples.push_back((now, members));
    }

    fn read(&self, now: Instant) -> Vec<StatusSample> {
        let sample = |(taken, members): &(Instant, Vec<MemberSample>)| StatusSample {
            age_ms: u64::try_from((now - *taken).as_millis()).unwrap_or(u64::MAX),
            members: members.clone(),
        };
        self.0.lock().iter().map(sample).collect()
    }
}

/// The routes.
pub(crate) fn routes() -> Api<Shared> {
    Api::section("node").get(
        "/v1/status/history",
        history,
        about(
            "get_status_history",
            "Shows the status of every member over the last hour, as sampled by this member since its start.",
        )
        .returns::<StatusHistory>(200),
    )
}

async fn history(State(shared): State<Shared>, uri: Uri) -> Result<Json<StatusHistory>, ApiError> {
    Query::parse(&uri, &[])?;
    let samples = shared.service.history.read(Instant::now());
    Ok(Json(StatusHistory { samples }))
}

/// Takes samples until `stop`.
pub(crate) async fn record(shared: Shared, stop: CancellationToken) -> Result<(), Infallible> {
    let recording = async {
        loop {
            // A failure leaves a sample without members, which shows as a gap.
            let all = shared.service.admin.status_all().await.unwrap_or_default();
            let members = all.into_iter().filter_map(|(_, status)| status.ok());
            let members = members.map(MemberSample::from).collect();
            shared.service.history.add(Instant::now(), members);
            sleep(INTERVAL).await;
        }
    };
    stop.run_until_cancelled(recording).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::http_client::TIMEOUT;
    use crate::testing::node::TestNode;

    #[test]
    fn only_the_last_hour_is_kept() {
        let (history, start) = (History::default(), Instant::now());
        for number in 0..=1000 {
            history.add(start + INTERVAL * number, Vec::new());
        }
        let samples = history.read(start + INTERVAL * 1000);
        let ages: Vec<u64> = samples.iter().map(|sample| sample.age_ms).collect();
        assert_eq!(ages, Vec::from_iter((0..240).rev().map(|n| n * 15_000)));
    }

    #[tokio::test]
    async fn member_samples_without_a_reader() {
        let node = TestNode::start().await;
        let first_sample = async {
            loop {
                let response = node.get("/v1/status/history").await.json();
                if let Some(sample) = response["samples"].get(0) {
                    return sample.clone();
                }
            }
        };
        let sample = tokio::time::timeout(TIMEOUT, first_sample).await;
        let member = &sample.expect("a sample")["members"][0];
        assert_eq!(member["node_id"], 1);
        assert!(member["figures"]["syncs"].is_u64(), "{member}");
        node.stop().await;
    }
}
