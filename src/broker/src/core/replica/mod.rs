//! One replica: its role, and the parts that outlast a role. The methods here change the role, or concern all roles.
//! What only a leader or a follower does is in [`Leading`] and [`Following`].

mod compaction;
mod handover;
mod machine;
mod maintenance;
mod set;
mod status;

use mutants::mutant;
use placement_client::cluster::{IsrMember, Lineage, Policy, Shard};

pub(crate) use self::machine::Feed;
pub(super) use self::set::Replicas;
use self::set::Sleep;
use super::assertions::CHECKS_OFFSETS;
use super::context::Context;
use super::event::Event;
use super::follower::{Follower, Following};
use super::leader::{Leader, Leading, Rounds};
use super::message::{Departure, Position, Sender, Update};
use super::node::authority::Authority;
use super::node::outbox::{Link, Queue};
use super::shard::Traffic;
use super::shard::assignment::{Assignment, Source};
use super::shard::log::ReplicaLog;
use super::shard::machine::MachineSlot;
use super::shard::pending::PendingAppends;
use crate::cause::Unknown;
use crate::{Error, ShardId};

/// This broker's replica of one shard.
pub(super) struct Replica {
    role: Role,
    pub(super) assignment: Assignment,
    pub(super) log: ReplicaLog,
    pub(super) pending: PendingAppends,
    machine: MachineSlot,
    pub(super) traffic: Traffic,
    /// Scans pass over the replica until this time, unless its shard changes.
    rests_until_ms: u64,
    /// Only [`Replicas`] changes this field, together with its index.
    sleep: Sleep,
}

/// What a replica does in its shard.
enum Role {
    /// The layout does not list the replica. Its log stays until the center confirms the removal.
    Unassigned,
    /// The shard has no leader, or an earlier registration of this broker still leads it.
    Idle,
    Leader(Box<Leader>),
    Follower(Follower),
}

/// Whether two states of a shard need the same links between brokers.
fn has_same_peers(old: &Shard, new: &Shard) -> bool {
    (old.leader, old.leader_node_epoch) == (new.leader, new.leader_node_epoch)
        && (&old.replicas, &old.learners) == (&new.replicas, &new.learners)
}

impl Replica {
    /// Opens a replica from the storage, without a role.
    pub(super) fn open(id: ShardId, context: &mut Context) -> Replica {
        Replica {
            role: Role::Unassigned,
            assignment: Assignment::default(),
            log: ReplicaLog::open(id, context),
            pending: PendingAppends::default(),
            machine: MachineSlot::default(),
            traffic: Traffic::default(),
            rests_until_ms: 0,
            sleep: Sleep::Awake,
        }
    }

    pub(super) fn is_assigned(&self) -> bool {
        !matches!(self.role, Role::Unassigned)
    }

