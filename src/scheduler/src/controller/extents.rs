//! The committed offsets of each shard, as its leader reports them. The lag of consumer groups follows from these.

use super::{Core, Host, NotLeader};
use crate::Session;
use crate::entity::*;
use std::collections::{BTreeMap, BTreeSet};

/// An older report is no evidence.
const STALE_AFTER_MS: Millis = 10_000;

/// The offsets of a shard's committed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// Of the first record that retention has left.
    pub start: u64,
    /// After the last record.
    pub end: u64,
}

/// By shard.
pub type Extents = BTreeMap<ShardId, Extent>;

impl Extent {
    /// The records that a consumer has yet to read.
    pub fn lag(self, committed: Option<u64>) -> u64 {
        self.end
            .saturating_sub(committed.unwrap_or(0).max(self.start))
    }
}

impl<H: Host> Core<H> {
    /// Replaces a broker's report, unless its registration has ended.
    pub fn record_extents(&self, session: Session, extents: Extents) -> Result<(), NotLeader> {
        self.term().ok_or(NotLeader)?;
        if self.check_session(session).is_ok() {
            let now = self.host.now_ms();
            let mut all = self.extents.lock();
            all.retain(|_, (received, _)| now < *received + STALE_AFTER_MS);
            all.insert(session.node, (now, extents));
        }
        Ok(())
    }

    /// What the current leaders have lately reported about the shards of some groups.
    pub fn extents(&self, groups: &BTreeSet<GroupId>) -> Result<Extents, NotLeader> {
        self.term().ok_or(NotLeader)?;
        let now = self.host.now_ms();
        Ok(self.host.read(|state| {
            let all = self.extents.lock();
            let mut known = Extents::new();
            for group in groups.iter().filter_map(|id| state.group(*id)) {
                known.extend(
                    (0..)
                        .zip(state.shards(group.id))
                        .filter_map(|(number, shard)| {
                            let id = ShardId {
                                group: group.id,
                                number,
                            };
                            let (received, reported) = all.get(&NodeKey {
                                cluster: group.cluster,
                                node: shard.leader?.node,
                            })?;
                            (now < received + STALE_AFTER_MS).then_some((id, *reported.get(&id)?))
                        }),
                );
            }
            known
        }))
    }
}
