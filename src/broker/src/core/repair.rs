//! A replica that cannot read some of its records. It keeps the others, because they may be the last good copy.
//!
//! A follower asks its leader for the damaged range, and a leader asks all its followers. A leader that is asked for a
//! range which it cannot read either thereby finds its own damage, so records reach any replica from any other.
//!
//! A log that cannot be patched, or a surplus replica, is discarded only after the leader has read all of its own.

use std::ops::Range;

use super::follower::LeaderStart;
use super::message::{Entry, PATCH_BYTES, Patch};
use super::node::outbox::PatchTask;
use super::node::reads::{Fetched, Reader};
use super::replica::Replica;
use super::{Context, Event, MESSAGE_BYTES, RETRY_MS, mistake};
use crate::Record;
use crate::cause::Corruption;
use crate::storage::{bytes_of, end_of, is_full, numbered};

/// What all leaders together read in one scan to verify their logs.
pub(super) const VERIFY_BYTES: u64 = 4 << 20;
/// Damage that is patched within this time causes no failover.
const GRACE_MS: u64 = 1_000;
/// Records that no follower supplies within this time would be unreadable under any leader.
const LOST_MS: u64 = 10_000;
/// The ranges of one shard that are requested at a time.
const RANGES_MAX: usize = 64;

pub(super) struct Damage {
    cause: Corruption,
    remedy: Remedy,
    since_ms: u64,
    /// Since when no replica has supplied a patch.
    unanswered_ms: u64,
    retry_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Remedy {
    Patch,
    /// A patch has failed.
    CopyUnlessExpired,
    /// The log does not say where the damage is.
    Copy,
}

/// What a leader has yet to read before another replica may be discarded.
#[derive(Default)]
pub(super) enum Verification {
    #[default]
    Unneeded,
    Due(Range<u64>),
    Reading(Range<u64>),
    Done,
}

impl Replica {
    pub(super) fn note_damage(&mut self, cause: Corruption, context: &mut Context) {
        if self.damage.is_some() {
            return;
        }
        context.totals.corruptions += 1;
        let is_located = !context.storage.damaged_ranges(self.id).is_empty();
        context
            .events
            .push(Event::Warning(self.id, cause.to_string()));
        self.damage = Some(Damage {
            cause,
            remedy: if is_located && !mistake!(DiscardsDamagedLog) {
                Remedy::Patch
            } else {
                Remedy::Copy
            },
            since_ms: context.now_ms,
            unanswered_ms: context.now_ms,
            retry_ms: 0,
        });
    }

    pub(super) fn needs_copy(&self) -> bool {
        self.damage
            .as_ref()
            .is_some_and(|damage| damage.remedy != Remedy::Patch)
    }

    pub(super) fn awaits_patch(&self, now_ms: u64) -> bool {
        self.damage.as_ref().is_some_and(|damage| {
            damage.remedy == Remedy::Patch
                && now_ms < damage.unanswered_ms + LOST_MS
                && self.assignment.shard.replicas.len() > 1
        })
    }

    /// The cause, once the center should know of it.
    pub(super) fn lasting_damage(&self, now_ms: u64) -> Option<&Corruption> {
        let damage = self.damage.as_ref()?;
        (self.needs_copy() || now_ms >= damage.since_ms + GRACE_MS).then_some(&damage.cause)
    }

    /// Whether this leader has damage that a failover would not cure. It serves its other records, and takes writes.
    pub(super) fn has_lost_records(&self, context: &Context) -> bool {
        let would_supply = |node| !context.contacts.is_outdated(node);
        self.leader.is_some()
            && !self.assignment.has_surplus()
            && self.damage.as_ref().is_some_and(|damage| {
                self.assignment.shard.replicas.len() == 1
                    || damage.remedy == Remedy::Patch
                        && context.now_ms >= damage.unanswered_ms + LOST_MS
                        && self
                            .followers()
                            .all(|progress| would_supply(progress.member.node))
            })
    }

    pub(super) fn tick_repair(&mut self, context: &mut Context) {
        if self
            .damage
            .as_ref()
            .is_some_and(|damage| damage.retry_ms <= context.now_ms)
        {
            self.request_patches(context);
        }
        self.verify_log(context);
    }

    fn request_patches(&mut self, context: &mut Context) {
        let Some(damage) = self
            .damage
            .as_mut()
            .filter(|damage| damage.remedy != Remedy::Copy)
        else {
            return;
        };
        damage.retry_ms = context.now_ms + RETRY_MS;
        let Some(first) = context.storage.damaged_ranges(self.id).into_iter().next() else {
            self.damage = None;
            let text = "the corrupt records are repaired or have expired".to_owned();
            context.events.push(Event::Warning(self.id, text));
            return self.ask_leader(context);
        };
        if damage.remedy != Remedy::Patch {
            return;
        }
        if let Some(follower) = &mut self.follower {
            if follower.leader_start == LeaderStart::NotSent {
                follower.refetch_from = Some(first.start);
                return self.tell_leader(context);
            }
            self.queue_patch(self.assignment.shard.leader, PatchTask::Request, context);
        }
        for progress in self.followers() {
            self.queue_patch(progress.member.node, PatchTask::Request, context);
        }
    }

    fn queue_patch(&self, node: u32, task: PatchTask, context: &mut Context) {
        let link = self.assignment.link_to(node);
        context.outboxes.queue_patch(link, self.id, task);
    }

