//! The leader of a shard. [`Leader`] is its state, and [`Leading`] joins that with the parts of the replica that it
//! works on.
//!
//! | File | Job |
//! |---|---|
//! | `append` | the whole way of an append, from its checks to the log |
//! | `replicate` | what a follower is sent next |
//! | `positions` | whether a follower's log matches, and how far |
//! | `commit` | the commit offset |
//! | `snapshots` | the chunks of a state machine's snapshot |
//! | `versions` | which version of the application the shard's commands may need |
//! | `deletions` | an application's deletion of the first records |
//! | `compaction` | how far the replicas clean their logs, and when tombstones go |
//! | `lost` | which records of a compacted shard an administrator may give up |
//! | `rounds` | commits and answers that a lease does not cover |
//! | `isr`, `proposals` | who is in sync, and the reports to the center |
//! | `reads`, `repair`, `copies`, `seal` | clients' reads, corruption, learners, and the end of an elastic shard |

mod append;
mod commit;
mod compaction;
mod copies;
mod deletions;
mod isr;
mod lost;
mod positions;
mod progress;
mod proposals;
mod reads;
mod repair;
mod replicate;
mod rounds;
mod seal;
mod snapshots;
mod versions;

use self::append::LastTimes;
pub(crate) use self::deletions::Deletion;
pub(crate) use self::lost::Loss;
use self::progress::{Control, Progress};
use self::proposals::Proposals;
pub(super) use self::repair::VERIFY_BYTES;
use self::repair::Verification;
pub(super) use self::rounds::Rounds;
use self::snapshots::SnapshotProgress;
pub(crate) use self::snapshots::{Chance, ChunkOutcome};
use super::context::Context;
use super::event::Event;
use super::message::Kind;
use super::node::authority::Authority;
use super::shard::Traffic;
use super::shard::assignment::Assignment;
use super::shard::log::ReplicaLog;
use super::shard::machine::MachineSlot;
use super::shard::pending::PendingAppends;
use crate::Error;
use crate::cause::{NO_MACHINE, Unavailable};
use mutants::mutant;

/// The state of a replica that leads. It begins anew with each leader epoch.
#[derive(Default)]
pub(crate) struct Leader {
    /// The leader epoch.
    epoch: u64,
    /// The end of the log when the epoch began. An earlier leader may have committed all records below it.
    inherited: u64,
    /// No earlier leader has committed more than this. It is below `inherited` if a failing eligible replica has less.
    earlier_commit_max: u64,
    /// When the epoch began.
    since_ms: u64,
    /// Every other broker that has been a replica or a learner of the shard in this epoch.
    followers: Vec<Progress>,
    proposals: Proposals,
    rounds: Rounds,
    verification: Verification,
    snapshot: SnapshotProgress,
    /// The bytes appended in this epoch, from which a learner estimates the write rate.
    appended_bytes: u64,
    /// When the leader may next request the deletion of its sealed shard.
    next_expiry_ms: u64,
    /// The times of the last records; `None` until the first append of this epoch.
    last_times: Option<LastTimes>,
    /// The horizon of compaction, and since when this leader has seen it.
    horizon_seen: (u64, u64),
}

/// A leader at work, for the length of one call of the core.
pub(crate) struct Leading<'a> {
    pub(crate) leader: &'a mut Leader,
    pub(crate) assignment: &'a mut Assignment,
    pub(crate) log: &'a mut ReplicaLog,
    pub(crate) pending: &'a mut PendingAppends,
    pub(crate) machine: &'a MachineSlot,
    pub(crate) traffic: &'a mut Traffic,
    pub(crate) context: &'a mut Context,
}

impl Leader {
    /// The leader of an `epoch` that begins at `since_ms`, with a log that ends at `inherited`.
    pub(crate) fn new(inherited: u64, epoch: u64, since_ms: u64, rounds: Rounds) -> Leader {
        Leader {
            epoch,
            rounds,
            since_ms,
            inherited,
            earlier_commit_max: inherited,
            ..Leader::default()
        }
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.epoch
    }

    pub(crate) fn followers(&self) -> &[Progress] {
        &self.followers
    }

    fn follower(&self, node: u32) -> Option<&Progress> {
        let mut followers = self.followers.iter();
        followers.find(|progress| progress.node() == node)
    }

    fn follower_mut(&mut self, node: u32) -> Option<&mut Progress> {
        let mut followers = self.followers.iter_mut();
        followers.find(|progress| progress.node() == node)
    }

    /// The followers that the center's last state has in the ISR.
    pub(crate) fn in_sync_followers(
        &self,
        assignment: &Assignment,
    ) -> impl Iterator<Item = &Progress> {
        let followers = self.followers.iter();
        followers.filter(|progress| assignment.is_in_isr(progress.node()))
    }

    /// Whether the center may have a broker in the ISR, and so may elect it: the broker is a member, or a proposal
    /// that adds it may have taken effect.
    fn is_in_maximal_isr(&self, node: u32, assignment: &Assignment) -> bool {
        assignment.is_in_isr(node) || self.proposals.may_have_added(node)
    }

    /// The number of records that a follower lacks. A follower that has not responded in this epoch lacks at least the
    /// records of this epoch.
    pub(crate) fn records_behind(&self, progress: &Progress, log: &ReplicaLog) -> u64 {
        log.end() - progress.matched().unwrap_or(self.inherited)
    }

