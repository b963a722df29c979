//! Whether a broker's data belongs to a cluster, and whether the center has removed a replica that it still stores.

use super::State;
use crate::entity::*;
use crate::record::Record;
use crate::reply::Rejection;
use std::collections::{BTreeMap, BTreeSet};

/// The records of `entity::identity`.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub(crate) struct Identities {
    pub(crate) clusters: BTreeMap<ClusterId, ClusterIdentity>,
    pub(crate) nodes: BTreeMap<BrokerKey, BrokerIdentity>,
    /// Tombstones of groups. No set is empty.
    pub(crate) deleted: BTreeMap<ClusterId, BTreeSet<GroupId>>,
}

impl Identities {
    /// The records, in key order.
    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        let clusters = self.clusters.iter();
        let clusters =
            clusters.map(|(id, identity)| Record::ClusterIdentity(*id, identity.clone()));
        let nodes = self.nodes.iter();
        let nodes = nodes.map(|(key, identity)| Record::BrokerIdentity(*key, identity.clone()));
        let deleted = self.deleted.iter().flat_map(|(cluster, groups)| {
            groups.iter().map(|id| Record::DeletedGroup(*cluster, *id))
        });
        clusters.chain(nodes).chain(deleted)
    }

    /// The nodes of one cluster that have an identity.
    pub(crate) fn of(
        &self,
        cluster: ClusterId,
    ) -> impl Iterator<Item = (&BrokerKey, &BrokerIdentity)> {
        let key = |node| BrokerKey {
            cluster,
            node: BrokerId(node),
        };
        self.nodes.range(key(0)..=key(u32::MAX))
    }
}

impl State {
    pub fn cluster_identity(&self, id: ClusterId) -> Option<&ClusterIdentity> {
        self.identities.clusters.get(&id)
    }

    /// The UUID of a cluster; empty if it has none yet.
    pub fn cluster_uuid(&self, id: ClusterId) -> &str {
        self.cluster_identity(id).map_or("", |known| &known.uuid)
    }

    /// The revision at which a cluster was last restored from a backup; 0 if it never was.
    pub fn restored_at(&self, id: ClusterId) -> u64 {
        self.cluster_identity(id)
            .map_or(0, |known| known.restored_at)
    }

    /// The identity of a node, if its latest run presented one.
    pub fn broker_identity(&self, key: BrokerKey) -> Option<&BrokerIdentity> {
        self.identities.nodes.get(&key)
    }

    /// Whether a cluster was ever created, even one that has been deleted since.
    pub fn has_had_clusters(&self) -> bool {
        self.counters.clusters > 0
    }

    /// Whether the cluster has a tombstone of the group.
    pub fn was_deleted(&self, cluster: ClusterId, group: GroupId) -> bool {
        let deleted = self.identities.deleted.get(&cluster);
        deleted.is_some_and(|groups| groups.contains(&group))
    }

    /// Whether the cluster has a tombstone, or keeps none.
    pub fn may_have_deleted_groups(&self, cluster: ClusterId) -> bool {
        self.cluster_identity(cluster).is_none() || self.identities.deleted.contains_key(&cluster)
    }

    /// Checks that a broker may register with its data as `node` of the cluster `kind:name`, which need not exist.
    ///
    /// # Errors
    /// [`Rejection::Invalid`] for a malformed claim, else [`Rejection::IdentityMismatch`] with both ids.
    pub fn check_claim(
        &self,
        kind: &str,
        name: &str,
        node: BrokerId,
        claim: &IdentityClaim,
    ) -> Result<(), Rejection> {
        claim.validate()?;
        let cluster = self.cluster_named(kind, name).map(|cluster| cluster.id);
        let (presented, known) = (&claim.cluster_uuid, cluster.map(|id| self.cluster_uuid(id)));
        if !presented.is_empty() && known != Some(presented) {
            let found = match known {
                None => "does not exist in this center".to_owned(),
                Some("") => "has no UUID in this center".to_owned(),
                Some(uuid) => format!("is {uuid} in this center"),
            };
            return Err(Rejection::IdentityMismatch(format!(
                "the broker's data belongs to cluster {presented}, but {kind}:{name} {found}"
            )));
        }
        let key = cluster.map(|cluster| BrokerKey { cluster, node });
        let is_known = key.is_some_and(|key| self.broker(key).is_some());
        if presented.is_empty() && claim.has_replicas && !is_known {
            return Err(Rejection::IdentityMismatch(format!(
                "the broker has replicas and no cluster UUID, and this center knows no broker {node} in {kind}:{name}"
            )));
        }
        match key.filter(|_| !claim.adopt && !claim.directory.is_empty()) {
            Some(key) => self.check_directory(key, claim),
            None => Ok(()),
        }
    }

    fn check_directory(&self, key: BrokerKey, claim: &IdentityClaim) -> Result<(), Rejection> {
        let (node, presented) = (key.node, &claim.directory);
        let own = self
            .broker_identity(key)
            .map_or("", |known| &known.directory);
        let mut nodes = self.identities.of(key.cluster);
        let owner = nodes.find(|(other, known)| **other != key && known.directory == *presented);
        // An empty directory replaces a lost disk. A later epoch means that the center's record is from a backup.
        let is_empty = claim.cluster_uuid.is_empty() && !claim.has_replicas;
        let is_newer = self
            .broker(key)
            .is_some_and(|broker| claim.last_epoch > broker.epoch);
        let recorded = match own {
            "" => String::new(),
            own => format!(", whose directory is {own}"),
        };
        let mismatch = match owner {
            Some((owner, _)) => format!("belongs to broker {}, not to", owner.node),
            None if own.is_empty() || own == presented || is_empty || is_newer => return Ok(()),
            None => "does not belong to".to_owned(),
        };
        Err(Rejection::IdentityMismatch(format!(
            "data directory {presented} {mismatch} broker {node}{recorded}"
        )))
    }
}

impl IdentityClaim {
    fn validate(&self) -> Result<(), Rejection> {
        let is_id = |id: &str| {
            let plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
            id.len() <= 64 && id.bytes().all(plain)
        };
        let problem = if !is_id(&self.directory) || !is_id(&self.cluster_uuid) {
            "a directory id or cluster UUID must be at most 64 characters of a-z, A-Z, 0-9 and -"
        } else if self.user.len() > 1_024 {
            "a user name must be at most 1024 bytes"
        } else if self.adopt && self.cluster_uuid.is_empty() {
            "adoption needs the UUID of the cluster"
        } else {
            return Ok(());
        };
        Err(Rejection::Invalid(problem.to_owned()))
    }
}
