//! Requests about brokers that a follower forwards to the Raft leader, and the responses. They are never stored.
//! `controller/calls.rs` in the crate `placement-service` describes each request, and binds it to its response.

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
use std::collections::{BTreeMap, BTreeSet};

/// A request that only the leader can handle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BrokerRequest {
    Heartbeats(Vec<Heartbeat>),
    Contacts(ClusterId),
    ReportLogEnds(Session, Vec<LogEnd>),
    LogEnds(ShardId),
    ExpiredLeases(ClusterId),
    Load(LoadRequest),
    ReportShards(Session, ShardReport),
    Readiness(ReadinessQuery),
    ReadinessWithRuns(ReadinessQuery),
    ReportExtents(Session, Extents),
    Extents(BTreeSet<GroupId>),
    ReportOffsets(Session, Offsets),
    Offsets(ShardId),
    Polls(Vec<Heartbeat>, Vec<(BrokerId, Millis)>),
    ExtentsOf(Vec<ShardId>),
    OffsetsAt(TimeQuery, Millis),
    ConsumerActivity(Vec<GroupId>),
    ScalingStatus(ShardId),
    NewerBytes(ClusterId, ShardId),
    Awaited(Session),
    LostShards(ClusterId),
    Crash(CrashSign),
    LagStatuses(Vec<GroupId>),
    CopyLimiters,
    LeaderLoads(ClusterId, Vec<ShardId>),
    Setbacks(Vec<GroupId>),
    StuckShards(GroupId),
    GroupSizes(ClusterId, Vec<GroupId>),
    TakesUpdates,
    Update(Box<PartialUpdate>, Vec<u8>),
}

/// Asks what the brokers of a cluster report about their shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadinessQuery {
    pub cluster: ClusterId,
    /// Makes a new leader wait for the brokers' first reports.
    pub complete: bool,
}

/// The response to a [`BrokerRequest`].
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
    GroupSizes(BTreeMap<GroupId, (u64, u32)>),
    CopyLimiters(Vec<Session>),
    LeaderLoads(BTreeMap<ShardId, Resources>),
    TakesUpdates,
    Updated(Vec<u8>),
}

/// A request about load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadRequest {
    Report(Session, Report),
    Summary(ClusterId, usize),
    Explain(ClusterId, ShardId),
    Plan(ClusterId),
    Simulate(ClusterId, Domain, Vec<WhatIf>),
    WithinWatermarks(NewPlan),
    Intents(ClusterId, u64),
}

/// The response to a [`LoadRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadResponse {
    Report(bool),
    Summary(Option<Summary>),
    Explain(Option<LoadExplanation>),
    Plan(Option<NewPlan>, LoadEffect),
    Simulate(LoadEffect),
    WithinWatermarks(Option<NewPlan>),
    Intents(Vec<Intent>),
}
