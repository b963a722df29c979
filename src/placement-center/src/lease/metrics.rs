//! Lease metrics, with etcd's names where they exist.

use crate::metrics::count;
use crate::metrics::text::{Kind, Page};
use state::lease::LeaseReader;

/// Writes the number of leases, their lifecycle counters and the expiry delay.
pub fn leases(page: &mut Page, published: &LeaseReader) {
    use Kind::{Counter, Gauge};
    let held = published.deadlines().len();
    page.value(Gauge, "placement_leases", "Active leases.", held);
    let counters = &published.counters;
    let counted = [
        (
            "etcd_debugging_lease_granted_total",
            "Leases granted.",
            &counters.granted,
        ),
        (
            "etcd_debugging_lease_revoked_total",
            "Leases that clients revoked.",
            &counters.revoked,
        ),
        (
            "etcd_debugging_server_lease_expired_total",
            "Leases that expired.",
            &counters.expired,
        ),
        (
            "etcd_debugging_lease_renewed_total",
            "Lease renewals; counted on the leader.",
            &counters.renewed,
        ),
        (
            "placement_lease_checkpoints_total",
            "Checkpoints of a lease's remaining TTL that were written or cleared; counted on the leader.",
            &counters.checkpointed,
        ),
    ];
    for (name, help, counter) in counted {
        page.value(Counter, name, help, count(counter));
    }
    let seconds = |ms: u64| ms as f64 / 1000.0;
    page.value(
        Counter,
        "placement_lease_expiry_delay_seconds_total",
        "Total delay between the deadlines of leases and their revocation; counted on the leader.",
        seconds(count(&counters.delay_ms_total)),
    );
    page.value(
        Counter,
        "placement_lease_expiry_delays_total",
        "Lease expiries whose delay was measured.",
        count(&counters.delays),
    );
    page.value(
        Gauge,
        "placement_lease_expiry_delay_seconds_max",
        "Longest lease expiry delay since the member started.",
        seconds(count(&counters.delay_ms_max)),
    );
}