    /// The leader's state, if this replica leads.
    pub(super) fn leader(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    /// The broker that this replica follows, if any.
    pub(super) fn followed(&self) -> Option<u32> {
        matches!(self.role, Role::Follower(_)).then_some(self.assignment.shard.leader)
    }

    /// Borrows what a leader works on, if this replica leads.
    pub(super) fn leading<'a>(&'a mut self, context: &'a mut Context) -> Option<Leading<'a>> {
        let Role::Leader(leader) = &mut self.role else {
            return None;
        };
        Some(Leading {
            leader,
            assignment: &mut self.assignment,
            log: &mut self.log,
            pending: &mut self.pending,
            machine: &self.machine,
            traffic: &mut self.traffic,
            context,
        })
    }

    /// Borrows what a follower works on, if this replica follows.
    pub(super) fn following<'a>(&'a mut self, context: &'a mut Context) -> Option<Following<'a>> {
        let Role::Follower(follower) = &mut self.role else {
            return None;
        };
        Some(Following {
            follower,
            assignment: &self.assignment,
            log: &mut self.log,
            pending: &mut self.pending,
            machine: &mut self.machine,
            traffic: &mut self.traffic,
            context,
        })
    }

    /// Takes the shard's state from a layout. A newer state is taken up now, or else after a handover.
    pub(super) fn assign(
        &mut self,
        shard: &Shard,
        lineage: Option<&Lineage>,
        policy: Policy,
        context: &mut Context,
    ) {
        // The center keeps the eligible replicas of a shard without a leader when the min ISR is lowered, so a deposed
        // leader must not commit with fewer replicas in its handover.
        let is_deposed =
            shard.leader == 0 && self.leader().is_some() && !mutant!(LowersMinIsrInHandover);
        let least = if is_deposed {
            self.assignment.min_isr
        } else {
            0
        };
        self.assignment.min_isr = least.max(policy.min_isr as usize);
        self.assignment.replicas_wanted = policy.replicas as usize;
        // The response to a proposal may arrive before the watch delivers the same change.
        let known_epoch = self.assignment.shard.shard_epoch;
        // A peer's state lacks the lineage, so the layout with that state is taken up too.
        let is_known = match self.assignment.source {
            Source::Center => self.is_assigned() && shard.shard_epoch <= known_epoch,
            Source::Peer => shard.shard_epoch < known_epoch,
        };
        if is_known {
            if shard.shard_epoch == known_epoch {
                self.assignment.shard.elr.clone_from(&shard.elr);
            }
            return;
        }
        self.rests_until_ms = 0;
        self.assignment.source = Source::Center;
        if !self.defer(shard, lineage, context) {
            self.take_up(shard, lineage, context);
        }
    }

    /// Takes the center's state of the shard from its `leader`, if that makes this replica a follower in a later epoch.
    /// Such states are committed and ordered, so this is as safe as an early layout. Returns whether it did.
    pub(super) fn adopt(
        &mut self,
        leader: IsrMember,
        state: &Shard,
        context: &mut Context,
    ) -> bool {
        let handover = self.assignment.handover.as_deref();
        let newest = handover.map_or(&self.assignment.shard, |handover| &handover.next);
        let own_epoch = self.assignment.shard.leader_epoch;
        let is_newer = if mutant!(AdoptsOlderStates) {
            state.leader_epoch != own_epoch
        } else {
            state.shard_epoch > newest.shard_epoch && state.leader_epoch > own_epoch
        };
        let me = &context.me.node;
        let follows = (state.leader, state.leader_node_epoch) == (leader.node, leader.epoch)
            && leader.node != *me
            && (state.replicas.contains(me) || state.learners.contains(me));
        let is_taken = self.is_assigned()
            && context.leases.options.serves_without_center
            && follows
            && is_newer
            && !mutant!(AdoptsNoState);
        if is_taken {
            context.leases.has_missed_deposal |= newest.leader == *me;
            let lineage = self.assignment.lineage.clone();
            self.rests_until_ms = 0;
            self.assignment.source = Source::Peer;
            self.take_up(state, lineage.as_deref(), context);
        }
        is_taken
    }

    /// Puts a state of the shard into effect.
    fn take_up(&mut self, shard: &Shard, lineage: Option<&Lineage>, context: &mut Context) {
        self.end_handover(context);
        if let Some(former) = self.followed().filter(|former| *former != shard.leader) {
            self.queue_departure(former, context);
        }
        self.track_machine_out_of_sync(context);
        let old = &self.assignment.shard;
        let is_new_epoch = !self.is_assigned() || shard.leader_epoch != old.leader_epoch;
        context.has_lost_peers |= self.is_assigned() && !has_same_peers(old, shard);
        // The layout has come before the response to the leader's proposal, or the center has changed the ISR itself.
        let is_same_isr =
            old.isr.len() == shard.isr.len() && old.isr.iter().all(|node| shard.isr.contains(node));
        if self.leader().is_some() && !is_new_epoch && !is_same_isr {
            context
                .events
                .push(Event::isr_changed(self.log.id(), &old.isr, &shard.isr));
        }
        self.assignment.shard = shard.clone();
        self.assignment.lineage = lineage.cloned().map(Box::new);
        if is_new_epoch {
            self.begin_leader_epoch(context);
        }
        if is_new_epoch || !self.assignment.is_open() {
            context.events.push(Event::Advanced(self.log.id()));
        }
        if let Some(mut leading) = self.leading(context) {
            leading.begin_shard_epoch();
        }
    }

    /// Takes the role that the assignment's leader epoch gives this replica.
    fn begin_leader_epoch(&mut self, context: &mut Context) {
        let carried = self.end_rounds_or_carry(context);
        self.log.cancel_staging(context);
        // The new leader must check the whole log, and not only its synced part.
        if !self.log.is_synced() {
            self.log.await_sync(context);
        }
        let Shard {
            leader,
            leader_epoch,
            leader_node_epoch,
            ..
        } = self.assignment.shard;
        let activity = if (leader, leader_node_epoch) == (context.me.node, context.me.epoch) {
            self.log.drop_staged(context);
            // After an unclean election, the log of a sealed shard may have records that were never committed.
            let sealed_end = self
                .assignment
                .sealed_end()
                .filter(|end| self.log.end() > *end);
            let sealed_end = sealed_end.map(|end| self.log.batch_start(end, context));
            if let Some(end) = sealed_end.or(self.log.held_from(self.log.end(), context)) {
                let _ = self
                    .log
                    .truncate(end, &mut self.pending, &mut self.machine, context);
            }
            if self.log.is_partly_copied() {
                self.log.accept_partial_copy(context);
            }
            self.role = Role::Leader(Box::new(Leader::new(
                self.log.end(),
                leader_epoch,
                context.now_ms,
                carried,
            )));
            format!("leads from offset {}", self.log.end())
        } else if leader == 0 || leader == context.me.node {
            self.role = Role::Idle;
            "waits for a leader".to_owned()
        } else {
            self.role = Role::Follower(Follower::new(context.now_ms));
            format!("follows broker {leader}")
        };
        let text = format!("{activity}, in leader epoch {leader_epoch}");
        context.events.push(Event::Notice(self.log.id(), text));
        if let Some(mut following) = self.following(context) {
            following.begin_handshake();
        }
    }

    /// Ends the role of a replica that the layout no longer lists. That alone is no reason to delete its log, because a
    /// restored center may not know of it.
    pub(super) fn unassign(&mut self, context: &mut Context) {
        if !self.is_assigned() {
            return;
        }
        if let Some(former) = self.followed() {
            self.queue_departure(former, context);
        }
        self.end_rounds(context);
        self.role = Role::Unassigned;
        context.has_lost_peers = true;
        self.log.cancel_staging(context);
        self.pending.abandon(0, Unknown::Unassigned, context);
        self.pending.release_charges(context);
        self.end_handover(context);
        let id = self.log.id();
        context
            .events
            .push(Event::Notice(id, Unknown::Unassigned.to_string()));
        context.events.push(Event::Advanced(id));
    }

    /// Takes the answers that wait for a round if this replica also leads the very next epoch, so that no other broker
    /// can have led in between. Otherwise fails them.
    fn end_rounds_or_carry(&mut self, context: &mut Context) -> Rounds {
        let next = &self.assignment.shard;
        let leads_next =
            (next.leader, next.leader_node_epoch) == (context.me.node, context.me.epoch);
        match &mut self.role {
            Role::Leader(leader) if leads_next && leader.epoch() + 1 == next.leader_epoch => {
                leader.carry_answers()
            }
            _ => {
                self.end_rounds(context);
                Rounds::default()
            }
        }
    }

    /// Fails the answers that wait for a round, because the leadership ends.
    fn end_rounds(&mut self, context: &mut Context) {
        if let Role::Leader(leader) = &mut self.role {
            leader.abandon_rounds(&Error::NotLeader(None), context);
        }
    }

    /// Queues a [`Departure`] for broker `former`, if that may go on leading without the center.
    fn queue_departure(&self, former: u32, context: &mut Context) {
        if context.peer(former).serves_without_center {
            let link = Link::ToLeader(former);
            context.outboxes.queue(link, self.log.id(), Queue::Main);
        }
    }

    /// The message that tells a former leader that this replica does not follow it.
    pub(super) fn departure(&self, context: &mut Context) -> Departure {
        // In a handover, the state in effect is not one of the center's.
        let is_calling = self.leader().is_some()
            && self.assignment.handover.is_none()
            && context.authority() == Authority::AllReplicas;
        Departure {
            shard: self.log.id(),
            leader_epoch: self.assignment.shard.leader_epoch,
            leader: self.assignment.shard.leader,
            sequence: context.next_sequence(),
            state: is_calling.then(|| self.assignment.shard.clone().into()),
        }
    }

    /// Discards the log of an unassigned replica. Returns whether it did.
    pub(super) fn discard(&mut self, context: &mut Context) -> bool {
        if self.is_assigned() {
            return false;
        }
        self.log.drop_staged(context);
        self.log
            .restart(0, None, &mut self.pending, &mut self.machine, context)
            .is_ok()
    }

    /// Passes a follower's position to the leader.
    pub(super) fn receive_position(
        &mut self,
        sender: Sender,
        position: Position,
        context: &mut Context,
    ) {
        if self.leader().is_some() {
            self.learn_epoch(position.leader_epoch, context);
        }
        if let Some(mut leading) = self.leading(context) {
            leading.receive_position(sender, position);
        }
    }

    /// Passes an update to the follower, if the registration that leads the shard has sent it.
    pub(super) fn receive_update(
        &mut self,
        from: IsrMember,
        update: Update,
        context: &mut Context,
    ) {
        let shard = &self.assignment.shard;
        if self.followed() != Some(from.node) && update.leader_epoch <= shard.leader_epoch {
            // Any former leader may be waiting for this replica, in a handover or in a round.
            context
                .outboxes
                .queue(Link::ToLeader(from.node), self.log.id(), Queue::Main);
        }
        if (from.node, from.epoch) != (shard.leader, shard.leader_node_epoch) {
            return;
        }
        self.learn_epoch(update.leader_epoch, context);
        if let Some(mut following) = self.following(context) {
            following.receive_update(update);
        }
    }

    /// Asserts what holds for a replica between any two calls of the core.
    pub(super) fn assert_invariants(&self) {
        self.log.assert_invariants();
        self.pending.assert_invariants();
        match &self.role {
            Role::Leader(leader) => {
                assert_eq!(leader.epoch(), self.assignment.shard.leader_epoch);
                assert!(!self.log.is_staging() && !self.log.is_installing());
                leader.assert_invariants();
            }
            Role::Follower(follower) => follower.assert_invariants(&self.log),
            Role::Unassigned | Role::Idle => {}
        }
        if CHECKS_OFFSETS {
            self.log.assert_offsets();
            self.pending.assert_offsets(self.log.bounds());
            if let Some(leader) = self.leader() {
                leader.assert_offsets(&self.log);
            }
        }
    }
}
