//! Raft metrics.

use crate::metrics::count;
use crate::metrics::text::{Kind, Observed, Page};
use consensus::{Counters, Role, Status, SyncHistogramSnapshot};

/// Writes the metrics of leadership, proposals and log indexes.
pub fn group(page: &mut Page, status: &Status, counters: &Counters) {
    leadership(page, status, counters);
    commands(page, status, counters);
    log_indexes(page, status);
}

fn leadership(page: &mut Page, status: &Status, counters: &Counters) {
    use Kind::{Counter, Gauge};
    let leads = u8::from(status.role == Role::Leader);
    let learner = u8::from(status.learners.contains(&status.node_id));
    page.value(
        Gauge,
        "etcd_server_has_leader",
        "Whether a leader is known.",
        u8::from(status.leader.is_some()),
    );
    page.value(
        Gauge,
        "etcd_server_is_leader",
        "Whether this member is the leader.",
        leads,
    );
    page.value(
        Gauge,
        "etcd_server_is_learner",
        "Whether this member is a learner.",
        learner,
    );
    page.value(
        Counter,
        "etcd_server_leader_changes_seen_total",
        "Leader changes seen by this member.",
        count(&counters.leader_changes),
    );
    page.value(Gauge, "placement_raft_term", "Current term.", status.term);
    page.value(
        Gauge,
        "placement_log_first_index",
        "Index of the first retained log entry.",
        status.first_index,
    );
    page.value(
        Counter,
        "etcd_server_read_indexes_failed_total",
        "Linearizable reads that failed.",
        count(&counters.reads_failed),
    );
}

fn commands(page: &mut Page, status: &Status, counters: &Counters) {
    use Kind::{Counter, Gauge};
    page.value(
        Gauge,
        "etcd_server_proposals_committed_total",
        "Index of the last committed log entry.",
        status.committed_index,
    );
    page.value(
        Gauge,
        "etcd_server_proposals_applied_total",
        "Index of the last applied log entry.",
        status.applied_index,
    );
    page.value(
        Gauge,
        "etcd_server_proposals_pending",
        "Proposals admitted and not yet completed.",
        status.proposals_pending,
    );
    page.value(
        Counter,
        "etcd_server_proposals_failed_total",
        "Proposals that failed after admission.",
        count(&counters.proposals_failed),
    );
    page.value(
        Counter,
        "etcd_server_slow_apply_total",
        "Batches whose application took longer than 100 ms.",
        count(&counters.slow_applies),
    );
    page.value(
        Counter,
        "placement_commands_committed_total",
        "Commands in log entries committed since start.",
        count(&counters.proposals_committed),
    );
    page.value(
        Counter,
        "placement_commands_applied_total",
        "Commands applied since start, replay included.",
        count(&counters.proposals_applied),
    );
}

fn log_indexes(page: &mut Page, status: &Status) {
    use Kind::Gauge;
    page.value(
        Gauge,
        "placement_log_last_index",
        "Index of the last log entry written.",
        status.last_index,
    );
    page.value(
        Gauge,
        "placement_log_persisted_index",
        "Index of the last log entry that is durable on this member.",
        status.persisted_index,
    );
    page.value(
        Gauge,
        "placement_state_flushed_index",
        "Index up to which the state is flushed; a restart replays the log from there.",
        status.flushed_index,
    );
}

/// Writes the latency histograms of log syncs and state writes.
pub fn syncs(page: &mut Page, counters: &Counters) {
    let name = "etcd_disk_wal_fsync_duration_seconds";
    page.histogram_family(name, "Time to sync the log.");
    page.histogram(name, &[], &observed(counters.sync_duration.read()));
    let name = "etcd_disk_backend_commit_duration_seconds";
    page.histogram_family(name, "Time to write an applied batch to the state store.");
    page.histogram(name, &[], &observed(counters.commit_duration.read()));
}

fn observed(read: SyncHistogramSnapshot) -> Observed {
    let finite = read
        .buckets
        .into_iter()
        .filter(|(bound, _)| bound.is_finite());
    Observed {
        cumulative: finite.collect(),
        sum: read.sum_seconds,
        count: read.count,
    }
}
