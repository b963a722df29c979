//! The metrics page: names, help texts and sources. The counters live in the modules that update them.
//!
//! A metric with the same meaning as in etcd has etcd's name, so that etcd's dashboards and alerts work unchanged. All
//! other names start with `placement_`.

pub use network::prometheus as text;

use std::sync::atomic::{AtomicU64, Ordering};

pub fn count(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}
