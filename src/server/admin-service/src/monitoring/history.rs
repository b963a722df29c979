//! `/v1/status/history`: the last hour of every member's status and every cluster's health and peak load, sampled by
//! this member and kept in memory. The console's charts start from it, and the metrics of health show its newest
//! sample.

use super::Shared;
use crate::members::{MemberStats, NodeStatus};
use axum::Json;
use axum::extract::State;
use frontend::raft::{Caller, Deadline};
use frontend::server::http::error::ApiError;
use frontend::server::http::reference::{Api, about};
use parking_lot::Mutex;
use placement_model::entity::Resources;
use placement_model::unlogged::load::{Freshness, Summary};
use placement_service::Placement;
use placement_service::names::{ClusterName, full_name};
use rest_types::health::Report;
use serde::Serialize;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use utoipa::ToSchema;

/// The pause between two samples.
const INTERVAL: Duration = Duration::from_secs(15);
/// How long a sample is kept.
const RETENTION: Duration = Duration::from_secs(3600);
/// How long a sample waits for the leader, which has the load reports.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// The samples, oldest first.
#[derive(Debug, Default)]
pub struct History(Mutex<VecDeque<(Instant, StatusSample)>>);

#[derive(Debug, Serialize, ToSchema)]
struct StatusHistory {
    /// Oldest first.
    samples: Vec<StatusSample>,
}

#[derive(Clone, Debug, Default, Serialize, ToSchema)]
struct StatusSample {
    /// How long ago it was taken, so that the reader's clock does not matter.
    age_ms: u64,
    /// The members that responded.
    members: Vec<MemberSample>,
    /// By cluster, the highest utilization of any resource on any broker, in thousandths. Omits a cluster without fresh
    /// reports of a capacity.
    peak_permille: BTreeMap<String, u64>,
    /// By cluster. Omits a cluster unless all its serving brokers report their load.
    traffic: BTreeMap<String, Traffic>,
    /// By cluster. Omits a cluster whose health could not be determined.
    health: BTreeMap<String, HealthSample>,
}

/// Of all brokers, per second.
#[derive(Clone, Debug, Serialize, ToSchema)]
struct Traffic {
    bytes_in: u64,
    bytes_out: u64,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
pub(super) struct HealthSample {
    pub(super) shards: u64,
    pub(super) writable: u64,
    /// The codes of its problems.
    pub(super) problems: Vec<String>,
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
    /// The health of the clusters in the newest sample.
    pub(super) fn health(&self) -> BTreeMap<String, HealthSample> {
        self.0
            .lock()
            .back()
            .map(|(_, sample)| sample.health.clone())
            .unwrap_or_default()
    }

    fn add(&self, now: Instant, sample: StatusSample) {
        let mut samples = self.0.lock();
        samples.retain(|(taken, _)| now - *taken < RETENTION);
        samples.push_back((now, sample));
    }

