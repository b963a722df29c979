//! The layout of every type. Released positions, indexes and tags are frozen, and so are the types of their values.
//!
//! A new field goes after `since FORMAT` with the next tag, and its default must mean what its absence meant. A new
//! variant is `INDEX @ FORMAT`, with an index above all others: the gaps belong to `released`.

use super::macros::{enums, structs};
use crate::placement::messages::*;
use placement_model::entity::*;
use placement_model::unlogged::consumers::{ConsumerActivity, LagStatus, Setback};
use placement_model::unlogged::crashes::{CrashReport, CrashSign, CrashedPeer};
use placement_model::unlogged::edit::{BrokerEdit, LimitsChange, PartialUpdate};
use placement_model::unlogged::health::{
    CopyProgress, Readiness, Runs, ShardReport, ShardState, ShardStatus, Unready,
};
use placement_model::unlogged::intents::{CopyStatus, Intent, IntentKind, IntentState};
use placement_model::unlogged::liveness::{
    ExpiredLease, Heartbeat, HeartbeatAck, LastHeartbeat, Load,
};
use placement_model::unlogged::load::{BrokerUsage, Freshness, HotShard, LoadExplanation, Summary};
use placement_model::unlogged::offsets::{Extent, LogEnd, Offsets, TimeQuery};
use placement_model::unlogged::what_if::WhatIf;
use placement_model::*;

// Entities and records.
structs! {
    BrokerKey { cluster, node };
    ShardId { group, number };
    Cluster { id, name, kind, limits, layout } since 3 { 1: enforces_caps } since 4 { 2: plans_valid_from };
    Limits { node_in, node_out, rack_in, cluster, replace_after, operator_timeout };
    ConfigScope { cluster, node };
    Config { version, values };
    Broker {
        id, alias, incarnation, epoch, addresses, labels, weight, caps, liveness, since, cordoned, draining, stopping,
        unclean, maintenance; run
    } since 3 { 1: suspicion, 2: is_asynchronous, 3: is_ephemeral }
    since 4 { 4: listeners, 5: peer_key, 6: compares_logs, 7: consumes, 8: seals_shards };
    Suspicion { symptom, since, probation };
    Run { process_id, started, hidden; labels };
    Labels { rack, zone, host, others };
    Caps { replicas, leaders };
    ClusterIdentity { uuid, restored_at };
    BrokerIdentity { directory, durable, served_epoch, user };
    IdentityClaim { directory, cluster_uuid, last_epoch, has_replicas, durable, adopt, user };
    Group { id, cluster, name, policy } since 3 { 1: options } since 4 { 2: settings, 3: lost_numbers }
        since 5 { 4: consumption };
    Consumption { poll_limit, expiry, used, missed } since 6 { 1: stored };
    Policy { replicas, min_isr, spread, strictness, unclean, priority };
    GroupOptions { mode, rules } since 4 { 1: is_elastic };
    Rules { require, forbid, leader_zones };
    Shard { slots, leader, leader_epoch, shard_epoch, preferred, recovering; handover } since 4 { 1: lineage };
    Lineage { range, parents, split_from, created, reason, phase, end, obstacle };
    KeyRange { first, last };
    Reshard { parents, children, reason };
    Handover { from, revision } since 3 { 1: compares_logs };
    ReplicaAddress { epoch, sequence, address };
    Slot { node, role, sync };
    Operator { id, shard, kind, plan, from, to, steps, created, deadline, progress };
    Plan { id, cluster, base, moves, lower_bound, created, state; started };
    StartedMove { plan_move, leader };
    Resources { disk, bytes_in, bytes_out, requests } since 3 { 1: cpu, 2: memory };
    ShardLoad { leader, follower };
    ClusterLoad { settings, by_load } since 3 { 1: has_memory };
    LoadSettings {
        enabled, low_watermark_percent, high_watermark_percent, tolerance_percent, idle_percent, cooldown_ms,
        report_interval_ms, node_in_bytes, cluster_bytes
    };
    LoadSettingsChange {
        enabled, low_watermark_percent, high_watermark_percent, tolerance_percent, idle_percent, cooldown_ms,
        report_interval_ms, node_in_bytes, cluster_bytes
    };
    DiskPressure { watermark, since };
    LoadEffect { before_permille, after_permille, lower_bound_permille, bytes_moved, nodes, shards, too_hot };
    BrokerEffect { node, capacity, before, after };
    Counters { revision, time, clusters, groups, operators, plans } since 3 { 1: last_worker };
}

