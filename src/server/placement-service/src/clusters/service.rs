//! Clusters, their limits and their broker configuration.

use crate::leader::Leader;
use crate::names::{ClusterName, full_name};
use crate::shards::counts::count_shards;
use crate::store::Store;
use crate::{Result, Versioned};
use frontend::audit::{audit_change, wording};
use frontend::error::ServiceError;
use frontend::raft::Caller;
use frontend::server::cluster_name::check_cluster;
use placement_model::entity::*;
use placement_model::unlogged::edit::{LimitsChange, PartialUpdate};
use placement_model::unlogged::health::ShardCounts;
use placement_model::{Command, ConfigChange, Rejection, State};
use rest_types::clusters::ChangedSettings;
use state_machine::auth::{self, marks};
use state_machine::placement::Scan;
use std::collections::BTreeMap;

/// A cluster with its counts.
pub struct Summary {
    pub cluster: Cluster,
    pub uuid: Option<String>,
    pub balance: Balance,
    pub are_moves_paused: bool,
    pub brokers: usize,
    pub groups: usize,
    pub shards: usize,
    /// Shards that differ from their policy.
    pub unhealthy: usize,
}

/// A broker configuration, and the serving brokers in its scope that have and have not applied it.
pub struct Rollout {
    pub config: Config,
    pub in_force: Vec<u32>,
    pub pending: Vec<u32>,
}

#[derive(Clone, Copy)]
pub struct Clusters<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) leader: Leader<'a>,
}

