//! Raft metrics.

use consensus::{Counters, Role, Status, SyncHistogramSnapshot};
use frontend::metrics::count;
use frontend::metrics::text::{Observed, Page};

/// Writes the metrics of leadership, proposals and log indexes.
pub fn group(page: &mut Page, status: &Status, counters: &Counters) {
    leadership(page, status, counters);
    commands(page, status, counters);
    log_indexes(page, status);
}

fn leadership(page: &mut Page, status: &Status, counters: &Counters) {
    let leads = u8::from(status.role == Role::Leader);
    let learner = u8::from(status.learners.contains(&status.node_id));
    let name = "etcd_server_has_leader";
    let help = "Whether a leader is known.";
    page.gauge(name, help, u8::from(status.leader.is_some()));
    let name = "etcd_server_is_leader";
    let help = "Whether this member is the leader.";
    page.gauge(name, help, leads);
    let name = "etcd_server_is_learner";
    let help = "Whether this member is a learner.";
    page.gauge(name, help, learner);
    let name = "etcd_server_leader_changes_seen_total";
    let help = "Leader changes seen by this member.";
    page.counter(name, help, count(&counters.leader_changes));
    page.gauge("placement_raft_term", "Current term.", status.term);
    let name = "placement_log_first_index";
    let help = "Index of the first retained log entry.";
    page.gauge(name, help, status.first_index);
    let name = "etcd_server_read_indexes_failed_total";
    let help = "Linearizable reads that failed.";
    page.counter(name, help, count(&counters.reads_failed));
}

fn commands(page: &mut Page, status: &Status, counters: &Counters) {
    let name = "etcd_server_proposals_committed_total";
    let help = "Index of the last committed log entry.";
    page.gauge(name, help, status.committed_index);
    let name = "etcd_server_proposals_applied_total";
    let help = "Index of the last applied log entry.";
    page.gauge(name, help, status.applied_index);
    let name = "etcd_server_proposals_pending";
    let help = "Proposals admitted and not yet completed.";
    page.gauge(name, help, status.proposals_pending);
    let name = "etcd_server_proposals_failed_total";
    let help = "Proposals that failed after admission.";
    page.counter(name, help, count(&counters.proposals_failed));
    let name = "etcd_server_slow_apply_total";
    let help = "Batches whose application took longer than 100 ms.";
    page.counter(name, help, count(&counters.slow_applies));
    let name = "placement_commands_committed_total";
    let help = "Commands in log entries committed since start.";
    page.counter(name, help, count(&counters.proposals_committed));
    let name = "placement_commands_applied_total";
    let help = "Commands applied since start, replay included.";
    page.counter(name, help, count(&counters.proposals_applied));
}

fn log_indexes(page: &mut Page, status: &Status) {
    let name = "placement_log_last_index";
    let help = "Index of the last log entry written.";
    page.gauge(name, help, status.last_index);
    let name = "placement_log_persisted_index";
    let help = "Index of the last log entry that is durable on this member.";
    page.gauge(name, help, status.persisted_index);
    let name = "placement_state_flushed_index";
    let help = "Index up to which the state is flushed; a restart replays the log from there.";
    page.gauge(name, help, status.flushed_index);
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
