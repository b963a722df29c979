//! Creates, reads and deletes shard groups.

use super::ignored_settings;
use super::lost_groups::{check_not_lost, check_recovered_id};
use super::redis_groups;
use crate::brokers::clashes::check_addresses;
use crate::clusters::service::Clusters;
use crate::controller::bookings::Booking;
use crate::leader::Leader;
use crate::load::service::Load;
use crate::names::{ClusterName, find_group, replaced};
use crate::shards::counts::count_shards;
use crate::store::Store;
use crate::{Page, Placement, Result, Versioned};
use frontend::audit::audit_change;
use frontend::error::ServiceError;
use frontend::raft::reply::FromReply;
use placement_model::entity::*;
use placement_model::unlogged::health::ShardCounts;
use placement_model::unlogged::requests::Creation;
use placement_model::{Command, NewGroup, Origin, Rejection, Reply, State, counted};
use state_machine::placement::Scan;

/// A page ends after this many bytes of settings, because many clients accept only 4 MiB.
const PAGE_SETTINGS_BYTES: usize = 1 << 20;
const RANGE_BYTES: usize = 32;

#[derive(Clone, Copy)]
pub struct Groups<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) leader: Leader<'a>,
    pub(crate) load: Load<'a>,
    pub(crate) clusters: Clusters<'a>,
}

impl<'a> Groups<'a> {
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
        let patch = new.policy.unwrap_or_default();
        let mut policy = patch.new_policy(options.mode);
        let creating = async {
            scheduler::check_setting_names(new.settings.keys())?;
            if new.recover_id.is_none() {
                crate::plain_text::check_group_name(&new.name)?;
            }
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
            // A recovered group gets the settings that it had.
            let is_recovered = matches!(origin, Origin::Recovered(_));
            self.store.local().read(|state| {
                let target = (group.cluster, &group.options);
                // A program that creates its groups at each start expects the refusal of a taken name.
                let exists = state.group_named(group.cluster, &group.name).is_some();
                let is_stored = |_: &str| is_recovered || exists;
                ignored_settings::check(state, target, group.settings.iter(), is_stored)
            })?;
            let bind =
                |state: &State| redis_groups::bind_new(state, &mut group, patch.min_isr.is_some());
            self.store.local().read(bind);
            policy = group.policy.clone();
            self.await_old_owners(&mut group).await?;
            if origin != Origin::Empty {
                self.store.authorize_takeover(group.cluster)?;
            }
            match origin {
                Origin::Empty => self.create_empty(group).await,
                Origin::Adopted(_) => self.propose(group).await,
                Origin::Recovered(id) => {
                    check_recovered_id(self.store, self.leader, &group, id).await?;
                    let exists = self.store.local().read(|state| state.group(id).is_some());
                    match self.propose(group).await {
                        Err(ServiceError::Placement(
                            shortage @ Rejection::TooFewBrokers { .. },
                        )) if exists => Err(ServiceError::Harmful(format!(
                            "{shortage}; a group that exists keeps its policy, so start more brokers, or first \
                                 lower its replicas with `placement-ctl group update`"
                        ))),
                        recovered => recovered,
                    }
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
                if group.options.is_assignment() && group.assignment.is_none() =>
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
            && let Some(booking) = self.place_by_load(&group).await?
        {
            let placed = NewGroup {
                assignment: Some(booking.assignment().to_vec()),
                ..group.clone()
            };
            match self.propose(placed).await {
                // A broker has changed meanwhile.
                Err(ServiceError::Placement(Rejection::Broker { .. })) => {}
                created => return created,
            }
        }
        self.propose(group).await
    }

    /// See [`scheduler::place_by_load`]. Later placements count the result until the booking is dropped.
    pub(crate) async fn place_by_load(self, group: &NewGroup) -> Result<Option<Booking<'a>>> {
        let (cluster, local) = (group.cluster, self.store.local());
        let load = local.read(|state| state.cluster_load(cluster).copied());
        let summary = if load.is_some_and(|load| load.by_load || load.has_memory) {
            self.load.summary(cluster, 0).await?
        } else {
            None
        };
        let new = (cluster, &group.policy, &group.options);
        let bookings = &self.leader.controller.bookings;
        Ok(bookings.book(cluster, |booked| {
            local.read(|state| {
                scheduler::place_by_load(state, new, group.shards, summary.as_ref(), booked)
            })
        })?)
    }

    async fn propose(self, group: NewGroup) -> Result<Versioned<GroupId>> {
        let pool = group
            .options
            .is_assignment()
            .then_some((group.cluster, group.shards));
        self.add_shards(Command::CreateGroup(group), pool).await
    }

    /// Proposes a command that may add some assignment shards to a `pool`.
    pub(crate) async fn add_shards<T: FromReply<Reply, Placement>>(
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
        let unresponsive = self.leader.unresponsive_brokers(cluster).await?;
        let readiness = self.leader.readiness(cluster, true).await?;
        let down = local
            .read(|state| unresponsive.down(state))
            .with(controller::health::unready_shards(&readiness));
        Ok(move |group| count_shards(local, Scan::new(cluster, Some(group), None), &down))
    }

    pub async fn delete(self, cluster: &ClusterName, name: &str) -> Result<u64> {
        self.delete_expecting(cluster, name, None).await
    }

    /// Deletes a group, unless it has another `id`, as one that was created again has.
    pub async fn delete_expecting(
        self,
        cluster: &ClusterName,
        name: &str,
        id: Option<u64>,
    ) -> Result<u64> {
        let command = |state: &State, cluster| {
            let group = find_group(state, cluster, name)?.id;
            if id.is_some_and(|id| id != u64::from(group.0)) {
                return Err(replaced(format_args!("group {name:?}")));
            }
            Ok(Command::DeleteGroup { group })
        };
        let what = format!("delete group {name:?} of {cluster}");
        self.store.administer(what, cluster, command).await
    }
}
