//! Validates owners, and releases their claims and instances when they end.

use super::{Edit, Turn};
use crate::entity::*;
use crate::mutation::mutant;
use crate::reply::Refusal;
use std::collections::{BTreeMap, BTreeSet};

impl Edit<'_> {
    /// Rejects an owner that is unknown or not alive.
    pub(super) fn check_owner(
        &self,
        cluster: ClusterId,
        owner: Owner,
        context: &Turn<'_>,
    ) -> Result<(), Refusal> {
        let (node, epoch) = match owner {
            Owner::Node(node, epoch) => (node, epoch),
            Owner::Lease(lease) if (context.lease_lives)(lease) => return Ok(()),
            Owner::Lease(lease) => return Err(Refusal::Unknown(format!("lease {lease}"))),
        };
        let presence = self.state.presence(cluster, node);
        let presence = presence.ok_or_else(|| Refusal::Unknown(format!("node {node}")))?;
        if presence.hidden {
            return Err(Refusal::Hidden(node));
        }
        if presence.epoch != epoch && !mutant!(StaleOwnerAccepted) {
            let current = presence.epoch;
            return Err(Refusal::StaleNode { node, current });
        }
        if !presence.up && !mutant!(FencedOwnerAccepted) {
            return Err(Refusal::NotServing(node));
        }
        Ok(())
    }

    pub(super) fn see_node(
        &mut self,
        cluster: ClusterId,
        node: NodeId,
        presence: Option<Presence>,
    ) {
        let old = self.state.presence(cluster, node);
        let key = Key::Node(node);
        let place = Place { cluster, key };
        match presence {
            Some(presence) => self.put(&place, Entry::Presence(presence)),
            None => self.remove(&place),
        }
        let Some(old) = old.filter(|old| old.up && presence != Some(*old)) else {
            return;
        };
        self.end_owners(Some(cluster), [Owner::Node(node, old.epoch)]);
        self.on_broker_lost(cluster, node);
    }

    /// Removes the owners' claims, instances and queue positions. Equivalent to ending each owner in its own revision,
    /// but a claim with many waiters is rewritten only once.
    pub(super) fn end_owners(
        &mut self,
        cluster: Option<ClusterId>,
        owners: impl IntoIterator<Item = Owner>,
    ) {
        let (mut ends, mut places) = (BTreeMap::new(), BTreeSet::new());
        for owner in owners {
            let owned = self.state.owned_by(cluster, owner);
            if owned.is_empty() || ends.contains_key(&owner) {
                continue;
            }
            self.revision += u64::from(!ends.is_empty());
            ends.insert(owner, self.revision);
            places.extend(owned);
        }
        for place in places {
            match self.entry(&place) {
                Some(Entry::Claim(claim)) => self.remove_owners(&place, claim, &ends),
                Some(Entry::Instance(_)) => self.remove_instance(&place),
                _ => {}
            }
        }
    }
}
