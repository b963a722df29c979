//! The records of a compacted shard that no replica can read. They stop its readers and its cleaner, and never expire.
//!
//! Giving them up can bring back older values of their keys, so only an administrator may ask for that. The leader
//! agrees once every other replica has just shown that it lacks them too: it has requested them, or has never got them.

use std::ops::Range;

use conventions::give_up::Offsets;

use super::progress::Progress;
use super::{Leader, Leading};
use crate::Error;
use crate::core::context::Context;
use crate::core::shard::assignment::Assignment;
use crate::core::shard::log::ReplicaLog;
use crate::core::timing::RETRY_MS;

/// A follower's request or position shows for this long that it lacks records.
const EVIDENCE_MS: u64 = 4 * RETRY_MS;
/// The most ranges that are given up at once. The command for them has to fit in a status.
const RANGES_MAX: usize = 8;

/// What a leader may do about its corrupt records.
pub(crate) enum Loss {
    /// Nothing: the shard is not compacted, or no committed record is known to be corrupt.
    None,
    /// The replica on this broker may have them.
    MayBeOn(u32),
    /// These can be given up.
    Certain(Offsets),
}

impl Progress {
    /// Up to where the follower is known to lack the records from `begin` on, if it is.
    fn lacks_until(&self, begin: u64, context: &Context) -> Option<u64> {
        let is_current =
            |time_ms: u64| self.is_live(context) && context.now_ms < time_ms + EVIDENCE_MS;
        if is_current(self.heard_ms) && self.matched.is_some() && self.sent.end <= begin {
            return Some(u64::MAX);
        }
        let requests = self.requests.iter();
        let covering =
            requests.filter(|(offsets, time_ms)| offsets.contains(&begin) && is_current(*time_ms));
        covering.map(|(offsets, _)| offsets.end).min()
    }
}

impl Leader {
    /// What may be done about the corrupt records of the leader's log.
    pub(crate) fn loss(
        &self,
        assignment: &Assignment,
        log: &ReplicaLog,
        context: &Context,
    ) -> Loss {
        // With a target, every replica can keep gaps, and the shard's readers expect them.
        if log.compaction.target.is_none() || log.patch_deadline_ms().is_none() {
            return Loss::None;
        }
        let others = self.followers.iter().filter(|progress| {
            assignment.has_replica_on(progress.node()) && !context.peer(progress.node()).is_removed
        });
        let (mut lost, mut holder) = (Vec::new(), None);
        let corrupt = context.storage.damaged_ranges(log.id()).into_iter();
        for range in corrupt
            .filter(|range| range.start < log.committed())
            .take(RANGES_MAX)
        {
            let own_end = range.end.min(log.committed());
            let end: Result<u64, u32> = others.clone().try_fold(own_end, |end, progress| {
                let lacks_until = progress.lacks_until(range.start, context);
                Ok(end.min(lacks_until.ok_or(progress.node())?))
            });
            match end {
                Ok(end) => lost.push(range.start..end),
                Err(node) => holder = Some(node),
            }
        }
        if lost.is_empty() {
            return holder.map_or(Loss::None, Loss::MayBeOn);
        }
        Loss::Certain(Offsets(lost))
    }
}

impl Leading<'_> {
    /// Notes that the follower on broker `node` has requested a patch for `offsets`.
    pub(crate) fn note_patch_request(&mut self, node: u32, offsets: Range<u64>) {
        let now_ms = self.context.now_ms;
        if let Some(progress) = self.leader.follower_mut(node) {
            progress.requests.retain(|(earlier, time_ms)| {
                earlier.start != offsets.start && now_ms < time_ms + EVIDENCE_MS
            });
            progress.requests.push((offsets, now_ms));
        }
    }

    /// Begins to give up the `ranges`, each of which must be lost exactly so. A call that `is_repeat` goes on with
    /// those that are still corrupt. Returns whether none is left. After an error, this call has changed nothing.
    pub(crate) fn give_up(
        &mut self,
        ranges: &[Range<u64>],
        is_repeat: bool,
    ) -> Result<bool, Error> {
        let corrupt = self.context.storage.damaged_ranges(self.log.id());
        let mut rest = ranges.to_vec();
        rest.retain(|range| !is_repeat || corrupt.iter().any(|own| own.contains(&range.start)));
        if rest.is_empty() {
            return Ok(true);
        }
        let refusal = match self.leader.loss(self.assignment, self.log, self.context) {
            Loss::Certain(lost) if rest.iter().all(|range| lost.0.contains(range)) => {
                if corrupt.iter().all(|range| rest.contains(range)) {
                    self.log.give_up_missing_batches(self.context)?;
                }
                for range in rest {
                    self.log.give_up(range, self.context)?;
                }
                return Ok(false);
            }
            Loss::Certain(lost) => format!("the lost offsets are {lost}"),
            Loss::MayBeOn(node) => format!("broker {node} may have the records"),
            Loss::None if self.log.compaction.target.is_none() => {
                "only the records of a shard that is being compacted can be given up".to_owned()
            }
            Loss::None => "the shard has no lost records".to_owned(),
        };
        Err(Error::Invalid(refusal))
    }
}
