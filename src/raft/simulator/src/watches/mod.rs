//! Black-box checker for watches. It compares what a watcher received with the store's history, and knows nothing about
//! the implementation.
//!
//! The nine rules are checked separately, so that a violation names the guarantee that failed.

mod batch;
mod rules;

pub use batch::changes;

/// A key at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// Revision of the change that wrote it.
    pub revision: i64,
    /// Revision that created this incarnation of the key.
    pub create_revision: i64,
    /// Changes since creation.
    pub version: i64,
    pub value: Vec<u8>,
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub revision: i64,
    pub key: Vec<u8>,
    /// The new version; `None` for a delete.
    pub now: Option<Version>,
    /// The previous version; `None` if the key did not exist.
    pub before: Option<Version>,
}

#[derive(Clone, Debug, Default)]
pub struct WatchOptions {
    /// First key.
    pub key: Vec<u8>,
    /// As on the wire: empty for a single key, a zero byte for no upper bound.
    pub range_end: Vec<u8>,
    /// First revision, never 0. A watch from "now" starts after the revision reported at its creation.
    pub start: i64,
    /// Omit puts.
    pub no_put: bool,
    /// Omit deletes.
    pub no_delete: bool,
    /// Include previous versions.
    pub previous: bool,
}

/// One response received by a watcher. The fragments of a split response count as one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// Events, with `before` as it was received.
    Events(Vec<Change>),
    /// Everything up to this revision has been delivered.
    Progress(i64),
    /// The watch ended because undelivered revisions below this one were compacted.
    Compacted(i64),
}

/// The full history of one watcher.
#[derive(Clone, Debug, Default)]
pub struct WatchHistory {
    pub options: WatchOptions,
    /// The responses it received, in order.
    pub received: Vec<Delivery>,
}

/// A violated rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    pub rule: &'static str,
    /// How it was violated.
    pub how: String,
}

/// The store's changes in order, and its compacted revision.
#[derive(Clone, Debug, Default)]
pub struct StoreHistory {
    /// All changes.
    pub changes: Vec<Change>,
    /// Events up to this revision may lack their previous version.
    pub compacted: i64,
}

impl WatchOptions {
    /// Whether the watcher should receive `change`.
    pub fn wants(&self, change: &Change) -> bool {
        let within = match &self.range_end[..] {
            [] => change.key == self.key,
            [0] => change.key >= self.key,
            end => change.key >= self.key && &change.key[..] < end,
        };
        let kind = match change.now {
            Some(_) => !self.no_put,
            None => !self.no_delete,
        };
        within && kind && change.revision >= self.start
    }
}

/// Checks one watcher against the store's history. Returns each violated rule once.
pub fn check(past: &StoreHistory, watched: &WatchHistory) -> Vec<Broken> {
    let broken = rules::ALL.iter().filter_map(|(rule, holds)| {
        let how = holds(past, watched).err()?;
        Some(Broken { rule, how })
    });
    broken.collect()
}

#[cfg(test)]
mod tests;
