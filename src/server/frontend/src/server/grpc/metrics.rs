//! Metrics of the gRPC services, as plain atomics: recording costs a few uncontended additions, and reading blocks no
//! request. The metrics page formats them.

use super::rpc::Rpc;

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tonic::Code;

/// gRPC codes are numbered from 0 (OK) to 16 (UNAUTHENTICATED).
const CODE_COUNT: usize = 17;

/// Upper bounds of the latency buckets, in microseconds. Slower calls appear only in the total count.
pub const LATENCY_BOUNDS_MICROS: [u64; 14] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 5_000_000,
];

/// Metrics of one RPC.
#[derive(Debug, Default)]
pub struct RpcMetrics {
    handled: [AtomicU64; CODE_COUNT],
    buckets: [AtomicU64; LATENCY_BOUNDS_MICROS.len()],
    micros_total: AtomicU64,
    started: AtomicU64,
}

impl RpcMetrics {
    /// Calls completed with `code`.
    pub fn handled(&self, code: Code) -> u64 {
        self.handled[code as usize].load(Relaxed)
    }

    /// Calls completed with any code.
    pub fn handled_total(&self) -> u64 {
        self.handled.iter().map(|count| count.load(Relaxed)).sum()
    }

    /// Calls started.
    pub fn started(&self) -> u64 {
        self.started.load(Relaxed)
    }

    /// Calls started but not completed.
    pub fn in_flight(&self) -> u64 {
        // Read completions first, so that a call between the two reads cannot make the result negative.
        let handled = self.handled_total();
        self.started().saturating_sub(handled)
    }

    /// Calls per bucket of [`LATENCY_BOUNDS_MICROS`]; not cumulative.
    pub fn latency(&self) -> [u64; LATENCY_BOUNDS_MICROS.len()] {
        std::array::from_fn(|bucket| self.buckets[bucket].load(Relaxed))
    }

    /// Total duration of completed calls.
    pub fn micros_total(&self) -> u64 {
        self.micros_total.load(Relaxed)
    }

    pub(super) fn begin(&self) {
        self.started.fetch_add(1, Relaxed);
    }

    pub(super) fn end(&self, code: Code, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.micros_total.fetch_add(micros, Relaxed);
        let bucket = LATENCY_BOUNDS_MICROS.partition_point(|bound| *bound < micros);
        if let Some(bucket) = self.buckets.get(bucket) {
            bucket.fetch_add(1, Relaxed);
        }
        self.handled[code as usize].fetch_add(1, Relaxed);
    }
}

/// Metrics of all RPCs, in the order of [`Rpc::ALL`].
#[derive(Debug)]
struct Rpcs([RpcMetrics; Rpc::ALL.len()]);

impl Default for Rpcs {
    fn default() -> Self {
        Rpcs(std::array::from_fn(|_| RpcMetrics::default()))
    }
}

/// Metrics of all gRPC services of this member.
#[derive(Debug, Default)]
pub struct Metrics {
    rpcs: Rpcs,
    /// Operations of Pipeline streams answered with a result.
    pub pipeline_operations: AtomicU64,
    /// Operations of Pipeline streams answered with an error.
    pub pipeline_errors: AtomicU64,
    /// Connections open now.
    pub connections: AtomicU64,
    /// Connections accepted since start.
    pub connections_accepted: AtomicU64,
    /// Connections closed because they did not speak HTTP/2 in time.
    pub handshakes_timed_out: AtomicU64,
    /// Connections closed at once because their address had too many.
    pub connections_refused: AtomicU64,
    /// Handlers that panicked.
    pub panics: AtomicU64,
    /// Bytes read from client connections.
    pub received_bytes: AtomicU64,
    /// Bytes written to them.
    pub sent_bytes: AtomicU64,
    /// Probes of the other members, by member.
    round_trips: Mutex<BTreeMap<u64, Arc<RpcMetrics>>>,
    /// Requests that the JSON gateway itself rejected, by HTTP status. Locked only to increment or copy.
    refused_by_gateway: Mutex<BTreeMap<u16, u64>>,
}

impl Metrics {
    /// Metrics of one RPC.
    pub fn rpc(&self, rpc: Rpc) -> &RpcMetrics {
        &self.rpcs.0[rpc as usize]
    }

    /// Records the round trip of a probe to another member.
    pub fn observe_round_trip(&self, member: u64, took: Duration) {
        let mut round_trips = self.round_trips.lock();
        round_trips.entry(member).or_default().end(Code::Ok, took);
    }

    /// Round-trip times to a member, if any probe succeeded.
    pub fn round_trips(&self, member: u64) -> Option<Arc<RpcMetrics>> {
        self.round_trips.lock().get(&member).cloned()
    }

    /// Counts a request that the JSON gateway refused itself.
    pub(crate) fn count_gateway_rejection(&self, status: u16) {
        *self.refused_by_gateway.lock().entry(status).or_insert(0) += 1;
    }

    /// Requests that the JSON gateway itself rejected, by HTTP status.
    pub fn refused_by_gateway(&self) -> BTreeMap<u16, u64> {
        self.refused_by_gateway.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn call_is_counted_in_one_bucket_and_one_code() {
        let metrics = Metrics::default();
        let put = metrics.rpc(Rpc::Put);
        put.begin();
        put.begin();
        put.begin();
        put.end(Code::Ok, Duration::from_micros(250));
        put.end(Code::Unauthenticated, Duration::from_secs(60));
        assert_eq!(
            (
                put.handled(Code::Ok),
                put.handled(Code::Unauthenticated),
                put.handled_total()
            ),
            (1, 1, 2)
        );
        assert_eq!((put.started(), put.in_flight()), (3, 1));
        assert_eq!(put.latency()[..3], [0, 1, 0]);
        assert_eq!(
            put.latency().iter().sum::<u64>(),
            1,
            "a minute is beyond the last bound"
        );
        assert_eq!(put.micros_total(), 60_000_250);
        assert_eq!(metrics.rpc(Rpc::Range).started(), 0);
    }
}
