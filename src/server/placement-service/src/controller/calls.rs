//! The calls that only the Raft leader can serve. Each row binds a request to its response and to the leader's code, so
//! a caller and the leader cannot disagree on a type.

use super::load::LoadFailure;
use super::{Controller, sizes};
use controller::NotLeader;
use frontend::error::ServiceError;
use placement_model::entity::{
    BrokerId, ClusterId, Domain, GroupId, LoadEffect, Millis, Resources, ShardId,
};
use placement_model::unlogged::consumers::{ConsumerActivity, LagStatuses, Setbacks};
use placement_model::unlogged::crashes::CrashSign;
use placement_model::unlogged::edit::PartialUpdate;
use placement_model::unlogged::health::{Readiness, ShardReport};
use placement_model::unlogged::intents::Intent;
use placement_model::unlogged::liveness::{ExpiredLease, Heartbeat, HeartbeatAck, LastHeartbeat};
use placement_model::unlogged::load::{LoadExplanation, Report, Summary};
use placement_model::unlogged::offsets::{Extents, LogEnd, Lookups, Offsets, TimeQuery};
use placement_model::unlogged::what_if::WhatIf;
use placement_model::{LogReport, NewPlan, Rejection, Session};
use state_machine::machine::encode_reply;
use state_machine::placement::messages::{
    BrokerRequest, BrokerResponse, LoadRequest, LoadResponse, ReadinessQuery,
};
use std::collections::{BTreeMap, BTreeSet};

/// A request whose response holds a `T`.
pub struct Call<T, Request = BrokerRequest, Response = BrokerResponse> {
    pub(crate) request: Request,
    pub(crate) reader: Reader<T, Response>,
    /// The result for a [read of the last known state](frontend::raft::last_known), if the call has one.
    pub(crate) without_leader: Option<fn() -> T>,
}

/// Takes the result out of a response. Its function returns `None` for the response to another request.
pub(crate) struct Reader<T, Response>(fn(Response) -> Option<T>);

impl<T, Response> Reader<T, Response> {
    pub(crate) fn result(&self, response: Response) -> Result<T, ServiceError> {
        let mismatch = || ServiceError::internal("the leader has responded to another request");
        (self.0)(response).ok_or_else(mismatch)
    }
}

pub type LoadCall<T> = Call<T, LoadRequest, LoadResponse>;

