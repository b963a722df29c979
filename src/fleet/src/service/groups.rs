//! Shard groups, with their modes and rules.

use super::clashes::{check_addresses, refuse_clash};
use super::clusters::Clusters;
use super::leader::Leader;
use super::load::Load;
use super::lost_groups::{check_not_lost, check_recovered_id};
use super::names::{ClusterName, find_group};
use super::shard_counts::count_shards;
use super::store::Store;
use super::{Page, Placement, Result, Versioned};
use data_path::audit::{audit_change, wording};
use data_path::error::ServiceError;
use data_path::members::features::Feature;
use data_path::raft::reply::FromReply;
use placement_model::entity::*;
use placement_model::unlogged::health::ShardCounts;
use placement_model::{Command, GroupChange, NewGroup, Origin, Rejection, Reply, State, counted};
use rest::groups::{Creation, PolicyPatch, Update};
use state::placement::Scan;
use std::fmt::Display;

/// Maximum attempts of a change that conflicts with concurrent changes.
const ATTEMPTS_MAX: usize = 16;
/// A page ends after this many bytes of settings, because many clients accept only 4 MiB.
const PAGE_SETTINGS_BYTES: usize = 1 << 20;
const RANGE_BYTES: usize = 32;

#[derive(Clone, Copy)]
pub struct Groups<'a> {
    pub(super) store: Store<'a>,
    pub(super) leader: Leader<'a>,
    pub(super) load: Load<'a>,
    pub(super) clusters: Clusters<'a>,
}