impl Clusters<'_> {
    /// Creates a cluster for its first broker or assignment group.
    pub(crate) async fn find_or_create(self, kind: String, name: String) -> Result<ClusterId> {
        let full_name = ClusterName::full(kind.clone(), name.clone())?;
        Caller::admit_to(&kind, &name)?;
        match self.propose_creation(kind, name).await {
            Err(ServiceError::Placement(Rejection::NameTaken(_))) => {
                self.store.cluster(&full_name).await
            }
            created => Ok(created?.0),
        }
    }

    /// A cluster needs a grant from its first moment, so its mark precedes it. The caller has just read the state.
    async fn propose_creation(self, kind: String, name: String) -> Result<Versioned<ClusterId>> {
        let store = self.store;
        let is_valid = name.len() <= auth::NAME_BYTES_MAX && !name.contains(char::is_control);
        let is_new = is_valid
            && store
                .local()
                .read(|state| state.cluster_named(&kind, &name).is_none());
        let (cluster, users) = (format!("{kind}:{name}"), store.raft.users()?);
        let opened = Some(marks::starts_open(&cluster)).filter(|mark| users.has_mark(mark));
        if is_new && opened.is_none() {
            let mark = marks::needs_grant(&cluster);
            store.raft.set_mark(mark, true, store.deadline).await?;
        }
        let created = store.propose(Command::CreateCluster { name, kind }).await?;
        if let Some(mark) = opened
            && let Err(error) = store.raft.set_mark(mark, false, store.deadline).await
        {
            log::warn!(
                "cluster {cluster} will be open also if it is deleted and created again: {error}"
            );
        }
        Ok(created)
    }

    pub async fn create(self, kind: String, name: String) -> Result<Versioned<ClusterId>> {
        let what = format!("create cluster {:?}", format!("{kind}:{name}"));
        let creating = async {
            check_cluster(&kind, &name)?;
            self.store.read(|_| Caller::admit_to(&kind, &name)).await?;
            let (id, revision) = self.propose_creation(kind, name).await?;
            // The cluster exists either way. Without a UUID it gets one when a broker registers.
            if let Err(failure) = self.ensure_uuid(id).await {
                log::warn!("cluster {} has no UUID yet: {failure}", id.0);
            }
            Ok((id, revision))
        };
        audit_change(&what, creating).await
    }

    /// Returns a cluster's UUID, assigning one if it has none.
    pub(crate) async fn ensure_uuid(self, cluster: ClusterId) -> Result<String> {
        let store = self.store;
        let uuid = |state: &State| state.cluster_uuid(cluster).to_owned();
        let known = store.local().read(uuid);
        if !known.is_empty() {
            return Ok(known);
        }
        let random = replica::peer::random().map_err(frontend::error::ServiceError::internal)?;
        let command = Command::IdentifyCluster {
            cluster,
            uuid: format!("{:032x}", u128::from_be_bytes(random)),
        };
        store.read_at(store.change(command).await?, uuid).await
    }

    pub async fn delete(self, name: &ClusterName, force: bool) -> Result<u64> {
        let store = self.store;
        let deleting = async {
            let cluster = store.cluster(name).await?;
            let has_brokers = (store.local()).read(|state| state.brokers(cluster).next().is_some());
            let entries = (store.raft.published.registry).read(|registry| registry.size(cluster));
            // If there are brokers, the state machine rejects the command and names them.
            if !force && !has_brokers && entries > 0 {
                let content = "names, locks, services or other registry entries".to_owned();
                return Err(Rejection::ClusterNotEmpty(content).into());
            }
            store
                .change(Command::DeleteCluster { cluster, force })
                .await
        };
        let how = if force { " by force" } else { "" };
        audit_change(&format!("delete {name}{how}"), deleting).await
    }

    pub async fn list(self) -> Result<Versioned<Vec<Summary>>> {
        let read = |state: &State| {
            Ok(state
                .clusters()
                .filter(|cluster| Caller::may_read(&full_name(cluster)))
                .map(summarizer(state))
                .collect())
        };
        self.store.read(read).await
    }

    /// Whether [`Self::list`] leaves out a cluster that the caller may not read.
    pub fn hides_any(self) -> bool {
        self.store.local().read(|state| {
            let mut names = state.clusters().map(full_name);
            names.any(|name| !Caller::may_read(&name))
        })
    }

    pub async fn get(self, name: &ClusterName) -> Result<Summary> {
        let read = |state: &State| Ok(summarizer(state)(name.find(state)?));
        Ok(self.store.read(read).await?.0)
    }

    /// Counts a cluster's shards by availability, which depends on the brokers' leases.
    pub(crate) async fn count_shards(self, cluster: ClusterId) -> Result<ShardCounts> {
        let unresponsive = self.leader.unresponsive_brokers(cluster).await?;
        let (local, scan) = (self.store.local(), Scan::new(cluster, None, None));
        Ok(count_shards(
            local,
            scan,
            &local.read(|state| unresponsive.down(state)),
        ))
    }

    pub async fn set_limits(self, name: &ClusterName, limits: Limits) -> Result<u64> {
        self.change_limits(name, limits.into()).await
    }

    pub async fn change_limits(self, name: &ClusterName, change: LimitsChange) -> Result<u64> {
        let what = format!("set the limits of {name} to {}", wording::value(&change));
        let changing = async {
            let cluster = self.store.cluster(name).await?;
            self.leader
                .update(PartialUpdate::Limits(cluster, change))
                .await
        };
        audit_change(&what, changing).await
    }

    pub async fn set_balance(self, name: &ClusterName, balance: Balance) -> Result<u64> {
        let what = format!("make the balance of {name} {}", wording::value(&balance));
        let command = |_: &State, cluster| Ok(Command::SetBalance { cluster, balance });
        self.store.administer(what, name, command).await
    }

    /// The configuration of one broker, or else of all.
    pub async fn config(self, name: &ClusterName, node: Option<BrokerId>) -> Result<Rollout> {
        let cluster = self.store.cluster(name).await?;
        let contacts = self.leader.contacts(cluster).await?;
        Ok(self.store.local().read(|state| {
            let config = state.config(ConfigScope { cluster, node });
            let config = config.cloned().unwrap_or_default();
            let in_scope = state.brokers(cluster).filter(|broker| {
                broker.liveness == Liveness::Serving && node.is_none_or(|id| id == broker.id)
            });
            let (in_force, pending) = in_scope.partition(|broker| {
                (contacts.of(broker))
                    .is_some_and(|last| last.heartbeat.config_version >= config.version)
            });
            let ids = |brokers: Vec<&Broker>| brokers.iter().map(|broker| broker.id.0).collect();
            Rollout {
                in_force: ids(in_force),
                pending: ids(pending),
                config,
            }
        }))
    }

    /// Sets `values`, or removes those that are `None`, if the version is the `expected` one. Returns the new version.
    pub async fn set_config(
        self,
        name: &ClusterName,
        node: Option<BrokerId>,
        mut values: BTreeMap<String, Option<String>>,
        expected: Option<u64>,
    ) -> Result<ChangedSettings> {
        let is_record = |name: &String, value: &mut Option<String>| {
            value.is_some() && placement_model::is_recorded_by_center(name)
        };
        let skipped = Vec::from_iter(values.extract_if(.., is_record).map(|(name, _)| name));
        let is_all_skipped = values.is_empty() && !skipped.is_empty();
        // Values may be secret, so only names are audited.
        let names = wording::value(&values.keys().collect::<Vec<_>>());
        let brokers = wording::nodes(node.map(|broker| broker.0).as_slice());
        let changing = async {
            let cluster = self.store.cluster(name).await?;
            let scope = ConfigScope { cluster, node };
            for (name, value) in &values {
                if let Some(value) = value {
                    scheduler::check_setting(node, name, value)?;
                }
            }
            let command = Command::SetConfig(ConfigChange {
                scope,
                expected,
                values: values.into_iter().collect(),
            });
            let version = |state: &State| state.config(scope).map_or(0, |config| config.version);
            if is_all_skipped {
                self.store.dry_run(command)?;
                return self.store.read(|state| Ok(version(state))).await;
            }
            let revision = self.store.change(command).await?;
            // A later change by another client must not be reported as this one's version.
            Ok((
                self.store.read_at(revision, version).await?.min(revision),
                revision,
            ))
        };
        let what = format!("change settings {names} for {brokers} of {name}");
        let (version, revision) = audit_change(&what, changing).await?;
        for setting in &skipped {
            log::warn!(
                "skipped the setting {setting} for {brokers} of {name}: only the center records it"
            );
        }
        Ok(ChangedSettings {
            version,
            revision,
            skipped,
        })
    }
}

fn summarizer(state: &State) -> impl Fn(&Cluster) -> Summary {
    let mut unhealthy: BTreeMap<GroupId, usize> = BTreeMap::new();
    for shard in state.unhealthy_shards() {
        *unhealthy.entry(shard.group).or_default() += 1;
    }
    move |cluster| {
        let groups = || state.groups_by_name(cluster.id, "");
        Summary {
            cluster: cluster.clone(),
            uuid: (state.cluster_identity(cluster.id)).map(|identity| identity.uuid.clone()),
            balance: state.balance(cluster.id),
            are_moves_paused: state.are_moves_paused(cluster.id),
            brokers: state.brokers(cluster.id).count(),
            groups: groups().count(),
            shards: groups().map(|group| state.shards(group.id).len()).sum(),
            unhealthy: groups().filter_map(|group| unhealthy.get(&group.id)).sum(),
        }
    }
}