/// Turns each row `name: Request(arguments) -> Response(results) = code;` into the function `name`, which makes the
/// [`Call`], and into an arm of the leader's function. A row that ends with `, or value` has a result without a leader.
macro_rules! calls {
    (
        fn $serve:ident($leader:ident, $core:ident): $requests:ident -> Result<$responses:ident, $error:ty>;
        $($(#[$doc:meta])* $name:ident: $request:ident $(($($argument:ident: $argument_type:ty),+))?
            -> $response:ident $(($($result:ident: $result_type:ty),+))? = $code:expr $(, or $fallback:expr)?;)+
    ) => {
        $($(#[$doc])*
        #[allow(unused_parens, reason = "a single result is no tuple")]
        pub fn $name($($($argument: $argument_type),+)?) -> Call<($($($result_type),+)?), $requests, $responses> {
            Call {
                request: $requests::$request $(($($argument),+))?,
                reader: Reader(|response| match response {
                    $responses::$response $(($($result),+))? => Some(($($($result),+)?)),
                    _ => None,
                }),
                without_leader: None $(.or(Some((|| $fallback) as fn() -> _)))?,
            }
        })+

        #[allow(unused_parens, clippy::let_unit_value, reason = "a row has any number of results")]
        pub(super) async fn $serve($leader: &Controller, request: &$requests) -> Result<$responses, $error> {
            let $core = &$leader.core;
            Ok(match request {
                $($requests::$request $(($($argument),+))? => {
                    let ($($($result),+)?) = $code;
                    $responses::$response $(($($result),+))?
                })+
            })
        }
    };
}

calls! {
    fn serve(leader, core): BrokerRequest -> Result<BrokerResponse, NotLeader>;

    /// Renews the leases of brokers. A session that has ended gets `None`.
    heartbeats: Heartbeats(beats: Vec<Heartbeat>) -> Heartbeats(acks: Vec<Option<HeartbeatAck>>)
        = leader.renew_leases(beats).await?;
    contacts: Contacts(cluster: ClusterId) -> Contacts(contacts: Vec<LastHeartbeat>)
        = core.contacts(*cluster)?, or Vec::new();
    unresponsive_brokers: ExpiredLeases(cluster: ClusterId) -> ExpiredLeases(unresponsive: Vec<ExpiredLease>)
        = core.unresponsive_brokers(*cluster)?, or Vec::new();
    crash: Crash(sign: CrashSign) -> Reported
        = core.record_crash_sign(sign).map(|()| leader.has_news.notify_one())?;
    /// What a rolling restart awaits of a broker, for an operator to read.
    awaited: Awaited(broker: Session) -> Awaited(text: String)
        = core.term().map(|_| core.awaited(*broker)).ok_or(NotLeader)?;
    /// The registrations that obey the limits on copies.
    copy_limiters: CopyLimiters -> CopyLimiters(sessions: Vec<Session>) = leader.known_copy_limiters();

    /// Finds a leader before an update is sent.
    takes_updates: TakesUpdates -> TakesUpdates = ();
    /// Proposes a partial update with the bytes that sign its command, and returns the encoded reply.
    update: Update(update: Box<PartialUpdate>, signature: Vec<u8>) -> Updated(reply: Vec<u8>)
        = encode_reply(leader.update(update, signature).await).into();

    report_log_ends: ReportLogEnds(session: Session, logs: Vec<LogEnd>) -> Reported
        = core.record_log_ends(*session, logs).map(|()| leader.has_news.notify_one())?;
    /// The log ends that brokers have reported for a leaderless shard.
    log_ends: LogEnds(shard: ShardId) -> LogEnds(logs: Vec<LogReport>) = core.log_ends(*shard)?;
    /// Records a broker's report on its shards. A partial one is not recorded before a full one.
    report_shards: ReportShards(session: Session, report: ShardReport)
        -> ShardsReported(is_recorded: Result<bool, Rejection>) = leader.record_shards(*session, report)?;
    readiness: ReadinessWithRuns(query: ReadinessQuery) -> Readiness(readiness: Readiness)
        = leader.readiness(query.cluster, query.complete).await?, or Readiness::default();
    /// Readiness without the runs. Only members of 0.8.0 send this call, when [`readiness`] has no response.
    readiness_without_runs: Readiness(query: ReadinessQuery) -> Readiness(readiness: Readiness)
        = Readiness { runs: Default::default(), ..leader.readiness(query.cluster, query.complete).await? };
    lost_shards: LostShards(cluster: ClusterId) -> Readiness(reported: Readiness)
        = leader.await_reports().await.and_then(|()| core.lost_shards(*cluster))?;

    report_offsets: ReportOffsets(session: Session, offsets: Offsets) -> Lookups(lookups: Lookups)
        = core.record_extents(*session, offsets.clone())?;
    /// Only members of 0.8.0 send this call, in place of [`report_offsets`].
    report_extents: ReportExtents(session: Session, extents: Extents) -> Reported
        = core.record_extents(*session, Offsets { extents: extents.clone(), ..Offsets::default() }).map(drop)?;
    offsets: Offsets(shard: ShardId) -> Offsets(offsets: Offsets) = core.offsets(*shard)?, or Offsets::default();
    offsets_at: OffsetsAt(query: TimeQuery, waited: Millis) -> OffsetsAt(offsets: BTreeMap<u32, u64>)
        = core.offsets_at(*query, *waited)?;
    extents: Extents(groups: BTreeSet<GroupId>) -> Extents(extents: Extents) = core.extents(groups)?, or Extents::new();
    extents_of: ExtentsOf(shards: Vec<ShardId>) -> Extents(extents: Extents) = core.extents_of(shards)?;

    /// Renews the leases of consumers, and records when each has last polled.
    polls: Polls(beats: Vec<Heartbeat>, polls: Vec<(BrokerId, Millis)>) -> Heartbeats(acks: Vec<Option<HeartbeatAck>>) = {
        core.record_polls(polls);
        leader.renew_leases(beats).await?
    };
    consumer_activity: ConsumerActivity(groups: Vec<GroupId>) -> ConsumerActivity(activity: ConsumerActivity)
        = core.consumer_activity(groups)?, or Default::default();
    lag_statuses: LagStatuses(groups: Vec<GroupId>) -> LagStatuses(statuses: LagStatuses)
        = core.lag_statuses(groups)?, or Default::default();
    setbacks: Setbacks(groups: Vec<GroupId>) -> Setbacks(setbacks: Setbacks)
        = core.setbacks(groups)?, or Default::default();
    stuck_shards: StuckShards(group: GroupId) -> StuckShards(numbers: Vec<u32>)
        = core.stuck_shards(*group)?, or Vec::new();

    /// Why an elastic shard is not split or merged, for an operator to read.
    scaling_status: ScalingStatus(shard: ShardId) -> ScalingStatus(text: Option<String>) = core.scaling_status(*shard)?;
    newer_bytes: NewerBytes(cluster: ClusterId, shard: ShardId) -> NewerBytes(bytes: u64)
        = core.newer_bytes(*cluster, *shard)?;
    /// For each group, the bytes of the shards whose size is known, and the number of those shards.
    group_sizes: GroupSizes(cluster: ClusterId, groups: Vec<GroupId>)
        -> GroupSizes(sizes: BTreeMap<GroupId, (u64, u32)>) = {
        let (cluster, groups) = (*cluster, groups.clone());
        leader.blocking(move |core| sizes::group_sizes(core, cluster, &groups)).await.ok_or(NotLeader)??
    };
    /// The load of some shards on their leaders.
    leader_loads: LeaderLoads(cluster: ClusterId, shards: Vec<ShardId>)
        -> LeaderLoads(loads: BTreeMap<ShardId, Resources>) = leader.leader_loads(*cluster, shards);
    /// Carries a [`LoadCall`].
    load: Load(request: LoadRequest) -> Load(response: Result<LoadResponse, Rejection>) = {
        core.term().ok_or(NotLeader)?;
        match serve_load(leader, request).await {
            Ok(response) => Ok(response),
            Err(LoadFailure::Rejected(rejection)) => Err(rejection),
            Err(LoadFailure::NotLeader) => return Err(NotLeader),
        }
    };
}

calls! {
    fn serve_load(leader, core): LoadRequest -> Result<LoadResponse, LoadFailure>;

    /// Records a broker's report on its load. A partial one is not recorded before a full one.
    report_load: Report(session: Session, report: Report) -> Report(is_recorded: bool)
        = leader.record_load(*session, report.clone())?;
    /// The last sample of a cluster, with at most `hottest` shards.
    load_summary: Summary(cluster: ClusterId, hottest: usize) -> Summary(summary: Option<Summary>)
        = leader.load_summary(*cluster, *hottest);
    within_watermarks: WithinWatermarks(plan: NewPlan) -> WithinWatermarks(kept: Option<NewPlan>)
        = core.within_watermarks(plan.clone())?;
    /// A cluster's intents, as of `revision` or a later one.
    intents: Intents(cluster: ClusterId, revision: u64) -> Intents(intents: Vec<Intent>) = {
        core.host.placement.reached(*revision).await;
        core.intents(*cluster)?
    };
    explain_load: Explain(cluster: ClusterId, shard: ShardId) -> Explain(explanation: Option<LoadExplanation>)
        = leader.explain_load(*cluster, *shard).await?;
    /// Computes a plan for approval.
    plan_load: Plan(cluster: ClusterId) -> Plan(plan: Option<NewPlan>, effect: LoadEffect)
        = leader.plan_load(*cluster).await?;
    /// Simulates events, whose labels name failure domains of the kind `spread`.
    simulate_load: Simulate(cluster: ClusterId, spread: Domain, events: Vec<WhatIf>) -> Simulate(effect: LoadEffect)
        = leader.simulate_load(*cluster, *spread, events.clone()).await?;
}
