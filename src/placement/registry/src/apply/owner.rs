//! Validates owners, and releases their claims and instances when they end.

use super::{CommandContext, Edit};
use crate::entity::*;
use crate::reply::Rejection;
use mutants::mutant;
use std::collections::{BTreeMap, BTreeSet};

impl Edit<'_> {
    /// Rejects an owner that is unknown or not alive.
    pub(super) fn check_owner(
        &self,
        cluster: ClusterId,
        owner: Owner,
        context: &CommandContext<'_>,
    ) -> Result<(), Rejection> {
        let (node, epoch) = match owner {
            Owner::Node(node, epoch) => (node, epoch),
            Owner::Lease(lease) if (context.lease_lives)(lease) => return Ok(()),
            Owner::Lease(lease) => return Err(Rejection::Unknown(format!("lease {lease}"))),
        };
        let presence = self.state.presence(cluster, node);
        let presence = presence.ok_or_else(|| Rejection::Unknown(format!("node {node}")))?;
        if presence.hidden {
            return Err(Rejection::Hidden(node));
        }
        if presence.epoch != epoch && !mutant!(StaleOwnerAccepted) {
            let current = presence.epoch;
            return Err(Rejection::StaleNode { node, current });
        }
        if !presence.up && !mutant!(FencedOwnerAccepted) {
            return Err(Rejection::NotServing(node));
        }
        Ok(())
    }

    pub(super) fn update_presence(
        &mut self,
        cluster: ClusterId,
        node: BrokerId,
        presence: Option<Presence>,
    ) {
        let old = self.state.presence(cluster, node);
        let key = Key::Broker(node);
        let entry_key = EntryKey { cluster, key };
        match presence {
            Some(presence) => self.put(&entry_key, Entry::Presence(presence)),
            None => self.remove(&entry_key),
        }
        let Some(old) = old.filter(|old| old.up && presence != Some(*old)) else {
            return;
        };
        self.end_owners(Some(cluster), [Owner::Node(node, old.epoch)]);
        self.on_broker_lost(cluster, node);
    }

    pub(super) fn retire_worker(&mut self, cluster: ClusterId, node: BrokerId) {
        let Some(old) = self.state.presence(cluster, node).filter(|old| old.up) else {
            return;
        };
        let key = Key::Broker(node);
        self.put(
            &EntryKey { cluster, key },
            Entry::Presence(Presence { up: false, ..old }),
        );
        self.end_owners(Some(cluster), [Owner::Node(node, old.epoch)]);
        self.skip_turn(cluster, node);
        self.fail_receipts(cluster, node);
    }

    /// Removes the owners' claims, instances and queue positions. Equivalent to ending each owner in its own revision,
    /// but a claim with many waiters is rewritten only once.
    pub(super) fn end_owners(
        &mut self,
        cluster: Option<ClusterId>,
        owners: impl IntoIterator<Item = Owner>,
    ) {
        let (mut ends, mut entry_keys) = (BTreeMap::new(), BTreeSet::new());
        for owner in owners {
            let owned = self.state.owned_by(cluster, owner);
            if owned.is_empty() || ends.contains_key(&owner) {
                continue;
            }
            self.revision += u64::from(!ends.is_empty());
            ends.insert(owner, self.revision);
            entry_keys.extend(owned);
        }
        for entry_key in entry_keys {
            match self.entry(&entry_key) {
                Some(Entry::Claim(claim)) => self.remove_owners(&entry_key, claim, &ends),
                Some(Entry::Instance(_)) => self.remove_instance(&entry_key),
                _ => {}
            }
        }
    }
}
