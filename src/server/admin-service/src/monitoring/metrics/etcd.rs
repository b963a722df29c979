//! The network and identity metrics that etcd's standard alerts and dashboard use. Member ids are hexadecimal, as
//! in etcd.

use super::grpc::latency;
use frontend::metrics::count;
use frontend::metrics::text::{Kind, Page};
use frontend::raft::peers::Requester;
use frontend::server::etcd::ETCD_API_VERSION;
use frontend::server::grpc::metrics::Metrics;
use replica::peer::{LinkState, LinkStatus, Traffic};

/// Writes the metrics that have etcd's names, for the member `node_id`.
pub fn etcd(page: &mut Page, node_id: u64, metrics: &Metrics, links: &[LinkStatus]) {
    let local = format!("{node_id:x}");
    let name = "etcd_server_id";
    let help = "Always 1; the label is this member's id.";
    page.family(Kind::Gauge, name, help);
    page.sample(name, &[("server_id", &local)], 1);
    let name = "etcd_server_version";
    let help = "Always 1; the label is the etcd API version.";
    page.family(Kind::Gauge, name, help);
    page.sample(name, &[("server_version", ETCD_API_VERSION)], 1);
    let name = "etcd_network_client_grpc_received_bytes_total";
    let help = "Bytes received on the gRPC port, HTTP framing included.";
    page.counter(name, help, count(&metrics.received_bytes));
    let name = "etcd_network_client_grpc_sent_bytes_total";
    let help = "Bytes sent on the gRPC port, HTTP framing included.";
    page.counter(name, help, count(&metrics.sent_bytes));

    let id = |link: &LinkStatus| format!("{:x}", link.node_id);
    let name = "etcd_network_active_peers";
    let help = "Whether this member is connected to another.";
    page.family(Kind::Gauge, name, help);
    for link in links {
        let up = u8::from(link.state == LinkState::Connected);
        page.sample(name, &[("Local", &local), ("Remote", &id(link))], up);
    }
    let name = "etcd_network_peer_sent_failures_total";
    let help = "Messages that could not be sent to a member.";
    page.family(Kind::Counter, name, help);
    for link in links {
        page.sample(name, &[("To", &id(link))], link.dropped);
    }
    let name = "etcd_network_peer_round_trip_time_seconds";
    page.histogram_family(name, "Round-trip time to a member.");
    for link in links {
        if let Some(probes) = metrics.round_trips(link.node_id) {
            page.histogram(name, &[("To", &id(link))], &latency(&probes));
        }
    }
}

/// Writes the bytes exchanged with each member.
pub fn peer_traffic(page: &mut Page, peers: &Requester, links: &[LinkStatus]) {
    let mut write = |name, help, label, bytes: fn(&Traffic) -> u64| {
        page.family(Kind::Counter, name, help);
        for (transport, link) in links.iter().filter_map(|it| Some((peers.transport()?, it))) {
            let id = format!("{:x}", link.node_id);
            page.sample(
                name,
                &[(label, &id)],
                bytes(&transport.traffic(link.node_id)),
            );
        }
    };
    let name = "etcd_network_peer_sent_bytes_total";
    write(name, "Payload bytes sent to a member.", "To", Traffic::sent);
    let name = "etcd_network_peer_received_bytes_total";
    write(
        name,
        "Payload bytes received from a member.",
        "From",
        Traffic::received,
    );
}