    pub(super) fn build_patches(&mut self, task: PatchTask, context: &mut Context) -> Vec<Patch> {
        let shard = self.id;
        let patch = |begin, end, records| Patch {
            shard,
            begin,
            end,
            records,
        };
        match task {
            PatchTask::Request => {
                let ranges = context
                    .storage
                    .damaged_ranges(shard)
                    .into_iter()
                    .take(RANGES_MAX);
                ranges
                    .map(|range| patch(range.start, range.end, Vec::new()))
                    .collect()
            }
            PatchTask::Supply { begin, .. } if begin < self.start => Vec::new(),
            PatchTask::Supply { begin, end } => {
                let records = self.read(
                    begin..end.min(self.tip.end),
                    PATCH_BYTES as usize,
                    None,
                    context,
                );
                let entries = Vec::from_iter(records.into_iter().flatten().map(Entry::from));
                Vec::from_iter((!entries.is_empty()).then(|| patch(begin, end, entries)))
            }
        }
    }

    pub(super) fn receive_patch(&mut self, from: u32, patch: Patch, context: &mut Context) {
        let Patch { begin, end, .. } = patch;
        if patch.records.is_empty() {
            self.queue_patch(from, PatchTask::Supply { begin, end }, context);
        } else {
            self.apply_patch(begin, &patch.records, context);
        }
    }

    /// The entries may come from any log: two records with the same offset and epoch are the same.
    pub(super) fn apply_patch(&mut self, begin: u64, entries: &[Entry], context: &mut Context) {
        let Some(damage) = self
            .damage
            .as_mut()
            .filter(|damage| damage.remedy == Remedy::Patch)
        else {
            return;
        };
        let mut ranges = context.storage.damaged_ranges(self.id).into_iter();
        let offsets = ranges
            .find(|range| range.start == begin)
            .unwrap_or_default();
        let mut records = Vec::from_iter(entries.iter().cloned().map(Record::from));
        let fitting = numbered(begin, &records).take_while(|(own, record)| {
            offsets.contains(&own.start)
                && context.storage.epoch_at(self.id, own.start).ok() == Some(record.epoch)
        });
        records.truncate(fitting.count());
        if records.is_empty() {
            return;
        }
        damage.unanswered_ms = context.now_ms;
        match context.storage.repair(self.id, begin, &records) {
            Ok(()) => {
                // The table of producers may have changed.
                context.syncs.request(self.id);
                self.request_patches(context);
            }
            Err(error) if is_full(&error) => {}
            Err(error) => {
                damage.remedy = Remedy::CopyUnlessExpired;
                let text = format!(
                    "the replica must be copied anew, because its repair has failed: {error}"
                );
                context.events.push(Event::Warning(self.id, text));
            }
        }
    }

    /// Reads a part of the leader's log, while another replica waits to be discarded.
    fn verify_log(&mut self, context: &mut Context) -> Option<()> {
        let is_awaited = self.leader.as_ref()?.followers.iter().any(|progress| {
            progress.position.is_corrupt && self.can_do_without(progress.member.node)
        });
        let is_needed =
            (is_awaited || self.assignment.has_surplus()) && !mistake!(DiscardsDamagedLog);
        match &mut self.leader.as_mut()?.verification {
            state if !is_needed => *state = Verification::Unneeded,
            state @ Verification::Unneeded => *state = Verification::Due(0..self.tip.end),
            _ => {}
        }
        while context.verify_bytes > 0
            && let Verification::Due(rest) = &self.leader.as_ref()?.verification
        {
            let rest = rest.start.max(self.start)..rest.end;
            if !rest.is_empty()
                && let Some(read) =
                    self.start_read(Reader::Verifier, rest.start, VERIFY_BYTES as usize, context)
            {
                context.verify_bytes = context
                    .verify_bytes
                    .saturating_sub(context.storage.extent(self.id).bytes);
                context.reads.queued.push(read);
                self.leader.as_mut()?.verification = Verification::Reading(rest);
            } else {
                self.verify_next(None, context)?;
            }
        }
        Some(())
    }

    /// After an error, the verification begins again.
    pub(super) fn verify_next(
        &mut self,
        fetched: Option<Fetched>,
        context: &mut Context,
    ) -> Option<()> {
        let state = std::mem::take(&mut self.leader.as_mut()?.verification);
        let (Verification::Due(mut rest) | Verification::Reading(mut rest)) = state else {
            return None;
        };
        rest.start = rest.start.max(self.start);
        let records = self
            .read(rest.clone(), MESSAGE_BYTES as usize, fetched, context)
            .ok()?;
        rest.start = end_of(rest.start, &records);
        context.verify_bytes = context.verify_bytes.saturating_sub(bytes_of(&records));
        self.leader.as_mut()?.verification = if rest.is_empty() {
            Verification::Done
        } else {
            Verification::Due(rest)
        };
        Some(())
    }

    fn is_verified(&self) -> bool {
        let state = self.leader.as_ref().map(|leader| &leader.verification);
        matches!(state, Some(Verification::Done)) || mistake!(DiscardsDamagedLog)
    }

    /// Whether this leader may yet need records from a replica that the center is about to remove.
    pub(super) fn needs_surplus(&self) -> bool {
        self.leader.is_some()
            && self.assignment.has_surplus()
            && (self.damage.is_some() || !self.is_verified())
    }

    pub(super) fn may_discard_log(&self, follower: u32) -> bool {
        self.can_do_without(follower) && self.is_verified()
    }

    /// Below `min_isr`, the center also counts on replicas outside the ISR.
    fn can_do_without(&self, node: u32) -> bool {
        !self.counts_on(node)
            && self.assignment.shard.isr.len() >= self.assignment.min_isr
            && self.damage.is_none()
    }
}
