//! Metrics of key watches, under etcd's names.

use crate::metrics::count;
use crate::metrics::text::Page;
use state_machine::watch::WatchMetrics;

/// Writes the metrics of the watches.
pub fn watches(page: &mut Page, metrics: &WatchMetrics) {
    let name = "etcd_debugging_mvcc_watch_stream_total";
    page.gauge(name, "Open watch streams.", count(&metrics.streams));
    let name = "etcd_debugging_mvcc_watcher_total";
    page.gauge(name, "Watchers.", count(&metrics.watchers));
    let name = "etcd_debugging_mvcc_slow_watcher_total";
    page.gauge(name, "Watchers that are behind.", count(&metrics.slow));
    let name = "etcd_debugging_mvcc_events_total";
    page.counter(name, "Events sent to watchers.", count(&metrics.events));
    let name = "etcd_debugging_mvcc_pending_events_total";
    let help = "Watch responses that wait to be sent.";
    page.gauge(name, help, count(&metrics.pending));
}
