//! Chooses the owners of the shards of assignment groups.
//!
//! Such a shard is stored as a log with one replica, whose leader is the owner, so leases, handovers and epochs work as
//! for any leader. It has no data: instead of electing another replica, the center replaces the replica.

use super::State;
use super::leader_election::Successor;
use crate::constraints::Duty;
use crate::entity::*;

impl State {
    /// The best broker to own a shard of `group`, other than `except`; `None` if no broker may.
    pub(crate) fn best_owner(&self, group: &Group, except: Option<BrokerId>) -> Option<Successor> {
        let rules = &self.options(group.id).rules;
        let waits = self.waits_for_room(group);
        let others = self
            .broker_entries(group.cluster)
            .filter(|entry| Some(entry.node.id) != except)
            .filter(|entry| {
                !waits || entry.room() > self.stopping_under_cap(group, &entry.node).into()
            });
        Successor::best(others.map(|entry| (entry, false)), rules, Duty::Owner)
    }

    /// Returns the shard after its owner, which may not lead any more, is replaced. A live owner that is not stopping
    /// keeps the shard until a broker within its caps can take it: `None`.
    pub(super) fn after_owner_leaves(
        &self,
        group: &Group,
        shard: &Shard,
        owner: &Broker,
        is_alive: bool,
    ) -> Option<Shard> {
        let must_leave = !is_alive || owner.stopping;
        let successor = self.best_owner(group, Some(owner.id));
        let mut after = shard.clone();
        match successor.filter(|successor| must_leave || !successor.rank.is_last_resort) {
            Some(successor) => after.set_owner(successor.leader),
            None if must_leave && self.waits_for_room(group) => after.clear_owner(),
            None if must_leave => {
                after.leader = None;
                after.slots.iter_mut().for_each(|it| it.sync = InSync::No);
            }
            None => return None,
        }
        Some(after)
    }
}

impl Shard {
    /// Whether it is an assignment shard that waits for a broker with room.
    pub fn is_waiting(&self) -> bool {
        self.slots.is_empty()
    }

    /// Makes an assignment shard wait. `preferred` still names its last owner.
    pub(crate) fn clear_owner(&mut self) {
        self.slots.clear();
        self.leader = None;
    }

    /// Makes a broker the owner of an assignment shard.
    pub(crate) fn set_owner(&mut self, owner: Leader) {
        self.slots.clear();
        self.slots.push(Slot {
            node: owner.node,
            role: Role::Member,
            sync: InSync::Yes,
        });
        self.leader = Some(owner);
        self.preferred = owner.node;
    }
}
