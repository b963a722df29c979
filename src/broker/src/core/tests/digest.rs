//! A hash of everything that the cores of a run put out. A code change that keeps the hash has kept their behavior in
//! that run.

use std::fmt::{self, Debug, Write};
use std::time::Duration;

use xxhash_rust::xxh3::Xxh3Default;

use super::world::World;
use crate::core::{Core, Lane, Link, Message};

#[derive(Default)]
pub(super) struct Digest(Xxh3Default);

impl Write for Digest {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.update(text.as_bytes());
        Ok(())
    }
}

impl Digest {
    /// Adds an output of broker `node`, such as an event or an error, with all its texts.
    pub(super) fn add(&mut self, now_ms: u64, node: u32, output: impl Debug) {
        write!(self, "{now_ms} {node} {output:?};").expect("hashing cannot fail");
    }

    pub(super) fn add_message(&mut self, link: Link, lane: Lane, message: &Message) {
        write!(self, "{link:?} {lane:?}").expect("hashing cannot fail");
        self.0.update(&message.encode());
    }

    /// Adds the periodic reports and the metrics, which the simulated center does not all read.
    pub(super) fn add_reports(&mut self, now_ms: u64, node: u32, core: &mut Core) {
        self.add(now_ms, node, core.offsets());
        self.add(now_ms, node, (core.leaderless(), core.strays()));
        self.add(now_ms, node, (core.applied_revision(), core.is_awaited()));
        self.add(now_ms, node, core.take_loads(Duration::from_secs(1)));
        let metrics = core.snapshot();
        let counts = [
            metrics.replicas,
            metrics.leaders,
            metrics.failing,
            metrics.corrupt,
        ];
        let queued = [
            metrics.waiting_bytes,
            metrics.unsynced_bytes,
            metrics.uncommitted_bytes,
        ];
        let totals = metrics.totals;
        let volumes = [
            totals.appended,
            totals.replicated,
            totals.read,
            totals.scrubbed,
        ];
        self.add(
            now_ms,
            node,
            (counts, queued, volumes.map(|volume| volume.bytes)),
        );
        for (follower, lag) in metrics.followers {
            self.add(now_ms, follower, (lag.records, lag.longest_ms, lag.is_slow));
        }
    }

    pub(super) fn value(&self) -> u64 {
        self.0.digest()
    }
}

#[test]
fn hash_depends_on_the_seed_alone() {
    let hash = |seed| {
        let mut world = World::new(seed);
        world.play().unwrap();
        world.digest.value()
    };
    assert_eq!(hash(1), hash(1));
    assert_ne!(hash(1), hash(2));
}
