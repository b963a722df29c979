//! Requests about brokers that a follower forwards to the Raft leader, and the responses. They are never stored.
//! `Core` in the crate `controller` answers them.
#![expect(missing_docs, reason = "the requests describe the responses")]

use placement_model::entity::{
    ClusterId, Domain, GroupId, LoadEffect, Millis, NodeId, Resources, ShardId,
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
use std::collections::{BTreeMap, BTreeSet};

/// A request that only the leader can handle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BrokerRequest {
    /// Renews leases.
    Heartbeats(Vec<Heartbeat>),
    /// See `Core::contacts`.
    Contacts(ClusterId),
    /// See `Core::record_log_ends`.
    ReportLogEnds(Session, Vec<LogEnd>),
    /// See `Core::log_ends`.
    LogEnds(ShardId),
    /// See `Core::expired_leases`.
    ExpiredLeases(ClusterId),
    /// Sent only once every member supports load reports.
    Load(LoadRequest),
    /// See `Core::record_shards`.
    ReportShards(Session, ShardReport),
    /// See `Core::readiness`; if `complete`, after `Core::reports_due_in`.
    Readiness { cluster: ClusterId, complete: bool },
    /// The same, with [`Readiness::runs`].
    ReadinessWithRuns { cluster: ClusterId, complete: bool },
    /// See `Core::record_extents`.
    ReportExtents(Session, Extents),
    /// See `Core::extents`.
    Extents(BTreeSet<GroupId>),
    /// Replaces `ReportExtents`.
    ReportOffsets(Session, Offsets),
    /// See `Core::offsets`.
    Offsets(ShardId),
    /// The heartbeats of consumers; see `Core::record_polls`.
    Polls(Vec<Heartbeat>, Vec<(NodeId, Millis)>),
    /// See `Core::extents_of`.
    ExtentsOf(Vec<ShardId>),
    /// See `Core::offsets_at`.
    OffsetsAt(TimeQuery, Millis),
    /// See `Core::consumer_activity`.
    ConsumerActivity(Vec<GroupId>),
    /// See `Core::scaling_status`.
    ScalingStatus(ShardId),
    /// See `Core::newer_bytes`.
    NewerBytes(ClusterId, ShardId),
    /// See `Core::awaited`.
    Awaited(Session),
    /// See `Core::lost_shards`.
    LostShards(ClusterId),
    /// See `Core::record_crash_sign`.
    Crash(CrashSign),
    /// See `Core::lag_statuses`.
    LagStatuses(Vec<GroupId>),
    /// Asks for the registrations that obey the limits on copies.
    CopyLimiters,
    /// Asks for the load of some shards on their leaders.
    LeaderLoads(ClusterId, Vec<ShardId>),
    /// See `Core::setbacks`.
    Setbacks(Vec<GroupId>),
    /// See `Core::stuck_shards`.
    StuckShards(GroupId),
    /// Asks for the sizes of some groups of a cluster.
    GroupSizes(ClusterId, Vec<GroupId>),
    /// Finds a leader before the next request is sent.
    TakesUpdates,
    /// Proposes a partial update, with the bytes that sign its command.
    Update(Box<PartialUpdate>, Vec<u8>),
}

/// The response to the [`BrokerRequest`] in the same position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BrokerResponse {
    Heartbeats(Vec<Option<HeartbeatAck>>),
    Contacts(Vec<LastHeartbeat>),
    Reported,
    LogEnds(Vec<LogReport>),
    ExpiredLeases(Vec<ExpiredLease>),
    Load(Result<LoadResponse, Rejection>),
    ShardsReported(Result<bool, Rejection>),
    Readiness(Readiness),
    Extents(Extents),
    Offsets(Offsets),
    Lookups(Lookups),
    OffsetsAt(BTreeMap<u32, u64>),
    ConsumerActivity(ConsumerActivity),
    ScalingStatus(Option<String>),
    NewerBytes(u64),
    Awaited(String),
    LagStatuses(LagStatuses),
    Setbacks(Setbacks),
    StuckShards(Vec<u32>),
    /// For each group, the bytes of the shards whose size is known, and the number of those shards.
    GroupSizes(BTreeMap<GroupId, (u64, u32)>),
    CopyLimiters(Vec<Session>),
    LeaderLoads(BTreeMap<ShardId, Resources>),
    TakesUpdates,
    /// See [`crate::machine::encode_reply`].
    Updated(Vec<u8>),
}

/// A request about load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadRequest {
    /// Records a broker's report.
    Report(Session, Report),
    /// Summarizes a cluster, with at most this many shards.
    Summary(ClusterId, usize),
    /// Explains a shard.
    Explain(ClusterId, ShardId),
    /// Computes a plan for approval.
    Plan(ClusterId),
    /// Simulates events, whose labels name this kind of failure domain.
    Simulate(ClusterId, Domain, Vec<WhatIf>),
    /// See `Core::within_watermarks`.
    WithinWatermarks(NewPlan),
    /// See `Core::intents`; as of this revision or a later one.
    Intents(ClusterId, u64),
}

/// The response to the [`LoadRequest`] of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadResponse {
    /// Whether the report was recorded; a partial one may need a full one first.
    Report(bool),
    /// `None` before the first sample.
    Summary(Option<Summary>),
    Explain(Option<LoadExplanation>),
    Plan(Option<NewPlan>, LoadEffect),
    Simulate(LoadEffect),
    WithinWatermarks(Option<NewPlan>),
    Intents(Vec<Intent>),
}
