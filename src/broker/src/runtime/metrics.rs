//! The broker's metrics, in Prometheus's format. `docs/guides/monitoring.md` lists them.

use std::time::Duration;

use network::prometheus::{Kind, Observed, Page};

use super::Broker;
use crate::Error;
use crate::core::Lease;
use crate::core::Snapshot;

/// A driver that does not respond within this time is blocked in its log.
const SNAPSHOT_TIME: Duration = Duration::from_secs(1);
const BOUNDS_SECONDS: [f64; 14] = [
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];
const OUTCOMES: [&str; 5] = [
    "acknowledged",
    "overloaded",
    "not_leader",
    "refused",
    "unknown",
];

/// The metrics that the runtime measures itself, outside the core.
#[derive(Clone, Default)]
pub(super) struct Meters {
    /// The number of appends with each of the [`OUTCOMES`].
    outcomes: [u64; OUTCOMES.len()],
    appends: Histogram,
    pub(super) syncs: Histogram,
    pub(super) refused_connections: u64,
}

#[derive(Clone, Default)]
pub(super) struct Histogram {
    cumulative: [u64; BOUNDS_SECONDS.len()],
    sum: f64,
    count: u64,
}

fn prefixed(name: &str) -> String {
    format!("placement_broker_{name}")
}

impl Histogram {
    pub(super) fn observe(&mut self, time: Duration) {
        let seconds = time.as_secs_f64();
        self.sum += seconds;
        self.count += 1;
        for (count, bound) in self.cumulative.iter_mut().zip(BOUNDS_SECONDS) {
            *count += u64::from(seconds <= bound);
        }
    }

    fn write(&self, page: &mut Page, name: &str, help: &str) {
        let observed = Observed {
            cumulative: BOUNDS_SECONDS.into_iter().zip(self.cumulative).collect(),
            sum: self.sum,
            count: self.count,
        };
        page.histogram_family(&prefixed(name), help);
        page.histogram(&prefixed(name), &[], &observed);
    }
}

impl Meters {
    pub(super) fn note_append<T>(&mut self, result: &Result<T, Error>, time: Duration) {
        let [acknowledged, overloaded, not_leader, refused, unknown] = &mut self.outcomes;
        *match result {
            Ok(_) => {
                self.appends.observe(time);
                acknowledged
            }
            Err(Error::NotLeader(_) | Error::Sealed) => not_leader,
            Err(Error::OutcomeUnknown(_)) => unknown,
            Err(error) if error.is_overloaded() => overloaded,
            Err(_) => refused,
        } += 1;
    }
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
        let outcomes = OUTCOMES.into_iter().zip(meters.outcomes);
        family(page, ["appends_total", "outcome"], "Appends.", outcomes);
        meters
            .appends
            .write(page, "append_seconds", "Acknowledged appends.");
        meters
            .syncs
            .write(page, "sync_seconds", "Syncs of the log.");
        let help = "Connections closed for lack of file descriptors.";
        page.counter(
            &prefixed("refused_connections_total"),
            help,
            meters.refused_connections,
        );
        std::mem::take(page).finish()
    }
}