enums! {
    Balance { 0 Automatic, 1 Manual }
    Liveness { 0 Registered, 1 Serving, 2 Fenced, 3 Removed }
    BrokerLifecycle { 0 Registered, 1 Serving, 2 Draining, 3 Fenced, 4 Removed }
    Symptom { 0 Slow, 1 Failing, 2 Flapping, 3 Isolated, 4 Lagging, 5 Unreachable }
    Domain { 0 Host, 1 Rack, 2 Zone }
    Strictness { 0 Strict, 1 Preferred }
    Unclean { 0 Never, 1 Ask, 2 Allow }
    Phase { 0 Open, 1 Sealing(since, change), 2 Sealed(since) }
    GroupMode { 0 Replicated, 1 Assignment }
    Role { 0 Member, 1 Learner, 2 Adding, 3 Removing }
    InSync { 0 No, 1 Yes, 2 Eligible, 3 Formerly, 4 Unverified }
    Kind { 0 Repair, 1 Spread, 2 Drain, 3 Balance, 4 Manual, 5 Rule, 6 Disk, 7 @ 3 Memory }
    Step { 0 CatchUp, 1 TransferLeader, 2 RemoveReplica }
    Progress { 0 Running, 1 Done, 2 Cancelled(text), 3 Expired, 4 Obsolete(text) }
    Move { 0 Replica { shard, from, to }, 1 Leader { shard, to } }
    PlanState { 0 Proposed, 1 Approved, 2 Done, 3 Cancelled, 4 Automatic }
    Resource { 0 Disk, 1 BytesIn, 2 BytesOut, 3 Requests, 4 @ 3 Cpu, 5 @ 3 Memory }
    Watermark { 0 None, 1 Low, 2 High }
    Record {
        0 Counters(counters),
        1 Cluster(cluster),
        2 Config(scope, config),
        3 Broker(cluster, broker),
        4 Group(group),
        5 Shard(id, shard),
        6 Operator(operator),
        7 Plan(plan),
        8 Balance(cluster, balance),
        9 ClusterIdentity(cluster, identity),
        10 BrokerIdentity(broker, identity),
        11 DeletedGroup(cluster, group),
        13 ClusterLoad(cluster, load),
        14 DiskPressure(broker, pressure),
        15 PlanLoad(plan, effect),
        16 Address(id, broker, address),
        17 @ 4 Offset(id, offset),
    }
}

// Commands and their replies.
structs! {
    NewConsumer { topic, name, incarnation, alias } since 5 { 1: offsets };
    ConsumptionChange { poll_limit_ms, expiry_ms };
    OffsetCommit { shard, incarnation, epoch, offset };
    OffsetBatch { name, offsets, expiry_ms };
    SealReport { leader, shard, leader_epoch, shard_epoch, end };
    NewAddress { shard, leader_epoch, address };
    LeaderChoice { shard, expected, to, ends_handover };
    LoadPlan { plan, effect, is_automatic };
    ConfigChange { scope, expected, values };
    Description { node, weight, labels, caps };
    NewGroup { cluster, name, policy, shards, assignment } since 3 { 1: options, 2: origin }
        since 4 { 3: settings, 4: completes_later };
    GroupChange { group, policy, shards } since 3 { 1: expected, 2: expected_shards, 3: rules, 4: assignment }
        since 4 { 5: settings, 6: expected_settings, 7: completes_later };
    ReplicaReport { leader, shard, leader_epoch, replica, replica_epoch };
    MoveRequest { shard, expected, kind, from, to, plan };
    NewPlan { cluster, base, moves, lower_bound };
    Cursor { priority, shard };
    ReadinessQuery { cluster, complete };
    Session { node, epoch };
    Registration {
        node, incarnation, alias, addresses, labels, weight, caps, clean_shutdown_of; run
    } since 3 { 1: identity, 2: is_ephemeral } since 4 { 3: listeners, 4: peer_key, 5: compares_logs, 6: seals_shards };
    IsrReport { leader, shard, leader_epoch, shard_epoch, isr };
    Recovery { shard, expected, reports, waited, approved };
    LogReport { node, node_epoch, last_epoch, end };
}

