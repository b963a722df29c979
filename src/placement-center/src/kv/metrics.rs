//! Metrics of the key-value store.

use crate::metrics::count;
use crate::metrics::text::{Kind, Page};
use state::kv::KvReader;

/// Writes the metrics of the key-value store. `disk_bytes` is `None` if it could not be measured.
pub fn store(page: &mut Page, published: &KvReader, quota_bytes: u64, disk_bytes: Option<u64>) {
    use Kind::Gauge;
    if let Some(bytes) = disk_bytes {
        page.value(
            Gauge,
            "placement_disk_bytes",
            "Compressed size of the state on disk, in bytes.",
            bytes,
        );
    }
    // etcd's alerts compare this total with the quota, so it must be what the quota counts.
    page.value(
        Gauge,
        "etcd_mvcc_db_total_size_in_bytes",
        "Logical bytes of all retained versions; what the quota counts.",
        published.logical_bytes(),
    );
    page.value(
        Gauge,
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "Equal to etcd_mvcc_db_total_size_in_bytes, which includes no free space.",
        published.logical_bytes(),
    );
    page.value(
        Gauge,
        "etcd_server_quota_backend_bytes",
        "Logical bytes above which writes that grow the store are refused.",
        quota_bytes,
    );
    page.value(
        Gauge,
        "etcd_debugging_mvcc_keys_total",
        "Live keys.",
        published.keys(),
    );
    page.value(
        Gauge,
        "etcd_debugging_mvcc_current_revision",
        "Current revision.",
        published.revision(),
    );
    page.value(
        Gauge,
        "etcd_debugging_mvcc_compact_revision",
        "Revision up to which history is compacted.",
        published.compacted_revision().max(0),
    );
    page.value(
        Kind::Counter,
        "placement_auto_compactions_total",
        "Automatic compactions; counted on the leader.",
        count(&published.auto_compactions),
    );
    page.value(
        Kind::Counter,
        "placement_auto_compaction_failures_total",
        "Automatic compactions that failed and will be retried.",
        count(&published.auto_compaction_failures),
    );
}