impl Groups<'_> {
    pub async fn create(
        self,
        cluster: &ClusterName,
        new: Creation,
    ) -> Result<Versioned<(GroupId, Policy)>> {
        let source = new
            .adopt_from
            .map(|it| format!(" from the data of broker {it}"))
            .unwrap_or_default();
        let what = format!(
            "create group {:?} of {} in {cluster}{source}",
            new.name,
            counted(new.shards, "shard")
        );
        let options = GroupOptions {
            mode: new.mode.unwrap_or_default(),
            is_elastic: new.elastic,
            rules: new.rules.unwrap_or_default(),
        };
        let policy = new.policy.unwrap_or_default().new_policy(options.mode);
        let creating = async {
            scheduler::check_setting_names(new.settings.keys())?;
            let has_options = options.is_assignment() || options.rules != Rules::default();
            let origin = match (new.adopt_from, new.recover_id) {
                (None, None) => Origin::Empty,
                (None, Some(id)) if !has_options => Origin::Recovered(id),
                (None, Some(_)) => {
                    return Err(ServiceError::Invalid(
                        "a group is recovered without a mode or rules; set its rules afterwards",
                    ));
                }
                (Some(source), None) if new.assignment.is_none() && !options.is_assignment() => {
                    Origin::Adopted(source)
                }
                (Some(_), _) => {
                    return Err(ServiceError::Invalid(
                        "only a replicated group adopts data, and without an assignment or a recover_id",
                    ));
                }
            };
            let mut group = NewGroup {
                name: new.name,
                policy: policy.clone(),
                shards: new.shards,
                assignment: new.assignment,
                options,
                origin,
                settings: new.settings,
                ..NewGroup::default()
            };
            group.cluster = self.cluster_for(cluster, &group).await?;
            if has_options {
                self.store.require(Feature::SCHEDULING).await?;
            }
            if origin != Origin::Empty {
                self.store.authorize_takeover(group.cluster)?;
            }
            match origin {
                Origin::Empty => self.create_empty(group).await,
                Origin::Adopted(source) => self.adopt(group, source).await,
                Origin::Recovered(id) => {
                    self.store.require(Feature::IDENTITIES).await?;
                    check_recovered_id(self.store, self.leader, &group, id).await?;
                    self.propose(group).await
                }
            }
        };
        let (id, revision) = audit_change(&what, creating).await?;
        Ok(((id, policy), revision))
    }

    /// Workers create their cluster, so an assignment group that comes before them must do so too.
    async fn cluster_for(self, cluster: &ClusterName, group: &NewGroup) -> Result<ClusterId> {
        match (self.store.cluster(cluster).await, cluster.parts()) {
            (Err(ServiceError::NotFound(_)), Some((kind, name)))
                if group.options.is_assignment()
                    && group.assignment.is_none()
                    && self
                        .store
                        .gate
                        .is_soon_enabled(Feature::INCOMPLETE_GROUPS)
                        .await =>
            {
                group.validated(0)?;
                let id = self
                    .clusters
                    .find_or_create(kind.to_owned(), name.to_owned())
                    .await?;
                self.clusters.ensure_uuid(id).await?;
                self.store.cluster(cluster).await
            }
            (found, _) => found,
        }
    }

    async fn create_empty(self, group: NewGroup) -> Result<Versioned<GroupId>> {
        if self
            .store
            .local()
            .read(|state| state.group_named(group.cluster, &group.name).is_none())
        {
            check_not_lost(self.store, self.leader, group.cluster, &group.name).await?;
        }
        self.store
            .local()
            .read(|state| check_addresses(state, &group))?;
        if group.assignment.is_none()
            && let Some(assignment) = self.place_by_load(&group).await?
        {
            let placed = NewGroup {
                assignment: Some(assignment),
                ..group.clone()
            };
            match self.propose(placed).await {
                // A broker has changed meanwhile.
                Err(ServiceError::Placement(Rejection::Node { .. })) => {}
                created => return created,
            }
        }
        self.propose(group).await
    }

    /// Adopts in one command, or in two while a member may run a version without that command.
    async fn adopt(self, group: NewGroup, source: NodeId) -> Result<Versioned<GroupId>> {
        let alone = group.clone().into_single_replica(source)?;
        if alone.policy == group.policy {
            return self.propose(alone).await;
        }
        if self.store.allows(Feature::ATOMIC_ADOPTION).await {
            return self.propose(group).await;
        }
        let expected = Some(alone.policy.clone());
        let (id, _) = self.propose(alone).await?;
        let change = GroupChange {
            group: id,
            expected,
            policy: Some(group.policy),
            ..GroupChange::default()
        };
        match self.store.change(Command::UpdateGroup(change)).await {
            Ok(revision) => Ok((id, revision)),
            Err(error) => Err(Rejection::Waiting(format!(
                "the group was created with one replica, but adding the others failed \
                 ({error}): update its replicas and min ISR"
            ))
            .into()),
        }
    }

    /// See [`scheduler::place_by_load`].
    async fn place_by_load(self, group: &NewGroup) -> Result<Option<Vec<Vec<NodeId>>>> {
        let (cluster, local) = (group.cluster, self.store.local());
        let load = local.read(|state| state.cluster_load(cluster).copied());
        let summary = if load.is_some_and(|load| load.by_load || load.has_memory) {
            self.load.summary(cluster, 0).await?
        } else {
            None
        };
        let new = (cluster, &group.policy, &group.options);
        let place =
            |state: &State| scheduler::place_by_load(state, new, group.shards, summary.as_ref());
        Ok(local.read(place)?)
    }

    /// Places the shards that a change adds, if the cluster has reported memory. Only then is the data format known to
    /// allow that.
    async fn place_added(self, change: &mut GroupChange) -> Result<()> {
        let added = self.store.local().read(|state| {
            let group = state.group(change.group)?;
            let has = u32::try_from(state.shards(group.id).len()).ok()?;
            let rules = change
                .rules
                .as_ref()
                .unwrap_or(&group.options.rules)
                .clone();
            let added = NewGroup {
                cluster: group.cluster,
                policy: change.policy.as_ref().unwrap_or(&group.policy).clone(),
                options: GroupOptions {
                    rules,
                    ..group.options
                },
                shards: change.shards?.checked_sub(has)?,
                ..NewGroup::default()
            };
            state
                .cluster_load(group.cluster)?
                .has_memory
                .then_some((has, added))
        });
        if let Some((has, added)) = added {
            change.assignment = self.place_by_load(&added).await?;
            change.expected_shards.get_or_insert(has);
        }
        Ok(())
    }

    async fn propose(self, group: NewGroup) -> Result<Versioned<GroupId>> {
        let pool = group
            .options
            .is_assignment()
            .then_some((group.cluster, group.shards));
        self.add_shards(Command::CreateGroup(group), pool).await
    }

    /// Proposes a command that may add some assignment shards to a `pool`. Its caps are enforced only for a valid
    /// command, because that can raise the data format.
    async fn add_shards<T: FromReply<Reply, Placement>>(
        self,
        command: Command,
        pool: Option<(ClusterId, u32)>,
    ) -> Result<Versioned<T>> {
        let mut result = self.store.propose(command.clone()).await;
        match (pool, &result) {
            (Some((cluster, _)), Ok((_, revision))) => {
                self.store.read_at(*revision, |_| ()).await?;
                self.store.enforce_caps(cluster, 0).await;
            }
            (Some((cluster, added)), Err(ServiceError::Placement(Rejection::CapsReached(_)))) => {
                self.store.enforce_caps(cluster, added).await;
                result = self.store.propose(command.clone()).await;
            }
            _ => {}
        }
        match result {
            Err(ServiceError::Placement(rejection)) if rejection.is_lack_of_brokers() => {
                Box::pin(self.complete_later(command, rejection)).await
            }
            result => result,
        }
    }

    /// Repeats a command that was rejected for lack of serving brokers, counting on those that will come.
    async fn complete_later<T: FromReply<Reply, Placement>>(
        self,
        mut command: Command,
        rejection: Rejection,
    ) -> Result<Versioned<T>> {
        let has_clash = |cluster| {
            self.store
                .local()
                .read(|state| !state.address_clashes(cluster).is_empty())
        };
        match &mut command {
            Command::CreateGroup(group)
                if group.origin == Origin::Empty
                    && (group.policy.replicas == 1 || !has_clash(group.cluster)) =>
            {
                group.completes_later = true
            }
            Command::UpdateGroup(change) => change.completes_later = true,
            _ => return Err(rejection.into()),
        }
        // Released scripts repeat this request until their brokers are up, which must not end downgrades.
        if !self
            .store
            .gate
            .is_soon_enabled(Feature::INCOMPLETE_GROUPS)
            .await
        {
            self.store.dry_run(command)?;
            return Err(Rejection::Waiting(format!(
                "{rejection}; doing without absent brokers needs `placement-ctl data-format \
                 raise 4`"
            ))
            .into());
        }
        self.store.propose(command).await
    }

    pub async fn get<T>(
        self,
        cluster: &ClusterName,
        name: &str,
        view: impl FnOnce(&State, &Group) -> T,
    ) -> Result<Versioned<T>> {
        let read = |state: &State, cluster| Ok(view(state, find_group(state, cluster, name)?));
        self.store.read_cluster(cluster, read).await
    }

    /// The groups whose names follow `after`.
    pub async fn list<T>(
        self,
        cluster: &ClusterName,
        after: &str,
        limit: usize,
        view: impl Fn(&State, &Group) -> T,
    ) -> Result<Versioned<Page<T>>> {
        let read = |state: &State, cluster| {
            let mut bytes = 0;
            let limit = state
                .groups_by_name(cluster, after)
                .take(limit)
                .take_while(|group| {
                    bytes += group.settings.bytes() + RANGE_BYTES * state.ranges(group.id).count();
                    bytes <= PAGE_SETTINGS_BYTES
                })
                .count();
            let groups = state.groups_by_name(cluster, after);
            Ok(Page::of(groups.map(|group| view(state, group)), limit))
        };
        self.store.read_cluster(cluster, read).await
    }

    /// Returns a function that counts the shards of a cluster's group by availability.
    pub async fn counter(self, cluster: &ClusterName) -> Result<impl Fn(GroupId) -> ShardCounts> {
        let (cluster, local) = (self.store.cluster(cluster).await?, self.store.local());
        let expired = self.leader.expired_leases(cluster).await?;
        let readiness = self.leader.readiness(cluster, true).await?;
        let down = local
            .read(|state| expired.down(state))
            .with(readiness.unready_leaders());
        Ok(move |group| count_shards(local, Scan::new(cluster, Some(group), None), &down))
    }

    /// Changes the given fields and preserves concurrent changes to the others. A `precondition` must accept the group
    /// as it is when the change is applied. Returns the group afterwards.
    pub async fn update<T, E: From<ServiceError> + Display>(
        self,
        cluster: &ClusterName,
        name: &str,
        update: Update,
        precondition: Option<impl Fn(&State, &Group) -> std::result::Result<(), E>>,
        view: impl FnOnce(&State, &Group) -> T,
    ) -> std::result::Result<Versioned<Option<T>>, E> {
        let decide = |state: &State, group: &Group| -> std::result::Result<_, E> {
            precondition
                .iter()
                .try_for_each(|check| check(state, group))?;
            let patched = |patch: &PolicyPatch| patch.applied_to(&group.policy);
            if (update.expected.as_ref()).is_some_and(|patch| patched(patch) != group.policy) {
                return Err(ServiceError::from(Rejection::StalePolicy).into());
            }
            let shards = u32::try_from(state.shards(group.id).len()).unwrap_or(u32::MAX);
            let policy = update.policy.as_ref().map(patched);
            // `apply` places the added shards, and knows nothing of addresses.
            if update.shards > Some(shards) && policy.as_ref().unwrap_or(&group.policy).replicas > 1
            {
                let clashes = state.address_clashes(group.cluster);
                refuse_clash(clashes.into_iter().find(|(node, first)| node != first))?;
            }
            let is_unconditional = precondition.is_none()
                && update.expected.is_none()
                && update.expected_settings_version.is_none();
            if is_unconditional
                && policy.is_none()
                && update.shards.is_none()
                && update.settings.is_empty()
                && let Some(rules) = &update.rules
            {
                return Ok(GroupChange::of_rules(group.id, rules.clone()));
            }
            // Otherwise the precondition alone would raise the data format.
            let has_settings = group.settings.version > 0 || !update.settings.is_empty();
            Ok(GroupChange {
                group: group.id,
                expected: Some(group.policy.clone()),
                rules: update.rules.clone(),
                assignment: None,
                policy,
                shards: update.shards,
                expected_shards: precondition.as_ref().map(|_| shards),
                settings: update.settings.clone(),
                expected_settings: update
                    .expected_settings_version
                    .or((precondition.is_some() && has_settings).then_some(group.settings.version)),
                completes_later: false,
            })
        };
        let updating = async {
            let set = update.settings.iter().filter(|(_, value)| value.is_some());
            scheduler::check_setting_names(set.map(|(name, _)| name))
                .map_err(ServiceError::from)?;
            if update.rules.is_some() {
                self.store.require(Feature::SCHEDULING).await?;
            }
            if let Some(count) = update.shards {
                let grown = |state: &State, group: &Group| {
                    (count as usize > state.shards(group.id).len()).then_some(group.cluster)
                };
                if let (Some(id), _) = self.get(cluster, name, grown).await? {
                    check_not_lost(self.store, self.leader, id, name).await?;
                }
            }
            let mut last_rejection = Rejection::StalePolicy;
            for _ in 0..ATTEMPTS_MAX {
                let mut change = self.get(cluster, name, decide).await?.0?;
                self.place_added(&mut change).await?;
                let id = change.group;
                let pool = self
                    .store
                    .local()
                    .read(|state| {
                        Some(
                            state
                                .group(id)
                                .filter(|group| group.options.is_assignment())?
                                .cluster,
                        )
                    })
                    .zip(change.shards);
                let ((), revision) = match self.add_shards(Command::UpdateGroup(change), pool).await
                {
                    Err(ServiceError::Placement(
                        rejection @ (Rejection::StalePolicy | Rejection::Node { .. }),
                    )) => {
                        // A concurrent change does not cause the same refusal of a broker twice.
                        if rejection == last_rejection && rejection != Rejection::StalePolicy {
                            break;
                        }
                        last_rejection = rejection;
                        continue;
                    }
                    // The precondition decides again.
                    Err(ServiceError::Placement(Rejection::StaleConfig { .. }))
                        if update.expected_settings_version.is_none() =>
                    {
                        continue;
                    }
                    changed => changed?,
                };
                let read = |state: &State| Some(view(state, state.group(id)?));
                return Ok((self.store.read_at(revision, read).await?, revision));
            }
            Err(ServiceError::from(last_rejection).into())
        };
        // The values of settings may be secret.
        let settings =
            (!update.settings.is_empty()).then(|| Vec::from_iter(update.settings.keys()));
        let changes = serde_json::json!({
            "shards": update.shards, "policy": update.policy, "rules": update.rules, "settings": settings
        });
        let what = format!(
            "change group {name:?} of {cluster}: {}",
            wording::value(&changes)
        );
        audit_change(&what, updating).await
    }

    pub async fn set_rules(self, cluster: &ClusterName, name: &str, rules: Rules) -> Result<u64> {
        let what = format!(
            "set the rules of group {name:?} of {cluster} to {}",
            wording::value(&rules)
        );
        let changing = async {
            let (group, _) = self.get(cluster, name, |_, group| group.id).await?;
            self.store.require(Feature::SCHEDULING).await?;
            self.store
                .change(Command::UpdateGroup(GroupChange::of_rules(group, rules)))
                .await
        };
        audit_change(&what, changing).await
    }

    pub async fn delete(self, cluster: &ClusterName, name: &str) -> Result<u64> {
        let command = |state: &State, cluster| {
            let group = find_group(state, cluster, name)?.id;
            Ok(Command::DeleteGroup { group })
        };
        let what = format!("delete group {name:?} of {cluster}");
        self.store.administer(what, cluster, command).await
    }
}