enums! {
    Command {
        0 CreateCluster { name, kind },
        1 SetLimits { cluster, limits },
        2 SetConfig(change),
        3 RegisterBroker(registration),
        4 ServeBroker(session),
        5 FenceBroker(session),
        6 RequestShutdown(session),
        7 Unregister { node, force },
        8 Forget(session),
        9 Cordon { node, on },
        10 Drain { node, on },
        11 Maintenance { node, until },
        12 ExpireMaintenance { node },
        13 DescribeBroker(description),
        14 CreateGroup(group),
        15 UpdateGroup(change),
        16 DeleteGroup { group },
        17 ElectBatch { node, after },
        18 ShrinkBatch { node, after },
        19 Elect { shards },
        20 ReportIsr(report),
        21 ReportReplica(report),
        22 TransferLeader { shard, to, expected },
        23 ApproveUnclean(recovery),
        24 Recovered { leader, shard, leader_epoch },
        25 StartMove(request),
        26 StepOperator { operator, expected },
        27 CancelOperator { operator, reason },
        28 ExpireOperator { operator },
        29 StorePlan(plan),
        30 ApprovePlan { plan },
        31 AdvancePlan { plan },
        32 CancelPlan { plan },
        33 SetBalance { cluster, balance },
        34 Rebalance(plan),
        36 FinishHandovers { from, revision } since 3 { 1: only },
        37 IdentifyCluster { cluster, uuid },
        39 DeleteCluster { cluster, force },
        40 MarkRestored,
        41 ClaimReplicas { session, shards },
        45 SetLoadSettings(cluster, change),
        46 StartLoadBalancing(cluster),
        47 SetWatermark(broker, watermark),
        48 StoreLoadPlan(plan),
        50 PublishAddresses { session, sequence, addresses },
        51 @ 3 NoteMemory(cluster),
        52 @ 3 SetSuspicion(broker, verdict),
        53 @ 3 MarkAsynchronous(session),
        54 @ 3 ChooseLeaders(choices),
        55 @ 3 EnforceCaps(cluster),
        56 @ 3 Preempt(shard, expected),
        57 @ 4 KeepPlans(cluster),
        58 @ 4 ReplaceIsr(report),
        59 @ 4 JoinConsumers(consumer),
        60 @ 4 CommitOffset(commit),
        61 @ 4 ResetOffsets(group, offsets),
        62 @ 4 Reshard(group, change, broker),
        63 @ 4 Seal(report),
        64 @ 4 Reopen(shard, since),
        65 @ 4 DeleteShard(shard, broker),
        66 @ 4 NoteObstacle(shard, obstacle),
        67 @ 5 SeekOffset(commit),
        68 @ 5 SetConsumption(group, change),
        69 @ 6 StoreOffsets(batch),
        70 @ 6 DeleteStored(group, idle_since),
    }
    Reply {
        0 Refused(rejection), 1 Done, 2 Cluster(cluster), 3 Registered { epoch, liveness },
        4 Shutdown { leaders, in_sync }, 5 Group(group), 6 Batch { changed, unavailable, next },
        7 Shard { leader_epoch, shard_epoch }, 8 Operator(operator), 9 Plan(plan),
    }
    Rejection {
        0 Invalid(text), 1 NameTaken(text), 2 Unknown(missing), 3 AlreadyAlive(broker),
        4 StaleBrokerEpoch { node, current }, 5 NotServing { node, liveness }, 6 ElectionsPending { node, shards },
        7 EpochAhead { claimed, current }, 8 StaleLeaderEpoch { current }, 9 StaleShardEpoch { current },
        10 StaleConfig { claimed, current }, 11 NotLeader(broker), 12 Broker { node, constraint },
        13 TooFewBrokers { wanted, eligible }, 14 TooFewDomains { wanted, possible, domains, domain },
        15 CapsReached(number), 16 Limit(text), 17 Busy(operator), 18 Ended, 19 Waiting(text),
        20 MaintenanceTaken(broker), 21 NotEmpty { node, replicas }, 22 TooFewInSync { left, needed }, 23 NotLost,
        24 UncleanForbidden(unclean), 25 ReportMissing(broker), 26 StalePlan { base, layout }, 27 StalePolicy,
        28 Automatic, 29 Hidden(broker), 30 IdentityMismatch(text), 31 ClusterNotEmpty(text),
    }
    Missing { 0 Cluster(cluster), 1 Broker(broker), 2 Group(group), 3 Shard(id), 4 Operator(operator), 5 Plan(plan) }
    Constraint {
        0 Unknown, 1 NotServing, 2 StaleEpoch, 3 Stopping, 4 Draining, 5 Cordoned, 6 Maintenance, 7 HasReplica,
        8 NoReplica, 9 NotInSync, 10 Leads, 11 LeadsAlready, 12 ReplicaCap, 13 LeaderCap, 14 Domain, 15 Recovering,
        16 Hidden, 17 Labels, 18 LeaderZone, 19 DiskFull, 20 @ 3 Suspect, 21 @ 3 Ephemeral,
        22 @ 4 CannotSeal,
    }
    Origin { 0 Empty, 1 Adopted(broker), 2 Recovered(group) }
}

