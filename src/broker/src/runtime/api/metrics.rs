//! The broker's metrics, in Prometheus's format. `docs/guides/monitoring.md` lists them.

use std::time::Duration;

use network::prometheus::{Kind, Page};

use super::Broker;
use crate::core::Lease;
use crate::core::Snapshot;
use crate::runtime::driver::meters::{Histogram, Meters, OUTCOMES};

/// A driver that does not respond within this time is blocked in its log.
const SNAPSHOT_TIME: Duration = Duration::from_secs(1);

fn prefixed(name: &str) -> String {
    format!("placement_broker_{name}")
}

fn histogram(page: &mut Page, name: &str, help: &str, histogram: &Histogram) {
    page.histogram_family(&prefixed(name), help);
    page.histogram(&prefixed(name), &[], &histogram.observed());
}

/// Writes a metric family with one label. The family is a counter if its name ends in `_total`, and otherwise a gauge.
fn family<L: ToString, V: std::fmt::Display>(
    page: &mut Page,
    [name, label]: [&str; 2],
    help: &str,
    samples: impl IntoIterator<Item = (L, V)>,
) {
    let name = prefixed(name);
    let kind = if name.ends_with("_total") {
        Kind::Counter
    } else {
        Kind::Gauge
    };
    page.family(kind, &name, help);
    for (text, value) in samples {
        page.sample(&name, &[(label, &text.to_string())], value);
    }
}

fn write_core(page: &mut Page, core: &Snapshot) {
    let totals = core.totals;
    let flows = [
        ("appended", totals.appended),
        ("replicated", totals.replicated),
        ("read", totals.read),
        ("scrubbed", totals.scrubbed),
    ];
    let records = flows.map(|(flow, volume)| (flow, volume.records));
    family(page, ["records_total", "flow"], "Records moved.", records);
    let bytes = flows.map(|(flow, volume)| (flow, volume.bytes));
    family(
        page,
        ["bytes_total", "flow"],
        "Bytes of records moved.",
        bytes,
    );
    let queues = [
        ("admission", core.waiting_bytes),
        ("sync", core.unsynced_bytes),
        ("commit", core.uncommitted_bytes),
    ];
    family(page, ["waiting_bytes", "stage"], "Bytes that wait.", queues);
    let states = [
        ("assigned", core.replicas),
        ("leading", core.leaders),
        ("failing", core.failing),
        ("damaged", core.corrupt),
    ];
    family(page, ["local_replicas", "state"], "Replicas here.", states);
    page.gauge(&prefixed("log_bytes"), "Size of the logs.", core.log_bytes);
    let help = "Times that a replica was found corrupt.";
    page.counter(&prefixed("damages_total"), help, totals.corruptions);

    let followers = || core.followers.iter();
    let records = followers().map(|(node, lag)| (node, lag.records));
    let help = "Records that a follower has yet to confirm.";
    family(page, ["follower_lag_records", "follower"], help, records);
    let seconds =
        followers().map(|(node, lag)| (node, Duration::from_millis(lag.longest_ms).as_secs_f64()));
    let help = "Longest wait for a follower in any shard.";
    family(page, ["follower_lag_seconds", "follower"], help, seconds);
    let slow = followers().map(|(node, lag)| (node, u8::from(lag.is_slow)));
    let help = "1 if a follower is much slower than the other replicas.";
    family(page, ["follower_slow", "follower"], help, slow);

    let machines = core.machines;
    let states = [
        ("running", machines.running),
        ("rebuilding", machines.rebuilding),
        ("failing", machines.failing),
    ];
    family(page, ["machines", "state"], "State machines here.", states);
    let help = "Committed records that the state machines have yet to apply.";
    page.gauge(&prefixed("machine_backlog_records"), help, machines.backlog);

    if let Some(backlog) = core.compaction {
        let help = "Passes of compaction that have ended.";
        page.counter(
            &prefixed("compaction_passes_total"),
            help,
            totals.compaction_passes,
        );
        let help = "Bytes that compaction has removed.";
        page.counter(
            &prefixed("compaction_removed_bytes_total"),
            help,
            totals.compacted_bytes,
        );
        let help = "Bytes of compacted groups that no pass has cleaned yet.";
        page.gauge(
            &prefixed("compaction_uncleaned_bytes"),
            help,
            backlog.uncleaned_bytes,
        );
        let help = "Replicas that cannot be compacted as their group asks.";
        page.gauge(
            &prefixed("compaction_failing_replicas"),
            help,
            backlog.failing,
        );
        let help = "Longest time for which a pass of compaction has been due.";
        let seconds = Duration::from_millis(backlog.longest_ms).as_secs_f64();
        page.gauge(&prefixed("compaction_wait_seconds"), help, seconds);
    }
    if let Some(silent) = core.silent_peers {
        let help = "Brokers that are silent to this one, and not fenced yet.";
        page.gauge(&prefixed("silent_peers"), help, silent);
        let help = "Silences of other brokers that were only pauses.";
        page.counter(&prefixed("false_silences_total"), help, core.false_silences);
    }
}