    /// A broker that may have the state of the shard, if an unclean election has chosen this replica with an empty log.
    /// Such a leader would erase the other replicas, so it serves only once each is known to be empty or gone.
    pub(crate) fn possible_holder(
        &self,
        assignment: &Assignment,
        log: &ReplicaLog,
        machine: &MachineSlot,
        context: &Context,
    ) -> Option<u32> {
        if !assignment.shard.recovering
            || log.end() > 0
            || !machine.is_attached()
            || mutant!(EmptyLeaderErases)
        {
            return None;
        }
        let holder = self.followers.iter().find(|progress| {
            let is_listed = context
                .peers
                .get(&progress.node())
                .is_some_and(|peer| !peer.is_removed);
            let is_empty = progress.member.epoch > 0 && progress.position.end == 0;
            is_listed && assignment.shard.replicas.contains(&progress.node()) && !is_empty
        });
        holder.map(Progress::node)
    }

    /// Whether [`Leading::tick`] has nothing to do for an open shard without learners and with a
    /// [settled](ReplicaLog::is_settled) log, unless a probe is due or a fault
    /// [concerns all leaders](Context::concerns_all_leaders).
    pub(crate) fn is_settled(
        &self,
        assignment: &Assignment,
        log: &ReplicaLog,
        context: &Context,
    ) -> bool {
        let is_in_sync = |progress: &Progress| {
            assignment.is_in_isr(progress.node()) && progress.is_settled(log, context)
        };
        !assignment.shard.recovering
            && !assignment.has_surplus()
            && matches!(self.verification, Verification::Unneeded)
            && self.proposals.is_settled()
            && self.rounds.is_settled(log.end())
            && assignment.shard.isr.len() == 1 + self.followers.len()
            && self.followers.iter().all(is_in_sync)
    }

    /// Asserts what holds for a leader between any two calls of the core, whatever its log and its peers do.
    pub(crate) fn assert_invariants(&self) {
        assert!(self.earlier_commit_max <= self.inherited);
        self.rounds.assert_invariants();
        for (index, progress) in self.followers.iter().enumerate() {
            assert!(
                self.followers[..index]
                    .iter()
                    .all(|earlier| earlier.node() != progress.node())
            );
            progress.sent.assert_invariants();
        }
    }

    /// Asserts that the log has not shrunk in this epoch, and that no follower is believed to have, or was sent,
    /// records beyond it.
    pub(crate) fn assert_offsets(&self, log: &ReplicaLog) {
        assert!(self.inherited <= log.end());
        self.rounds.assert_offsets(log.end());
        for progress in &self.followers {
            let matched = progress.matched.unwrap_or(0);
            assert!([matched, progress.sent.end, log.end()].is_sorted());
            assert!(progress.goal.is_none_or(|goal| goal.end <= log.end()));
        }
    }
}

impl Leading<'_> {
    /// Checks that the leader takes clients' requests under this `authority`.
    pub(crate) fn check_serves(&self, authority: Authority) -> Result<(), Error> {
        self.check_leads()?;
        if authority.is_leased() || mutant!(IgnoresLease) {
            return Ok(());
        }
        self.check_serves_on(authority)
    }

    /// Checks that the leader is neither deposed nor recovering from an unclean election.
    pub(crate) fn check_leads(&self) -> Result<(), Error> {
        if self.assignment.handover.is_some() {
            return Err(Error::NotLeader(None));
        }
        if self.assignment.shard.recovering {
            return Err(Unavailable::Recovering.error());
        }
        Ok(())
    }

    /// Checks that the shard has a state machine which can take a command or a query now.
    pub(crate) fn check_machine(&self) -> Result<(), Error> {
        if self.assignment.lineage.is_some() {
            return Err(Error::Invalid(
                "an elastic group cannot have a state machine".to_owned(),
            ));
        }
        if let Some(fault) = self.log.version_fault(self.context) {
            return Err(Unavailable::MachineFailing(fault).error());
        }
        if !self.machine.is_attached() {
            return Err(Error::Invalid(NO_MACHINE.to_owned()));
        }
        let readiness = self.machine.check_ready(self.log.bounds());
        readiness.map_err(Unavailable::error)
    }

    /// Acts on a new state of the shard, in which its replicas or its ISR may have changed.
    pub(crate) fn begin_shard_epoch(&mut self) {
        // A follower that has left the ISR to shut down must learn in time that commits still wait for it.
        for progress in &mut self.leader.followers {
            if self.assignment.is_eligible(progress.node()) && progress.matched.is_some() {
                progress.control.get_or_insert(Control::of(Kind::Probe));
            }
        }
        self.leader.proposals.settle();
        self.extend_leased_end();
        let shard = &self.assignment.shard;
        for &node in shard.replicas.iter().chain(&shard.learners) {
            if node != self.context.me.node && self.leader.follower(node).is_none() {
                self.leader.followers.push(Progress::new(node));
            }
        }
        self.release_answers();
        self.wake_followers();
        self.advance_commit();
        self.report();
    }

    /// Acts on a sync that has made more of the leader's own log durable.
    pub(crate) fn on_synced(&mut self) {
        self.update_charges();
        self.advance_commit();
        if !self.assignment.is_open() {
            self.report();
        }
    }

    /// Does the leader's periodic work. Commits and reports are among it, because followers begin to lag by time alone.
    pub(crate) fn tick(&mut self) {
        if self.log.is_repair_due(self.context.now_ms) {
            self.request_patches();
            if self.machine.is_attached() {
                // An idle applier has to learn that a snapshot would heal the log.
                self.context.events.push(Event::Advanced(self.log.id()));
            }
        }
        self.tick_rounds();
        self.call_missing_followers();
        self.verify_log();
        self.probe_followers();
        self.advance_commit();
        self.report();
    }
}
