//! The driver's calls about the broker's lease, and about the answers that its replicas [have to
//! confirm](super::leader).

use std::ops::Range;

use super::Core;
use super::event::Batch;
use super::key::key;
use super::node::authority::Authority;
use super::node::lease::Lease;
use super::requests::{leading, serving};
use crate::{Error, ShardId};
use mutants::mutant;

/// The result of a request that reads.
pub(crate) struct Answer<T> {
    pub(crate) result: Result<T, Error>,
    /// If set, the result counts only after the [event](super::Event::Confirmed) with this ticket.
    pub(crate) ticket: Option<u64>,
}

/// The result of a read, which may depend on this broker still being the leader.
pub(crate) trait Observation {
    /// Whether it says where the log ends, which a successor could have changed.
    fn shows_end(&self) -> bool {
        true
    }
}

impl Observation for u64 {}

impl Observation for Range<u64> {}

/// The offset at which a reader of all records begins.
pub(crate) struct EarliestOffset(pub(crate) u64);

impl Observation for EarliestOffset {
    fn shows_end(&self) -> bool {
        false
    }
}

impl Observation for Batch {
    fn shows_end(&self) -> bool {
        self.records.is_empty() && !self.is_last && !mutant!(ReadsEndWithoutRound)
    }
}

impl Core {
    /// Lets leaders serve during a [`Lease::Outage`].
    pub(crate) fn serve_without_center(&mut self) {
        self.context.leases.options.serves_without_center = true;
    }

    /// Has leaders confirm their answers under the lease too.
    pub(crate) fn always_confirm(&mut self) {
        self.context.leases.options.always_confirms = true;
    }

    /// Sets the state of the lease. Call it at each tick, and right before each request.
    pub(crate) fn set_lease(&mut self, lease: Lease) {
        let context = &mut self.context;
        let previous = std::mem::replace(&mut context.leases.own, lease);
        if lease == Lease::Held {
            context.leases.has_missed_deposal = false;
            context.has_new_upstreams |= !std::mem::take(&mut context.called_followers).is_empty();
        }
        if previous.allows_confirmations() == lease.allows_confirmations() {
            return;
        }
        // The leader of an idle shard would otherwise go by an old position.
        for replica in self.replicas.values_mut() {
            if let Some(mut following) = replica.following(context) {
                following.send_position();
            }
        }
    }

    /// The authority of this broker's leaders, as of the last [`Core::set_lease`].
    pub(crate) fn authority(&self) -> Authority {
        self.context.authority()
    }

    /// The authority for a public call, with which the driver says whether the lease holds.
    pub(super) fn authority_given(&self, has_lease: bool) -> Authority {
        self.context.leases.authority_given(has_lease)
    }

    /// Runs a `request` that reads the shard `id`, and passes it the current authority. A result that depends on
    /// the end of the log begins a round, unless the lease suffices. Without a lease every result does, because the
    /// shard may have been deleted.
    pub(crate) fn answer<T: Observation>(
        &mut self,
        id: ShardId,
        request: impl FnOnce(&mut Core, Authority) -> Result<T, Error>,
    ) -> Answer<T> {
        let authority = self.authority();
        let result = request(self, authority);
        let shows_end = match &result {
            Ok(observation) => observation.shows_end(),
            Err(error) => matches!(error, Error::OutOfRange(_)),
        };
        let is_unleased =
            result.is_ok() && authority == Authority::AllReplicas && !mutant!(ReadsEndWithoutRound);
        let needs_round = shows_end && authority.needs_rounds() || is_unleased;
        let leading = leading(&mut self.replicas, &mut self.context, id);
        let Some(mut leading) = leading.filter(|_| needs_round) else {
            return Answer {
                result,
                ticket: None,
            };
        };
        let ticket = leading.context.next_sequence();
        let held = leading.hold_answer(ticket, None);
        Answer {
            ticket: held.is_ok().then_some(ticket),
            result: held.and(result),
        }
    }

    /// Where the records of a shard begin. Each replica that can be elected has the floor of every completed deletion,
    /// so a new leader knows that before it knows what is committed.
    pub(crate) fn earliest_offset(
        &mut self,
        id: ShardId,
        authority: Authority,
    ) -> Result<EarliestOffset, Error> {
        let log = serving(&mut self.replicas, &mut self.context, id, authority)?.log;
        Ok(EarliestOffset(log.start().max(log.floor())))
    }

    /// Whether a read at `offset` would return neither records nor an error, and more records may follow.
    pub(crate) fn is_at_end(&mut self, id: ShardId, offset: u64) -> bool {
        let authority = self.authority();
        self.committed_offsets(id, authority)
            .is_ok_and(|committed| committed.end == offset)
            && !self.is_sealed(id)
            && (authority.is_leased()
                || leading(&mut self.replicas, &mut self.context, id)
                    .is_some_and(|leading| leading.check_confirmable().is_ok()))
    }

    /// The broker that has replaced this one as the leader of a shard, if only a peer has said so.
    pub(crate) fn successor(&self, id: ShardId) -> Option<u32> {
        let replica = self.replicas.get(&key(id))?;
        replica.followed().or_else(|| replica.leader()?.successor())
    }

    /// Whether this broker alone has lost the center: it has heard of its fence, its peers have their leases, its view
    /// has it lead a shard that it has lost, or it has lost its followers too.
    pub(crate) fn is_cut_off(&self) -> bool {
        let context = &self.context;
        !context.peer(context.me.node).is_live
            || context.leases.is_cut_off(context.now_ms)
            || context.leases.has_missed_deposal
            || context.contacts.is_isolated()
    }
}
