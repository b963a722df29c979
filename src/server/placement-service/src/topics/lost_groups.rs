//! Keeps empty shards from taking the place of those that a restore of the center has lost, and tells those groups from
//! the ones that an administrator has already created anew.

use crate::Result;
use crate::controller::calls;
use crate::leader::Leader;
use crate::store::Store;
use controller::Host;
use controller::health::lost_groups;
use conventions::detail::LostGroup;
use placement_model::entity::{Broker, ClusterId, Group, GroupId, Liveness, Millis};
use placement_model::unlogged::health::Readiness;
use placement_model::{NewGroup, Rejection, State};
use tokio::time::{Duration, Instant, sleep};

/// How long a request waits for the report of a broker before it is rejected.
const REPORT_WAIT: Duration = Duration::from_secs(1);
const REPORT_POLL: Duration = Duration::from_millis(50);
/// For how long the first report of a broker is awaited. A broker that sends none must not keep groups from being made.
const FIRST_REPORT_MS: Millis = 10_000;

/// A restore skips [`state_machine::bump::IDS`] ids. So a group whose id is this far above that of a lost one was
/// created after the restore, and is not another lost one that was recovered.
const RESTORE_GAP_MIN: u32 = state_machine::bump::IDS / 2;

/// The groups that brokers report as lost, by what has become of them.
pub(crate) struct LostGroups {
    /// The groups that have yet to be recovered.
    pub(crate) missing: Vec<LostGroup>,
    /// The groups whose place a later group has taken, which was an administrator's choice.
    pub(crate) replaced: Vec<LostGroup>,
}

impl LostGroups {
    pub(crate) fn of(state: &State, cluster: ClusterId, readiness: &Readiness) -> LostGroups {
        let (mut replaced, others): (Vec<_>, Vec<_>) = lost_groups(readiness)
            .into_iter()
            .partition(|lost| has_later_namesake(state, cluster, lost));
        let (nameless, mut missing): (Vec<_>, Vec<_>) = others
            .into_iter()
            .partition(|lost| lost.name.is_empty() && state.group(GroupId(lost.id)).is_none());
        // Brokers of version 0.6.0 stored no names, so any group created since the restore may be the successor.
        let is_candidate = |group: &&Group| {
            !group.options.is_assignment() && replaced.iter().all(|lost| lost.name != group.name)
        };
        let have_successors = nameless.iter().rev().enumerate().all(|(taken, lost)| {
            let first = GroupId(lost.id.saturating_add(RESTORE_GAP_MIN));
            let later = state.groups_between(first, GroupId(u32::MAX));
            let mut candidates = later
                .filter(|group| group.cluster == cluster)
                .filter(is_candidate);
            candidates.nth(taken).is_some()
        });
        if have_successors {
            replaced.extend(nameless);
        } else {
            missing.extend(nameless);
        }
        LostGroups { missing, replaced }
    }
}

fn has_later_namesake(state: &State, cluster: ClusterId, lost: &LostGroup) -> bool {
    let namesake = state.group_named(cluster, &lost.name);
    namesake.is_some_and(|group| group.id.0 > lost.id)
}

/// What an administrator has to do about a lost group.
pub(crate) fn remedy(state: &State, cluster: ClusterId, lost: &LostGroup) -> String {
    lost.remedy(
        state
            .group_named(cluster, &lost.name)
            .map(|group| group.id.0),
    )
}

/// Checks that new shards of the group `name` hide no data that brokers have kept under that name.
pub(crate) async fn check_not_lost(
    store: Store<'_>,
    leader: Leader<'_>,
    cluster: ClusterId,
    name: &str,
) -> Result<()> {
    let local = store.local();
    let restored_at = local.read(|state| {
        let has_library = state.brokers(cluster).any(Broker::uses_library);
        Some(state.restored_at(cluster)).filter(|revision| *revision > 0 && has_library)
    });
    let Some(restored_at) = restored_at else {
        return Ok(());
    };
    let began = Instant::now();
    loop {
        let reported = leader.ask(calls::lost_shards(cluster)).await?;
        let is_hidden = |lost: &&LostGroup| {
            lost.name == name && !local.read(|state| has_later_namesake(state, cluster, lost))
        };
        if let Some(lost) = lost_groups(&reported).iter().find(is_hidden) {
            let remedy = local.read(|state| remedy(state, cluster, lost));
            return Err(Rejection::Waiting(format!("{lost}: {remedy}")).into());
        }
        let now = leader.controller.core.host.log_time_ms();
        let is_awaited = |broker: &&Broker| {
            is_about_to_report(broker, restored_at, now) && !reported.reporting.contains(&broker.id)
        };
        let Some(node) = local.read(|state| Some(state.brokers(cluster).find(is_awaited)?.id))
        else {
            return Ok(());
        };
        if began.elapsed() > REPORT_WAIT {
            return Err(Rejection::Waiting(format!(
                "broker {node} has yet to report which groups the restore of the center has lost"
            ))
            .into());
        }
        sleep(REPORT_POLL).await;
    }
}

/// Checks that recovering `id` as the `wanted` group hides no data that brokers have kept under its name and another
/// id. The check waits for no report, because a group may be recovered before its brokers run.
pub(crate) async fn check_recovered_id(
    store: Store<'_>,
    leader: Leader<'_>,
    wanted: &NewGroup,
    id: GroupId,
) -> Result<()> {
    let (cluster, name) = (wanted.cluster, wanted.name.as_str());
    let local = store.local();
    let may_hide = local.read(|state| {
        let namesake = state.group_named(cluster, name);
        state.restored_at(cluster) > 0 && namesake.is_none_or(|group| group.id != id)
    });
    if !may_hide {
        return Ok(());
    }
    let reported = leader.ask(calls::lost_shards(cluster)).await?;
    let mut namesakes = lost_groups(&reported);
    namesakes.retain(|lost| lost.name == name);
    match namesakes.last() {
        Some(newest) if namesakes.iter().all(|lost| lost.id != id.0) => {
            let remedy = local.read(|state| remedy(state, cluster, newest));
            Err(Rejection::Invalid(format!(
                "the brokers keep the lost group {name} under the id {}, not {}: {remedy}",
                newest.id, id.0
            ))
            .into())
        }
        _ => Ok(()),
    }
}

/// Whether a broker's report is worth waiting for. One that the backup shows as serving either reports or is fenced
/// within its lease. One that has just registered reports once it has its first layout.
fn is_about_to_report(broker: &Broker, restored_at: u64, now: Millis) -> bool {
    let is_new = broker.epoch >= restored_at && now.abs_diff(broker.since) < FIRST_REPORT_MS;
    broker.uses_library()
        && match broker.liveness {
            Liveness::Serving => broker.epoch < restored_at || is_new,
            Liveness::Registered => is_new,
            Liveness::Fenced | Liveness::Removed => false,
        }
}