// Requests to the Raft leader and its responses.
structs! {
    Heartbeat { session, applied_revision, config_version, load };
    Load { cpu_percent, disk_used_bytes, disk_total_bytes, bytes_in_per_second, bytes_out_per_second };
    HeartbeatAck { lease_ms, state, leaders, config_version };
    LastHeartbeat { silent_ms, heartbeat };
    ExpiredLease { session, frozen };
    CrashReport { reporter, revision, crashed };
    CrashedPeer { node, epoch, always_confirms };
    Extent { start, end, overrun };
    Offsets { extents, lags, found };
    ConsumerActivity { polls, lags };
    LagStatus { setback, expired_records };
    TimeQuery { group, only, time };
    LogEnd { shard, leader_epoch, last_epoch, end };
    ShardStatus { leader_epoch, state, detail, needs_administrator, stopping_ms } since 4 { 1: restarts };
    ShardReport { sequence, revision, shards } since 4 { 1: copies };
    CopyProgress { copied_bytes, total_bytes, write_rate };
    Readiness { reporting, unready, taken_from } since 4 { 1: runs };
    Runs { restarts, unstable, blamed, failed_restart, already_failing };
    Unready { shard, node, leads, state, detail };
    Summary { waiting, peak_permille, lower_bound_permille, nodes, hottest, too_hot };
    BrokerUsage { node, reports, watermark, capacity, used };
    HotShard { shard, leader, load, resource, permille, too_hot };
    LoadExplanation { load, too_hot, cooling, nodes };
    Intent { kind, id, node, title, state, remaining, unit, reason, remedy } since 4 { 1: copy };
    CopyStatus { copied_bytes, remaining_bytes, bytes_per_second, seconds_left, not_enforced_by };
    BrokerEdit { weight, labels, caps, set_labels, replica_cap, leader_cap };
    LimitsChange { node_in, node_out, rack_in, cluster, replace_after, operator_timeout };
}

