//! Maintains the identities of clusters and nodes, and the tombstones of groups.

use super::{ApplyResult, Edit};
use crate::command::Registration;
use crate::entity::*;
use crate::record::Key;
use crate::reply::Reply;
use mutants::mutant;

/// Tombstones per cluster. A broker that was away while more groups were deleted keeps the replicas of the oldest.
const TOMBSTONES_MAX: usize = 100_000;

impl Edit<'_> {
    pub(super) fn identify_cluster(&mut self, id: ClusterId, uuid: String) -> ApplyResult {
        self.cluster(id)?;
        if self.state.cluster_identity(id).is_none() {
            let restored_at = 0;
            let identity = ClusterIdentity { uuid, restored_at };
            self.state.identities.clusters.insert(id, identity);
            self.touched.push(Key::ClusterIdentity(id));
        }
        Ok(Reply::Done)
    }

    /// Whether a restarted broker still has every record that its previous incarnation acknowledged.
    pub(super) fn is_intact(
        &self,
        previous: &Broker,
        registration: &Registration,
        claim: Option<&IdentityClaim>,
    ) -> bool {
        let stopped_cleanly = registration.clean_shutdown_of == Some(previous.epoch);
        let known = self.state.broker_identity(registration.node);
        let known = known.filter(|known| !known.directory.is_empty());
        let Some((known, claim)) = known.zip(claim.filter(|it| !it.directory.is_empty())) else {
            return stopped_cleanly;
        };
        let is_same = known.directory == claim.directory && claim.last_epoch >= known.served_epoch;
        (is_same || mutant!(DirectoryUnchecked)) && (stopped_cleanly || known.durable)
    }

    /// Records the identity that a broker presented when it registered.
    pub(super) fn record_claim(&mut self, key: BrokerKey, claim: Option<IdentityClaim>) {
        let Some(claim) = claim else {
            return self.set_identity(key, None);
        };
        if claim.adopt {
            let mut nodes = self.state.identities.of(key.cluster);
            let owner = nodes.find(|(other, it)| **other != key && it.directory == claim.directory);
            let owner = owner.map(|(owner, _)| *owner);
            drop(nodes);
            owner.into_iter().for_each(|it| self.set_identity(it, None));
        }
        let served_epoch = match (self.state.broker(key), self.state.broker_identity(key)) {
            (_, Some(known)) => known.served_epoch,
            (Some(node), None) if node.liveness != Liveness::Registered => node.epoch,
            _ => 0,
        };
        let identity = BrokerIdentity {
            directory: claim.directory,
            durable: claim.durable,
            served_epoch,
            user: claim.user,
        };
        self.set_identity(key, Some(identity));
    }

    /// Records that `epoch` starts serving, and so writing to the data directory.
    pub(super) fn record_serving(&mut self, key: BrokerKey, epoch: BrokerEpoch) {
        let identity = self.state.broker_identity(key).map(|known| BrokerIdentity {
            served_epoch: epoch,
            ..known.clone()
        });
        self.set_identity(key, identity);
    }

    pub(super) fn set_identity(&mut self, key: BrokerKey, identity: Option<BrokerIdentity>) {
        if self.state.broker_identity(key) == identity.as_ref() {
            return;
        }
        match identity {
            Some(identity) => self.state.identities.nodes.insert(key, identity),
            None => self.state.identities.nodes.remove(&key),
        };
        self.touched.push(Key::BrokerIdentity(key));
    }

    /// Leaves the tombstone of a group. A cluster without an identity may have members that cannot decode it.
    pub(super) fn record_deletion(&mut self, cluster: ClusterId, group: GroupId) {
        if self.state.cluster_identity(cluster).is_none() {
            return;
        }
        let deleted = self.state.identities.deleted.entry(cluster).or_default();
        let oldest = (deleted.len() >= TOMBSTONES_MAX).then(|| deleted.pop_first());
        deleted.insert(group);
        let changed = oldest.flatten().into_iter().chain([group]);
        self.touched
            .extend(changed.map(|group| Key::DeletedGroup(cluster, group)));
    }
}
