//! Changes a group's policy, rules, settings and number of shards.

use super::ignored_settings;
use super::lost_groups::check_not_lost;
use super::old_owners::keeping_wait;
use super::redis_groups;
use super::service::Groups;
use crate::brokers::clashes::refuse_clash;
use crate::controller::bookings::Booking;
use crate::names::ClusterName;
use crate::{Result, Versioned};
use conventions::compaction::{self, COMPACTION};
use frontend::audit::{Failure, audit_change, wording};
use frontend::error::ServiceError;
use placement_model::entity::PolicyPatch;
use placement_model::entity::*;
use placement_model::unlogged::requests::Update;
use placement_model::{
    Command, GroupChange, NewGroup, PENDING_MIN_ISR, Rejection, STATE_MACHINE, State,
};
use scheduler::Hosts;

/// Maximum attempts of a change that conflicts with concurrent changes.
const ATTEMPTS_MAX: usize = 16;

impl<'a> Groups<'a> {
    /// Changes the given fields and preserves concurrent changes to the others. A `precondition` must accept the group
    /// as it is when the change is applied. Returns the group afterwards.
    pub async fn update<T, E: From<ServiceError> + Failure>(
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
            Ok(change_of(state, group, &update, precondition.is_some())?)
        };
        let updating = async {
            let set = update.settings.iter().filter(|(_, value)| value.is_some());
            scheduler::check_setting_names(set.map(|(name, _)| name))
                .map_err(ServiceError::from)?;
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
                let _booking = self.place_added(&mut change).await?;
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
                        rejection @ (Rejection::StalePolicy | Rejection::Broker { .. }),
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
            let change = |_: &State, group: &Group| {
                GroupChange::of_rules(group.id, keeping_wait(group, rules))
            };
            let (change, _) = self.get(cluster, name, change).await?;
            self.store.change(Command::UpdateGroup(change)).await
        };
        audit_change(&what, changing).await
    }

    /// Places the shards that a change adds, if the cluster has reported memory or has shared hosts.
    async fn place_added(self, change: &mut GroupChange) -> Result<Option<Booking<'a>>> {
        let added = self.store.local().read(|state| {
            let group = state.group(change.group)?;
            let has = u32::try_from(state.shards(group.id).len()).ok()?;
            let rules = change.rules.as_ref().unwrap_or(&group.options.rules);
            let has_memory =
                (state.cluster_load(group.cluster)).is_some_and(|load| load.has_memory);
            let added = NewGroup {
                cluster: group.cluster,
                policy: change.policy.as_ref().unwrap_or(&group.policy).clone(),
                options: GroupOptions {
                    rules: rules.clone(),
                    ..group.options
                },
                shards: change.shards?.checked_sub(has).filter(|more| *more > 0)?,
                ..NewGroup::default()
            };
            (has_memory || Hosts::among(state.brokers(group.cluster), rules).is_some())
                .then_some((has, added))
        });
        let Some((has, added)) = added else {
            return Ok(None);
        };
        let booking = self.place_by_load(&added).await?;
        change.assignment = booking
            .as_ref()
            .map(|booking| booking.assignment().to_vec());
        change.expected_shards.get_or_insert(has);
        Ok(booking)
    }
}

/// The command for an update of a group in its current state. With `is_exact`, it applies only to that state.
pub(super) fn change_of(
    state: &State,
    group: &Group,
    update: &Update,
    is_exact: bool,
) -> Result<GroupChange> {
    let patched = |patch: &PolicyPatch| patch.applied_to(&group.policy);
    if (update.expected.as_ref()).is_some_and(|patch| patched(patch) != group.policy) {
        return Err(Rejection::StalePolicy.into());
    }
    let shards = u32::try_from(state.shards(group.id).len()).unwrap_or(u32::MAX);
    let named_min_isr = update.policy.as_ref().and_then(|patch| patch.min_isr);
    let policy = update.policy.as_ref().map(patched).map(|policy| {
        let awaits_replicas = policy.replicas > group.policy.replicas
            || policy.replicas == group.policy.replicas
                && group.settings.values.contains_key(PENDING_MIN_ISR);
        let default = update.default_min_isr.filter(|_| !awaits_replicas);
        Policy {
            min_isr: named_min_isr.or(default).unwrap_or(policy.min_isr),
            ..policy
        }
    });
    if let Some(Policy {
        replicas, min_isr, ..
    }) = policy
        && named_min_isr.is_none()
        && (1..min_isr).contains(&replicas)
    {
        let message = format!(
            "min_isr must be from 1 to {replicas}, and never falls by itself: name it too, as with --min-isr {replicas}"
        );
        return Err(Rejection::Invalid(message).into());
    }
    if update.shards > Some(shards) {
        check_remapping(group, update)?;
        // `apply` places the added shards, and knows nothing of addresses.
        if policy.as_ref().unwrap_or(&group.policy).replicas > 1 {
            let clashes = state.address_clashes(group.cluster);
            refuse_clash(clashes.into_iter().find(|(node, first)| node != first))?;
        }
    }
    let set = (update.settings.iter()).filter_map(|(name, value)| Some((name, value.as_ref()?)));
    let is_stored = |name: &str| {
        update.settings.get(name).map(Option::as_ref) == Some(group.settings.values.get(name))
    };
    ignored_settings::check(state, (group.cluster, &group.options), set, is_stored)?;
    let is_unconditional =
        !is_exact && update.expected.is_none() && update.expected_settings_version.is_none();
    if is_unconditional
        && policy.is_none()
        && update.shards.is_none()
        && update.settings.is_empty()
        && let Some(rules) = &update.rules
    {
        return Ok(GroupChange::of_rules(
            group.id,
            keeping_wait(group, rules.clone()),
        ));
    }
    // Otherwise the precondition alone would raise the data format.
    let has_settings = group.settings.version > 0 || !update.settings.is_empty();
    let mut change = GroupChange {
        group: group.id,
        expected: Some(group.policy.clone()),
        rules: update.rules.clone().map(|rules| keeping_wait(group, rules)),
        assignment: None,
        policy,
        shards: update.shards,
        expected_shards: is_exact.then_some(shards),
        settings: update.settings.clone(),
        expected_settings: update
            .expected_settings_version
            .or((is_exact && has_settings).then_some(group.settings.version)),
        completes_later: false,
    };
    scheduler::follow_replicas(group, &mut change, named_min_isr.is_some());
    redis_groups::bind_again(state, &mut change, update.policy.as_ref());
    Ok(change)
}

/// Refuses more shards for a group whose keys have a state in their shard, unless the request accepts its loss.
fn check_remapping(group: &Group, update: &Update) -> Result<()> {
    let settings = &group.settings.values;
    let is_compacted =
        (settings.get(COMPACTION)).is_some_and(|text| compaction::lifetime_ms(text).is_some());
    let harm = if update.remap_keys || group.options.is_assignment() || group.options.is_elastic {
        return Ok(());
    } else if settings.contains_key(STATE_MACHINE) {
        "has a state machine, which would lose the state of the keys that then map to other shards"
    } else if is_compacted {
        "is compacted, and no later record or tombstone would replace the values of the keys that then map to other \
         shards"
    } else {
        return Ok(());
    };
    Err(ServiceError::Harmful(format!(
        "group {} {harm}; copy the data to a larger group, or add the shards anyway with \
         --remap-keys (remap_keys in the API)",
        group.name
    )))
}
