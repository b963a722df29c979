//! Metrics of the key-value store.

use crate::metrics::count;
use crate::metrics::text::Page;
use state_machine::kv::KvReader;

/// Writes the metrics of the key-value store. `disk_bytes` is `None` if it could not be measured.
pub fn store(page: &mut Page, published: &KvReader, quota_bytes: u64, disk_bytes: Option<u64>) {
    if let Some(bytes) = disk_bytes {
        let name = "placement_disk_bytes";
        let help = "Compressed size of the state on disk, in bytes.";
        page.gauge(name, help, bytes);
    }
    // etcd's alerts compare this total with the quota, so it must be what the quota counts.
    let name = "etcd_mvcc_db_total_size_in_bytes";
    let help = "Logical bytes of all retained versions; what the quota counts.";
    page.gauge(name, help, published.logical_bytes());
    let name = "etcd_mvcc_db_total_size_in_use_in_bytes";
    let help = "Equal to etcd_mvcc_db_total_size_in_bytes, which includes no free space.";
    page.gauge(name, help, published.logical_bytes());
    let name = "etcd_server_quota_backend_bytes";
    let help = "Logical bytes above which writes that grow the store are refused.";
    page.gauge(name, help, quota_bytes);
    let name = "etcd_debugging_mvcc_keys_total";
    let help = "Live keys.";
    page.gauge(name, help, published.keys());
    let name = "placement_key_deadlines";
    let help = "Live keys that have a deadline.";
    page.gauge(name, help, published.deadlines.count());
    let name = "placement_key_deadline_delay_seconds";
    let help =
        "Time since the earliest deadline that is still to be acted on; measured on the leader.";
    page.gauge(
        name,
        help,
        count(&published.expiry_delay_ms) as f64 / 1000.0,
    );
    let name = "etcd_debugging_mvcc_current_revision";
    let help = "Current revision.";
    page.gauge(name, help, published.revision());
    let name = "etcd_debugging_mvcc_compact_revision";
    let help = "Revision up to which history is compacted.";
    page.gauge(name, help, published.compacted_revision().max(0));
    let help = "Puts applied by this member, including those in transactions.";
    for name in ["etcd_mvcc_put_total", "etcd_debugging_mvcc_put_total"] {
        page.counter(name, help, count(&published.puts));
    }
    let name = "placement_auto_compactions_total";
    let help = "Automatic compactions; counted on the leader.";
    page.counter(name, help, count(&published.auto_compactions));
    let name = "placement_auto_compaction_failures_total";
    let help = "Automatic compactions that failed and will be retried.";
    page.counter(name, help, count(&published.auto_compaction_failures));
}
