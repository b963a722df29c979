//! Lease metrics, with etcd's names where they exist.

use crate::metrics::count;
use crate::metrics::text::Page;
use state_machine::lease::LeaseReader;

/// Writes the number of leases, their lifecycle counters and the expiry delay.
pub fn leases(page: &mut Page, published: &LeaseReader, leases_max: usize) {
    let held = published.deadlines().len();
    page.gauge("placement_leases", "Active leases.", held);
    page.gauge(
        "placement_leases_max",
        "Active leases at which grants are refused.",
        leases_max,
    );
    let counters = &published.counters;
    let name = "etcd_debugging_lease_granted_total";
    let help = "Leases granted.";
    page.counter(name, help, count(&counters.granted));
    let name = "etcd_debugging_lease_revoked_total";
    let help = "Leases that clients revoked.";
    page.counter(name, help, count(&counters.revoked));
    let name = "etcd_debugging_server_lease_expired_total";
    let help = "Leases that expired.";
    page.counter(name, help, count(&counters.expired));
    let name = "etcd_debugging_lease_renewed_total";
    let help = "Lease renewals; counted on the leader.";
    page.counter(name, help, count(&counters.renewed));
    let name = "placement_lease_checkpoints_total";
    let help = "Checkpoints of a lease's remaining TTL that were written or cleared; counted on the leader.";
    page.counter(name, help, count(&counters.checkpointed));
    let seconds = |ms: u64| ms as f64 / 1000.0;
    let name = "placement_lease_expiry_delay_seconds_total";
    let help =
        "Total delay between the deadlines of leases and their revocation; counted on the leader.";
    page.counter(name, help, seconds(count(&counters.delay_ms_total)));
    let name = "placement_lease_expiry_delays_total";
    let help = "Lease expiries whose delay was measured.";
    page.counter(name, help, count(&counters.delays));
    let name = "placement_lease_expiry_delay_seconds_max";
    let help = "Longest lease expiry delay since the member started.";
    page.gauge(name, help, seconds(count(&counters.delay_ms_max)));
}
