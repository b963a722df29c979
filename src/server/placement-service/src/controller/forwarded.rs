//! Handles the requests that only the Raft leader can handle, and that a follower forwards to it.

use super::sizes::group_sizes;
use super::{Controller, Member};
use bytes::Bytes;
use controller::{Core, NotLeader};
use futures::future::BoxFuture;
use placement_model::Rejection;
use placement_model::entity::ShardId;
use placement_model::unlogged::offsets::Offsets;
use state_machine::machine::encode_reply;
pub use state_machine::placement::messages::{
    BrokerRequest, BrokerResponse, LoadRequest, LoadResponse,
};
use state_machine::placement::{decode_peer_message, encode_peer_message};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Maximum heartbeats in one request.
const HEARTBEATS_MAX: usize = 1024;
/// Time limit for handling a request. Callers also have their own deadlines.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

type Handled = Result<Result<LoadResponse, Rejection>, NotLeader>;

impl Controller {
    /// Handles an encoded request from another member. An empty response means failure.
    pub fn handle_forwarded(&self, request: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            let response = match decode_peer_message(&request) {
                Some(BrokerRequest::Heartbeats(beats) | BrokerRequest::Polls(beats, _))
                    if beats.len() > HEARTBEATS_MAX =>
                {
                    None
                }
                Some(request) => self.handle_request(&request).await,
                None => None,
            };
            response.map_or(Bytes::new(), |response| encode_peer_message(&response))
        })
    }

    /// Handles a request locally; `None` if this member is not the leader or runs out of time.
    pub(crate) async fn handle_request(&self, request: &BrokerRequest) -> Option<BrokerResponse> {
        use {BrokerRequest as Request, BrokerResponse as Response};
        let core = &self.core;
        let response = async {
            Ok::<_, NotLeader>(match request {
                Request::Heartbeats(beats) => Response::Heartbeats(self.renew_leases(beats).await?),
                Request::Contacts(cluster) => Response::Contacts(core.contacts(*cluster)?),
                Request::ReportLogEnds(session, logs) => {
                    core.record_log_ends(*session, logs)?;
                    self.has_news.notify_one();
                    Response::Reported
                }
                Request::LogEnds(shard) => Response::LogEnds(core.log_ends(*shard)?),
                Request::ExpiredLeases(id) => Response::ExpiredLeases(core.expired_leases(*id)?),
                Request::Load(request) => Response::Load(self.handle_load(request.clone()).await?),
                Request::ReportShards(session, report) => {
                    self.note_copy_limiters(report.copies.is_some().then_some(*session));
                    Response::ShardsReported(core.record_shards(*session, report.clone())?)
                }
                Request::ReportExtents(session, extents) => {
                    let offsets = Offsets {
                        extents: extents.clone(),
                        ..Offsets::default()
                    };
                    core.record_extents(*session, offsets)?;
                    Response::Reported
                }
                Request::ReportOffsets(session, offsets) => {
                    Response::Lookups(core.record_extents(*session, offsets.clone())?)
                }
                Request::Polls(beats, polls) => {
                    core.record_polls(polls);
                    Response::Heartbeats(self.renew_leases(beats).await?)
                }
                Request::ExtentsOf(shards) => Response::Extents(core.extents_of(shards)?),
                &Request::OffsetsAt(query, waited) => {
                    Response::OffsetsAt(core.offsets_at(query, waited)?)
                }
                Request::ConsumerActivity(groups) => {
                    Response::ConsumerActivity(core.consumer_activity(groups)?)
                }
                Request::Setbacks(groups) => Response::Setbacks(core.setbacks(groups)?),
                Request::StuckShards(group) => Response::StuckShards(core.stuck_shards(*group)?),
                Request::GroupSizes(cluster, groups) => {
                    let (cluster, groups) = (*cluster, groups.clone());
                    let sum = self.blocking(move |core| group_sizes(core, cluster, &groups));
                    Response::GroupSizes(sum.await.ok_or(NotLeader)??)
                }
                Request::LagStatuses(groups) => Response::LagStatuses(core.lag_statuses(groups)?),
                Request::CopyLimiters => Response::CopyLimiters(self.known_copy_limiters()),
                Request::LeaderLoads(cluster, shards) => {
                    let sample = core.last_sample(*cluster);
                    let load =
                        |id: &ShardId| Some((*id, sample.as_ref()?.snapshot.leader_load(*id)?));
                    Response::LeaderLoads(shards.iter().filter_map(load).collect())
                }
                Request::Offsets(id) => Response::Offsets(core.offsets(*id)?),
                Request::Extents(groups) => Response::Extents(core.extents(groups)?),
                Request::ScalingStatus(id) => Response::ScalingStatus(core.scaling_status(*id)?),
                Request::NewerBytes(cluster, id) => {
                    Response::NewerBytes(core.newer_bytes(*cluster, *id)?)
                }
                &Request::Awaited(broker) => {
                    core.term().ok_or(NotLeader)?;
                    Response::Awaited(core.awaited(broker))
                }
                &Request::LostShards(cluster) => {
                    core.term().ok_or(NotLeader)?;
                    sleep(Duration::from_millis(core.reports_due_in())).await;
                    Response::Readiness(core.lost_shards(cluster)?)
                }
                Request::Crash(sign) => {
                    core.record_crash_sign(sign)?;
                    self.has_news.notify_one();
                    Response::Reported
                }
                Request::TakesUpdates => Response::TakesUpdates,
                Request::Update(update, signature) => {
                    Response::Updated(encode_reply(self.update(update, signature).await).into())
                }
                &Request::Readiness { cluster, complete }
                | &Request::ReadinessWithRuns { cluster, complete } => {
                    core.term().ok_or(NotLeader)?;
                    if complete {
                        sleep(Duration::from_millis(core.reports_due_in())).await;
                    }
                    let scan = self.blocking(move |core| core.readiness(cluster));
                    let mut readiness = scan.await.ok_or(NotLeader)??;
                    if matches!(request, Request::Readiness { .. }) {
                        readiness.runs = Default::default();
                    }
                    Response::Readiness(readiness)
                }
            })
        };
        timeout(RESPONSE_TIMEOUT, response).await.ok()?.ok()
    }

    async fn handle_load(&self, request: LoadRequest) -> Handled {
        self.core.term().ok_or(NotLeader)?;
        match request {
            LoadRequest::Report(session, report) => {
                let recorded = self.core.record_report(session, report)?;
                let counter = match recorded {
                    Ok(_) => &self.counters.load_reports,
                    Err(_) => &self.counters.load_reports_rejected,
                };
                counter.fetch_add(1, Relaxed);
                Ok(recorded.map(LoadResponse::Report))
            }
            LoadRequest::Summary(cluster, limit) => {
                let summary = self.core.last_sample(cluster).map(|sample| {
                    let mut summary = sample.summary.clone();
                    summary.hottest.truncate(limit);
                    summary
                });
                Ok(Ok(LoadResponse::Summary(summary)))
            }
            LoadRequest::WithinWatermarks(plan) => {
                let kept = self.core.within_watermarks(plan);
                Ok(kept.map(LoadResponse::WithinWatermarks))
            }
            LoadRequest::Intents(cluster, revision) => {
                self.core.host.placement.reached(revision).await;
                Ok(Ok(LoadResponse::Intents(self.core.intents(cluster)?)))
            }
            LoadRequest::Explain(cluster, shard) => {
                let explain = move |core: &Core<Member>| {
                    let sample = core.last_sample(cluster);
                    let explanation = sample.and_then(|sample| sample.snapshot.explain(shard));
                    Ok(LoadResponse::Explain(explanation))
                };
                self.compute(explain).await
            }
            LoadRequest::Plan(cluster) => {
                let plan = move |core: &Core<Member>| {
                    let snapshot = core.snapshot(cluster).ok_or_else(no_reports)?;
                    let (plan, effect) = snapshot.manual_plan()?;
                    Ok(LoadResponse::Plan(plan, effect))
                };
                self.compute(plan).await
            }
            LoadRequest::Simulate(cluster, spread, events) => {
                let simulate = move |core: &Core<Member>| {
                    let snapshot = core.snapshot(cluster).ok_or_else(no_reports)?;
                    Ok(LoadResponse::Simulate(snapshot.simulate(spread, &events)?))
                };
                self.compute(simulate).await
            }
        }
    }

    /// Runs `work` on a blocking thread, for one request at a time.
    async fn compute(
        &self,
        work: impl FnOnce(&Core<Member>) -> Result<LoadResponse, Rejection> + Send + 'static,
    ) -> Handled {
        let permit = Arc::clone(&self.load_planning).acquire_owned().await;
        // The permit is held until the work ends, even if the request was abandoned.
        let working = self.blocking(move |core| (work(core), permit).0);
        // After a panic, the caller retries as after a change of leader.
        working.await.ok_or(NotLeader)
    }
}

/// The rejection of a request that needs load reports, in a cluster without any.
pub fn no_reports() -> Rejection {
    Rejection::Waiting("no broker has reported its load".to_owned())
}
