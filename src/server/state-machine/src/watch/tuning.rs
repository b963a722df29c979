//! Internal watch limits, not configurable by operators. Tests lower them so that small runs reach every path.

/// Internal watch limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tuning {
    /// Revisions buffered in memory: a fraction of a second on a busy member, so that a briefly lagging watcher need
    /// not read the store.
    pub recent_revisions_max: usize,
    /// Memory limit of that buffer. The latest revision is always kept.
    pub recent_bytes_max: usize,
    /// Maximum queued batches per stream: enough for one revision seen by thousands of its watchers. Each takes a few
    /// hundred bytes plus its events.
    pub outbox_batches_max: usize,
    /// Memory limit for the events of those batches. Revisions shared by consecutive batches count once.
    pub outbox_bytes_max: usize,
    /// Maximum watchers per catch-up step.
    pub group_max: usize,
    /// Maximum revisions per step, and so per response, as in etcd.
    pub step_revisions_max: usize,
    /// A step ends with the revision that brings its events to this size.
    pub step_bytes_max: usize,
    /// A watcher ends if its events of one revision exceed this size, because a revision is built whole.
    pub revision_bytes_max: usize,
    /// A store step ends with the revision that brings the scanned changes, matching or not, to this count: a few
    /// milliseconds of reading.
    pub step_rows_max: usize,
    /// An in-memory step of at most this many revisions runs inline. Nothing is distributed meanwhile, so its watchers
    /// become synced instead of chasing new writes.
    pub inline_revisions_max: usize,
}

impl Default for Tuning {
    fn default() -> Self {
        Tuning {
            recent_revisions_max: 16 * 1024,
            recent_bytes_max: 32 * 1024 * 1024,
            outbox_batches_max: 4096,
            outbox_bytes_max: 1024 * 1024,
            group_max: 512,
            step_revisions_max: 1000,
            step_bytes_max: 1024 * 1024,
            revision_bytes_max: usize::MAX,
            step_rows_max: 20_000,
            inline_revisions_max: 256,
        }
    }
}