    fn read(&self, now: Instant) -> Vec<StatusSample> {
        let sample = |(taken, sample): &(Instant, StatusSample)| StatusSample {
            age_ms: u64::try_from((now - *taken).as_millis()).unwrap_or(u64::MAX),
            ..sample.clone()
        };
        self.0.lock().iter().map(sample).collect()
    }
}

pub fn routes() -> Api<Shared> {
    Api::section("node").get(
        "/v1/status/history",
        history,
        about(
            "get_status_history",
            "Shows the status of every member over the last hour, as sampled by this member \
             since its start.",
        )
        .returns::<StatusHistory>(200),
    )
}

async fn history(State(shared): State<Shared>) -> Result<Json<StatusHistory>, ApiError> {
    let mut samples = shared.service.history.read(Instant::now());
    for sample in &mut samples {
        sample
            .peak_permille
            .retain(|cluster, _| Caller::may_read(cluster));
        sample
            .traffic
            .retain(|cluster, _| Caller::may_read(cluster));
        sample.health.retain(|cluster, _| Caller::may_read(cluster));
    }
    Ok(Json(StatusHistory { samples }))
}

/// Takes samples until `stop`.
pub async fn record(
    shared: Shared,
    placement: Arc<Placement>,
    stop: CancellationToken,
) -> Result<(), !> {
    let recording = async {
        loop {
            let loads = sample_loads(&placement).await;
            let health = health_of_clusters(&placement).await;
            // A failure leaves a sample without members, which shows as a gap.
            let all = shared.service.admin.status_all().await.unwrap_or_default();
            let members = all.into_iter().filter_map(|(_, status)| status.ok());
            let members = members.map(MemberSample::from).collect();
            let sample = StatusSample {
                members,
                health,
                ..loads
            };
            shared.service.history.add(Instant::now(), sample);
            sleep(INTERVAL).await;
        }
    };
    stop.run_until_cancelled(recording).await;
    Ok(())
}

async fn health_of_clusters(placement: &Placement) -> BTreeMap<String, HealthSample> {
    let raft = &placement.raft;
    let names: Vec<String> = raft
        .published
        .placement
        .read(|state| state.clusters().map(full_name).collect());
    let mut samples = BTreeMap::new();
    for name in names {
        if raft.handle.status().leader.is_none() {
            break;
        }
        let health = placement
            .services(Deadline::after(raft.limits.request_timeout))
            .health();
        if let Ok(Report {
            shards,
            writable: Some(writable),
            problems: Some(problems),
            ..
        }) = health.report(&ClusterName::Text(name.clone())).await
        {
            let problems = problems.into_iter().map(|problem| problem.code).collect();
            samples.insert(
                name,
                HealthSample {
                    shards,
                    writable,
                    problems,
                },
            );
        }
    }
    samples
}

async fn sample_loads(placement: &Placement) -> StatusSample {
    let names: Vec<String> = placement.raft.published.placement.read(|state| {
        let reporting = state
            .clusters()
            .filter(|it| state.cluster_load(it.id).is_some());
        reporting.map(full_name).collect()
    });
    let load = placement.services(Deadline::after(LOAD_TIMEOUT)).load();
    let mut sample = StatusSample::default();
    for name in names {
        let cluster = ClusterName::Text(name.clone());
        let figures = load.status(&cluster, Some(0), |_, status| {
            (measured_peak(&status.summary), traffic(&status.summary))
        });
        let (peak, traffic) = figures.await.unwrap_or_default();
        sample.peak_permille.extend(Some(name.clone()).zip(peak));
        sample.traffic.extend(Some(name).zip(traffic));
    }
    sample
}

fn traffic(summary: &Summary) -> Option<Traffic> {
    let is_known = !summary.nodes.is_empty()
        && summary
            .nodes
            .iter()
            .all(|broker| matches!(broker.reports, Freshness::Fresh | Freshness::WarmingUp));
    let sum = |rate: fn(&Resources) -> u64| {
        summary
            .nodes
            .iter()
            .map(|broker| rate(&broker.used))
            .fold(0, u64::saturating_add)
    };
    is_known.then(|| Traffic {
        bytes_in: sum(|used| used.bytes_in),
        bytes_out: sum(|used| used.bytes_out),
    })
}

fn measured_peak(summary: &Summary) -> Option<u64> {
    let fresh = summary
        .nodes
        .iter()
        .filter(|it| it.reports == Freshness::Fresh);
    let measured = fresh.filter(|it| it.capacity != Resources::default());
    measured
        .map(|it| scheduler::load::usage_permille(it).peak())
        .max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement_model::entity::{BrokerId, Watermark};
    use placement_model::unlogged::load::BrokerUsage;

    #[test]
    fn only_the_last_hour_is_kept() {
        let (history, start) = (History::default(), Instant::now());
        for number in 0..=1000 {
            history.add(start + INTERVAL * number, StatusSample::default());
        }
        let samples = history.read(start + INTERVAL * 1000);
        let ages: Vec<u64> = samples.iter().map(|sample| sample.age_ms).collect();
        assert_eq!(ages, Vec::from_iter((0..240).rev().map(|n| n * 15_000)));
    }

    #[test]
    fn peak_load_needs_a_fresh_report_with_a_capacity() {
        let peak = |reports, disk| {
            let usage = BrokerUsage {
                node: BrokerId(1),
                reports,
                watermark: Watermark::None,
                capacity: Resources {
                    disk,
                    ..Resources::default()
                },
                used: Resources {
                    disk: 30,
                    ..Resources::default()
                },
            };
            measured_peak(&Summary {
                nodes: vec![usage],
                ..Summary::default()
            })
        };
        assert_eq!(peak(Freshness::Fresh, 100), Some(300));
        assert_eq!(peak(Freshness::Fresh, 0), None);
        assert_eq!(peak(Freshness::Stale, 100), None);
    }
}
