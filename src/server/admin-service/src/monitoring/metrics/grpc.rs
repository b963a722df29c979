//! Metrics of the gRPC services and their listener.

use frontend::metrics::count;
use frontend::metrics::text::{Kind, Observed, Page};
use frontend::server::grpc::metrics::{LATENCY_BOUNDS_MICROS, Metrics, RpcMetrics};
use frontend::server::grpc::rpc::{self, Rpc};
use tonic::Code;

const MICROS_PER_SECOND: f64 = 1e6;

/// gRPC codes under the names that Go servers give them in metrics.
const CODES: &[(Code, &str)] = &[
    (Code::Ok, "OK"),
    (Code::Cancelled, "Canceled"),
    (Code::Unknown, "Unknown"),
    (Code::InvalidArgument, "InvalidArgument"),
    (Code::DeadlineExceeded, "DeadlineExceeded"),
    (Code::NotFound, "NotFound"),
    (Code::AlreadyExists, "AlreadyExists"),
    (Code::PermissionDenied, "PermissionDenied"),
    (Code::ResourceExhausted, "ResourceExhausted"),
    (Code::FailedPrecondition, "FailedPrecondition"),
    (Code::Aborted, "Aborted"),
    (Code::OutOfRange, "OutOfRange"),
    (Code::Unimplemented, "Unimplemented"),
    (Code::Internal, "Internal"),
    (Code::Unavailable, "Unavailable"),
    (Code::DataLoss, "DataLoss"),
    (Code::Unauthenticated, "Unauthenticated"),
];

/// The codes that etcd's dashboard and alerts count as failures.
const FAILURES: [Code; 7] = [
    Code::Unknown,
    Code::FailedPrecondition,
    Code::ResourceExhausted,
    Code::Internal,
    Code::Unavailable,
    Code::DataLoss,
    Code::DeadlineExceeded,
];

/// Writes the per-RPC counters and latencies.
pub fn rpcs(page: &mut Page, metrics: &Metrics) {
    let labels = Rpc::ALL.map(|rpc| (rpc, rpc.service(), rpc.method(), rpc.type_label()));
    let name = "grpc_server_handled_total";
    page.family(Kind::Counter, name, "RPCs completed, by code.");
    for (rpc, service, method, kind) in &labels {
        for (code, code_name) in CODES {
            let count = metrics.rpc(*rpc).handled(*code);
            // A series must exist before its first increase, or a rate misses that. All of them would be too many.
            let is_in_use = *rpc == Rpc::Range || metrics.rpc(*rpc).started() > 0;
            if count > 0 || *code == Code::Ok || (is_in_use && FAILURES.contains(code)) {
                let labels = [
                    ("grpc_code", *code_name),
                    ("grpc_method", method),
                    ("grpc_service", service),
                    ("grpc_type", kind),
                ];
                page.sample(name, &labels, count);
            }
        }
    }
    let name = "grpc_server_started_total";
    page.family(Kind::Counter, name, "RPCs started.");
    for (rpc, service, method, kind) in &labels {
        let labels = [
            ("grpc_method", *method),
            ("grpc_service", service),
            ("grpc_type", kind),
        ];
        page.sample(name, &labels, metrics.rpc(*rpc).started());
    }
    let name = "grpc_server_handling_seconds";
    page.histogram_family(name, "Time from request to response.");
    for (rpc, service, method, kind) in &labels {
        let rpc_metrics = metrics.rpc(*rpc);
        if rpc_metrics.started() == 0 {
            continue;
        }
        // etcd's alert for slow requests selects the unary ones, and a wait for a lock is not slowness.
        let kind = match rpc.kind() {
            rpc::Kind::Waiting => "waiting",
            _ => kind,
        };
        let labels = [
            ("grpc_method", *method),
            ("grpc_service", service),
            ("grpc_type", kind),
        ];
        page.histogram(name, &labels, &latency(rpc_metrics));
    }
}

/// The latency histogram of an RPC.
pub(super) fn latency(rpc_metrics: &RpcMetrics) -> Observed {
    Observed {
        cumulative: cumulative(rpc_metrics.latency()),
        sum: rpc_metrics.micros_total() as f64 / MICROS_PER_SECOND,
        count: rpc_metrics.handled_total(),
    }
}

fn cumulative<const N: usize>(buckets: [u64; N]) -> Vec<(f64, u64)> {
    let bounds = LATENCY_BOUNDS_MICROS
        .iter()
        .map(|micros| *micros as f64 / MICROS_PER_SECOND);
    let below = buckets.iter().scan(0, |sum, count| {
        *sum += count;
        Some(*sum)
    });
    bounds.zip(below).collect()
}

/// Writes the metrics of pipelines, connections and the JSON gateway.
pub fn grpc_listener(page: &mut Page, metrics: &Metrics) {
    let name = "placement_pipeline_operations_total";
    let help = "Operations of Pipeline streams that succeeded.";
    page.counter(name, help, count(&metrics.pipeline_operations));
    let name = "placement_pipeline_errors_total";
    let help = "Operations of Pipeline streams that failed.";
    page.counter(name, help, count(&metrics.pipeline_errors));
    let name = "placement_grpc_connections";
    let help = "Open gRPC connections, without those that wait beyond the limits.";
    page.gauge(name, help, count(&metrics.connections));
    let name = "placement_grpc_connections_accepted_total";
    let help = "gRPC connections accepted.";
    page.counter(name, help, count(&metrics.connections_accepted));
    let name = "placement_grpc_connections_refused_total";
    let help = "Connections closed for being beyond the limits.";
    page.counter(name, help, count(&metrics.connections_refused));
    let name = "placement_grpc_handshakes_timed_out_total";
    let help = "Connections closed because the HTTP/2 handshake timed out.";
    page.counter(name, help, count(&metrics.handshakes_timed_out));
    let name = "placement_grpc_panics_total";
    let help = "gRPC handlers that panicked.";
    page.counter(name, help, count(&metrics.panics));
    let name = "placement_gateway_refused_total";
    let help = "Requests that the JSON gateway rejected itself, by status.";
    page.family(Kind::Counter, name, help);
    for (status, refused) in metrics.refused_by_gateway() {
        page.sample(name, &[("code", &status.to_string())], refused);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_has_a_name() {
        for number in 0..=16 {
            let code = Code::from_i32(number);
            assert_eq!(
                CODES.iter().filter(|(listed, _)| *listed == code).count(),
                1,
                "{code:?}"
            );
        }
    }

    #[test]
    fn latency_buckets_are_cumulative() {
        let mut buckets = [0; LATENCY_BOUNDS_MICROS.len()];
        (buckets[0], buckets[2]) = (3, 4);
        let sums = cumulative(buckets);
        assert_eq!(sums[..3], [(0.0001, 3), (0.00025, 3), (0.0005, 7)]);
        assert_eq!(sums.last().map(|(_, count)| *count), Some(7));
    }
}
