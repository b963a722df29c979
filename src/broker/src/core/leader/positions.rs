//! Takes a follower's position: checks that its log is a prefix of the leader's, or finds what it has to remove.

use mutants::mutant;
use placement_client::cluster::IsrMember;

use super::Leading;
use super::progress::Control;
use crate::Error;
use crate::core::message::{Kind, Position, Sender};
use crate::core::shard::log::UNREADABLE_EPOCH;

/// What a position shows of a follower's log.
#[derive(Clone, Copy)]
enum LogCheck {
    /// The log has matched before, and has only grown since.
    StillMatches,
    /// The log was found to be a prefix of the leader's.
    Matches,
    /// The follower must remove records, as this control says.
    Diverges(Control),
    /// The follower is sent nothing for now: a log cannot be read, or the follower must keep its records as they are.
    Deferred,
}

impl Leading<'_> {
    /// Handles a follower's position.
    pub(crate) fn receive_position(&mut self, sender: Sender, position: Position) {
        let from = sender.member;
        self.record_epoch(position.leader_epoch, self.context.me.node);
        // Nothing is sent to a registration that the layout does not show yet.
        let is_current = position.leader_epoch == self.assignment.shard.leader_epoch
            && from.epoch == self.context.peer(from.node).epoch;
        let may_restart = position.is_corrupt && self.may_discard_log(from.node);
        let known = self.leader.follower_mut(from.node);
        let Some(progress) =
            known.filter(|known| is_current && known.is_older_than(from, &position))
        else {
            return;
        };
        progress.gap_support = sender.gap_support;
        // A restart that was ordered stays pending, because the follower may carry it out at any moment.
        progress.is_restart_pending = may_restart
            || progress.is_restart_pending
                && (position.is_corrupt || progress.is_stale && position.last_epoch != 0);
        progress.lacks_batches = !sender.keeps_batches;
        if position.awaits_commit {
            progress.sent.committed = 0;
        }
        let has_only_grown = progress.member == from
            && progress
                .matched
                .is_some_and(|matched| matched <= position.end)
            && (self.log.start()..=self.log.end()).contains(&position.end);
        let is_excluded = progress.is_excluded(position.end, self.log, self.context);
        let is_restart_pending = progress.is_restart_pending;
        progress.is_stale &= is_restart_pending;
        let check = if is_excluded {
            LogCheck::Deferred
        } else if is_restart_pending {
            LogCheck::Diverges(Control::restart_at(self.log.start()))
        } else if position.end >= self.log.start()
            && self.is_stale(from.node, &position, has_only_grown)
        {
            self.check_stale_log(from.node)
        } else if has_only_grown {
            LogCheck::StillMatches
        } else {
            self.check_log(from.node, &position)
        };
        self.record_position(from, position, check);

        self.release_answers();
        self.update_charges();
        self.wake_followers();
        self.advance_commit();
        if !self.assignment.is_in_isr(from.node) || !self.assignment.is_open() {
            self.report();
        }
    }

    /// Has a follower whose log does not fit the compacted one start over, once that is safe.
    fn check_stale_log(&mut self, node: u32) -> LogCheck {
        let may_restart = self.may_discard_stale_log(node);
        if let Some(progress) = self.leader.follower_mut(node) {
            (progress.is_stale, progress.is_restart_pending) = (true, may_restart);
        }
        if may_restart {
            return LogCheck::Diverges(Control::restart_at(self.log.start()));
        }
        LogCheck::Deferred
    }

    fn record_position(&mut self, from: IsrMember, position: Position, check: LogCheck) {
        let Some(progress) = self.leader.follower_mut(from.node) else {
            return;
        };
        progress.member = from;
        progress.position = position;
        progress.heard_ms = self.context.now_ms;
        match check {
            LogCheck::Deferred => progress.unmatch(None),
            LogCheck::Diverges(control) => progress.unmatch(Some(control)),
            LogCheck::Matches => {
                progress.rewind();
                // A first match says nothing about the follower's speed.
                progress.acknowledge(self.context.now_ms);
            }
            LogCheck::StillMatches => {
                if progress.position.needs_response {
                    progress.rewind();
                }
                if let Some(reached) = progress.acknowledge(self.context.now_ms) {
                    self.compare_wait(from.node, reached.wait, reached.grace_ms);
                }
            }
        }
    }

    /// Compares a follower's log with the leader's. A follower that the center cannot elect may have been left over by
    /// an unclean election, and needs more caution.
    fn check_log(&mut self, node: u32, position: &Position) -> LogCheck {
        let is_electable = self.leader.is_in_maximal_isr(node, self.assignment)
            || self.assignment.is_eligible(node);
        if !is_electable {
            // The follower may have the only whole snapshot.
            let is_empty = self.assignment.shard.recovering
                && self.log.end() == 0
                && self.machine.is_attached();
            if self.machine.is_restoring(self.log.bounds())
                || is_empty && !mutant!(EmptyLeaderErases)
            {
                return LogCheck::Deferred;
            }
            // An empty log that ends beyond the inherited records has the producers of a history that is lost.
            if position.last_epoch == 0
                && position.end > self.log.start().max(self.leader.inherited)
                && self.log.has_had_batches(self.context)
            {
                return LogCheck::Diverges(Control::restart_at(self.log.start()));
            }
        }
        // After an error, the leader's log is failing or corrupt, and a later position is checked again.
        self.find_divergence(position).unwrap_or(LogCheck::Deferred)
    }

    /// Finds what a follower has to remove. Each offset is written once per epoch, so two logs that agree on the epoch
    /// of a record agree up to that record.
    fn find_divergence(&mut self, position: &Position) -> Result<LogCheck, Error> {
        let Position {
            end, last_epoch, ..
        } = *position;
        if last_epoch == UNREADABLE_EPOCH {
            return Ok(LogCheck::Deferred);
        }
        let start = self.log.start();
        if (start..=self.log.end()).contains(&end)
            && (last_epoch == 0
                || mutant!(SkipsTruncation)
                || end > start && self.log.epoch_at(end - 1, self.context)? == last_epoch)
        {
            return Ok(LogCheck::Matches);
        }
        // The follower's last record does not match, so at least that one goes.
        let epoch_end = self.log.end_of_epoch(last_epoch, self.context)?;
        let offset = epoch_end.min(end.saturating_sub(1));
        Ok(LogCheck::Diverges(if offset > start {
            Control {
                kind: Kind::Truncate,
                offset,
                epoch: self.log.epoch_at(offset - 1, self.context)?,
            }
        } else {
            Control::restart_at(start)
        }))
    }
}