/// Writes the metrics of the state machines, the requests to other brokers, and the leaders' tasks.
fn write_builders_work(page: &mut Page, meters: &Meters) {
    for (name, call, meter) in [
        ("anywhere_request", "anywhere", &meters.relays),
        ("call", "call", &meters.calls),
    ] {
        let (total, seconds) = (format!("{name}s_total"), format!("{name}_seconds"));
        let outcomes = OUTCOMES.into_iter().zip(meter.outcomes);
        family(
            page,
            [&total, "outcome"],
            &format!("Requests of `{call}`."),
            outcomes,
        );
        let help = format!("Successful requests of `{call}`, except long polls.");
        histogram(page, &seconds, &help, &meter.times);
    }
    for (name, help, count) in [
        (
            "anywhere_retries_total",
            "Attempts of `anywhere` that were repeated.",
            meters.relay_retries,
        ),
        (
            "machine_commands_total",
            "Commands applied.",
            meters.applied_commands,
        ),
        (
            "machine_failures_total",
            "Calls of state machines that have failed or were stuck.",
            meters.machine_failures,
        ),
        (
            "machine_snapshots_total",
            "Snapshots written.",
            meters.written_snapshots,
        ),
        (
            "leader_task_failures_total",
            "Failures of the leaders' tasks.",
            meters.leader_task_failures,
        ),
    ] {
        page.counter(&prefixed(name), help, count);
    }
    let help = "Time that the state machines have spent on commands, restores and questions.";
    let seconds = meters.machine_time.as_secs_f64();
    page.counter(&prefixed("machine_busy_seconds_total"), help, seconds);
    let help = "Callers of `wait_until` that wait on this leader.";
    page.gauge(
        &prefixed("machine_waiting_callers"),
        help,
        meters.waiting_callers,
    );
    let help = "Leaders' tasks that run.";
    page.gauge(&prefixed("leader_tasks"), help, meters.leader_tasks);
}

impl Broker {
    /// The metrics in Prometheus's text format. Serve them as `text/plain`. While the log blocks, the metrics about
    /// replicas and records are absent.
    ///
    /// The call waits for the log for at most a second, and does not fail. Cancel-safe.
    pub async fn metrics(&self) -> String {
        let handle = &self.0;
        let snapshot = handle.control.request(|state| state.core.snapshot());
        let snapshot = handle
            .requests
            .within(SNAPSHOT_TIME, snapshot)
            .await
            .and_then(Result::ok);
        let page = &mut Page::default();
        let help = "1 if the thread of the log does not respond.";
        page.gauge(&prefixed("blocked"), help, u8::from(snapshot.is_none()));
        snapshot.inspect(|snapshot| write_core(page, snapshot));
        let has_lease = handle
            .session
            .upgrade()
            .is_some_and(|session| session.lease().holds());
        page.gauge(
            &prefixed("has_lease"),
            "1 if it holds its lease.",
            u8::from(has_lease),
        );
        let is_outage = handle.tenure.lease() == Lease::Outage;
        let help = "1 while it serves without the center.";
        page.gauge(
            &prefixed("serving_without_center"),
            help,
            u8::from(is_outage),
        );
        let seconds = handle.tenure.outages.lock().total().as_secs_f64();
        let help = "Time that it has served without the center.";
        page.counter(
            &prefixed("served_without_center_seconds_total"),
            help,
            seconds,
        );
        let calls = [
            ("append", handle.requests.appends.queued()),
            ("read", handle.requests.reads.queued()),
        ];
        family(page, ["queued_calls", "call"], "Calls that wait.", calls);

        let meters = handle.meters.lock().clone();
        let outcomes = OUTCOMES.into_iter().zip(meters.appends.outcomes);
        family(page, ["appends_total", "outcome"], "Appends.", outcomes);
        histogram(
            page,
            "append_seconds",
            "Acknowledged appends.",
            &meters.appends.times,
        );
        histogram(page, "sync_seconds", "Syncs of the log.", &meters.syncs);
        let help = "Connections closed for lack of file descriptors.";
        page.counter(
            &prefixed("refused_connections_total"),
            help,
            meters.refused_connections,
        );
        let help = "The version that the builder has declared for the program.";
        page.gauge(&prefixed("program_version"), help, handle.program.version);
        write_builders_work(page, &meters);
        std::mem::take(page).finish()
    }
}