enums! {
    ShardState { 0 Ready, 1 Starting, 2 Failing }
    Setback { 0 Stuck, 1 Skipped, 2 Growing }
    Freshness { 0 Fresh, 1 WarmingUp, 2 Stale, 3 Missing }
    IntentKind {
        0 Drain, 1 Maintenance, 2 Repair, 3 ReplicaCount, 4 Rebalance, 5 Move, 6 RollingRestart, 7 Rules, 8 Disk,
        9 @ 3 Memory,
    }
    IntentState { 0 Progressing, 1 Blocked, 2 Done, 3 Cancelled }
    WhatIf { 0 LoseNode(broker), 1 LoseDomain(text), 2 AddNode { label, weight } }
    PartialUpdate { 0 Broker(broker, edit), 1 Limits(cluster, change) }
    CrashSign { 0 Disconnected(sessions), 1 Restarted(session), 2 Reported(report), 3 Silent(report) }
    BrokerRequest {
        0 Heartbeats(heartbeats), 1 Contacts(cluster), 2 ReportLogEnds(session, logs), 3 LogEnds(id),
        4 ExpiredLeases(cluster), 5 Load(request), 6 ReportShards(session, report), 7 Readiness(query),
        8 @ 3 TakesUpdates, 9 @ 3 Update(update, signature), 10 @ 4 ReadinessWithRuns(query),
        11 @ 4 ReportExtents(session, extents), 12 @ 4 Extents(groups),
        13 @ 4 ScalingStatus(id), 14 @ 4 NewerBytes(cluster, id),
        15 @ 5 ReportOffsets(session, offsets), 16 @ 5 Offsets(id), 17 @ 5 Polls(heartbeats, polls),
        18 @ 5 ExtentsOf(shards), 19 @ 5 OffsetsAt(query, waited), 20 @ 5 ConsumerActivity(groups),
        21 @ 5 Awaited(session), 22 @ 5 LostShards(cluster), 23 @ 5 Crash(sign),
        24 @ 5 LagStatuses(groups), 25 @ 5 CopyLimiters, 26 @ 5 LeaderLoads(cluster, shards), 27 @ 5 Setbacks(groups),
        28 @ 5 StuckShards(group), 29 @ 5 GroupSizes(cluster, groups),
    }
    BrokerResponse {
        0 Heartbeats(acks), 1 Contacts(heartbeats), 2 Reported, 3 LogEnds(reports), 4 ExpiredLeases(leases),
        5 Load(response), 6 ShardsReported(is_recorded), 7 Readiness(readiness),
        8 @ 3 TakesUpdates, 9 @ 3 Updated(reply), 10 @ 4 Extents(extents),
        11 @ 4 ScalingStatus(text), 12 @ 4 NewerBytes(bytes), 13 @ 5 Offsets(offsets), 14 @ 5 Lookups(lookups),
        15 @ 5 OffsetsAt(offsets), 16 @ 5 ConsumerActivity(activity), 17 @ 5 Awaited(text),
        18 @ 5 LagStatuses(statuses), 19 @ 5 CopyLimiters(sessions), 20 @ 5 LeaderLoads(loads), 21 @ 5 Setbacks(setbacks),
        22 @ 5 StuckShards(numbers), 23 @ 5 GroupSizes(sizes),
    }
    LoadRequest {
        0 Report(session, report), 1 Summary(cluster, limit), 2 Explain(cluster, id), 3 Plan(cluster),
        4 Simulate(cluster, domain, events), 5 WithinWatermarks(plan), 6 Intents(cluster, revision),
    }
    LoadResponse {
        0 Report(is_recorded), 1 Summary(summary), 2 Explain(explanation), 3 Plan(plan, effect), 4 Simulate(effect),
        5 WithinWatermarks(plan), 6 Intents(intents),
    }
}

/// Members exchange a detail as the text that the broker has reported.
impl super::Encodable for conventions::detail::Detail {
    fn write(&self, output: &mut super::Writer) {
        self.to_string().write(output);
    }

    fn read(input: &mut super::Reader<'_>) -> super::Decoded<Self> {
        Ok(Self::parse(&String::read(input)?))
    }
}

/// Like `Leader { node, epoch }` in `structs!`, which cannot borrow the fields of a packed struct.
impl super::Encodable for Leader {
    fn write(&self, output: &mut super::Writer) {
        let Leader { node, epoch } = *self;
        node.write(output);
        epoch.write(output);
        output.end();
    }

    fn read(input: &mut super::Reader<'_>) -> super::Decoded<Self> {
        let node = super::Encodable::read(input)?;
        let epoch = super::Encodable::read(input)?;
        input.end("Leader")?;
        Ok(Leader { node, epoch })
    }
}
