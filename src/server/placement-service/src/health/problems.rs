//! Derives the problems that the CLI, `doctor` and the console show from a cluster's statistics.

use super::outages::Outages;
use crate::names::shard_name;
use conventions::detail::Detail;
use conventions::labels::{FAILSAFE_LABEL, SERVES_WITHOUT_CENTER};
use placement_model::entity::{Broker, BrokerId, BrokerKey, ClusterId, GroupId, Liveness, ShardId};
use placement_model::unlogged::health::{Readiness, ShardCounts, ShardState, Unready};
use placement_model::unlogged::intents::{Intent, IntentKind, IntentState};
use placement_model::{State, counted};
use rest_types::health::{Problem, Severity};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum brokers listed in one message.
pub(crate) const NAMED_MAX: usize = 10;
/// Maximum findings in one message, each of which is a sentence.
const FINDINGS_MAX: usize = 3;
const MORE_SLOTS: &str =
    "start more workers, or raise a cap (--max-replicas, `placement-ctl broker caps`)";
const REPAIR_FOLLOWERS: &str = "repair the followers that are failing: `placement-ctl shard list --only failing` shows the cause";

const CHECK_NETWORK: &str = "check the network between the center and the brokers, which may be serving without it, \
                             and their logs for refused credentials; then start those that are down";

pub(crate) fn find(
    counts: &ShardCounts,
    readiness: &Readiness,
    outages: &Outages,
    intents: &[Intent],
    (state, cluster): (&State, ClusterId),
) -> Vec<Problem> {
    use Severity::{Critical, Warning};
    let shards = |count: u64, what: &str| {
        (count > 0).then(|| format!("{count} of {} shards {what}", counts.total()))
    };
    let unready =
        controller::health::unready_shards(readiness).filter(|id| state.shard(*id).is_some());
    let unready = BTreeSet::from_iter(unready).len() as u64;
    let waiting = waiting(state, cluster).count() as u64;
    let has_unreachable = scheduler::suspects(state, cluster)
        .any(|(_, suspicion)| suspicion.symptom == placement_model::entity::Symptom::Unreachable);
    let below_min_isr = if state.brokers(cluster).any(|broker| broker.is_asynchronous) {
        "refuse writes, or take them with too few replicas: fewer than min ISR replicas are in sync"
    } else {
        "refuse writes: fewer than min ISR replicas are in sync"
    };
    let may_lead_unseen = state.brokers(cluster).any(|broker| {
        broker.labels.others.contains_key(FAILSAFE_LABEL) && outages.failed.contains(&broker.id)
    });
    let may_serve_on = state.brokers(cluster).any(|broker| {
        broker.has_label(SERVES_WITHOUT_CENTER)
            && broker.liveness == Liveness::Serving
            && outages.failed.contains(&broker.id)
    });
    let has_failing_follower = outages.not_serving.is_empty()
        && (readiness.unready.iter())
            .any(|report| !report.leads && report.state == ShardState::Failing);
    let start_failed = match outages.failed[..] {
        _ if may_serve_on => CHECK_NETWORK.to_owned(),
        [only] => format!("start broker {only}; if it will not return, drain and remove it"),
        _ => "start these brokers; drain and remove those that will not return".to_owned(),
    };
    let found = [
        (
            (Critical, "unavailable"),
            shards(
                counts.unavailable.saturating_sub(unready + waiting),
                if may_lead_unseen || may_serve_on {
                    "have no live leader that the center hears from"
                } else {
                    "have no live leader"
                },
            ),
            if has_unreachable && outages.not_serving.is_empty() {
                scheduler::UNREACHABLE_REMEDY
            } else if may_lead_unseen {
                "check the network to the brokers, since a leader in failsafe mode may still serve without the \
                 center; then start those that are down. Its successor waits for all replicas but one: give up those \
                 that will not return with `placement-ctl broker remove ID --force`"
            } else if may_serve_on {
                CHECK_NETWORK
            } else {
                scheduler::LEADERLESS_REMEDY
            },
        ),
        (
            (Critical, "under_min_isr"),
            shards(counts.under_min_isr, below_min_isr),
            if has_failing_follower {
                REPAIR_FOLLOWERS
            } else if outages.not_serving.is_empty() {
                "no broker is known to be down, so followers lag or cannot reach their leader: fix any suspect broker, and see \
                 `placement-ctl shard list --only under-min-isr`"
            } else {
                "start the brokers that are down, drain those that will not return, or lower the group's --min-isr"
            },
        ),
        (
            (Critical, "stalled"),
            shards(
                counts.stalled,
                "hold writes until a dead replica leaves the ISR",
            ),
            "start the brokers that are down, or wait for the leaders to remove them; a leader with `fail_over_fast` \
             does so at the first write",
        ),
        (
            (Critical, "fencing_frozen"),
            brokers(
                "many brokers have failed at once, so placement.fence_percent delays the repair of",
                &outages.frozen,
            ),
            "check the center's network, then start these brokers; a drain replaces their replicas now",
        ),
        (
            (Warning, "brokers_down"),
            brokers("no heartbeat and no clean shutdown from", &outages.failed),
            &start_failed,
        ),
        (
            (Warning, "brokers_unheard"),
            brokers(
                "the center's new leader has yet to hear from",
                &outages.unheard,
            ),
            "wait for one lease; a broker that is still silent then counts as down",
        ),
        (
            (Warning, "under_replicated"),
            shards(
                counts.under_replicated.saturating_sub(waiting),
                "have fewer in-sync replicas than their policy asks for",
            ),
            if has_failing_follower {
                REPAIR_FOLLOWERS
            } else {
                "`placement-ctl shard list --only under-replicated` lists the shards, and `shard explain` the cause"
            },
        ),
    ];
    let found = found
        .into_iter()
        .filter_map(|((severity, code), message, remedy)| {
            Some(Problem {
                severity: severity.into(),
                code: code.into(),
                message: message?,
                remedy: remedy.to_owned(),
            })
        });
    found.chain(intents.iter().filter_map(blocked)).collect()
}

fn waiting(state: &State, cluster: ClusterId) -> impl Iterator<Item = ShardId> {
    state
        .ownerless(cluster)
        .filter(move |_| state.enforces_caps(cluster))
}

/// Assignment shards that wait for room, or that exceed caps which are not enforced.
pub(crate) fn of_capacity(state: &State, cluster: ClusterId) -> Option<Problem> {
    if scheduler::may_exceed_caps(state, cluster, 0) {
        let message = brokers(
            "capacity is lacking: failovers have exceeded the caps of",
            &scheduler::above_caps(state, cluster),
        )?;
        let remedy = "start more workers; for shards to wait instead, run `placement-ctl data-format raise 3` and \
                      restart any worker that has a cap";
        return Some(warning("no_capacity", message, remedy));
    }
    // The shards of a swap wait only for each other.
    let planned = BTreeSet::from_iter(
        state
            .active_plan(cluster)
            .into_iter()
            .flat_map(|plan| &plan.moves)
            .map(|step| step.shard()),
    );
    let shards = Vec::from_iter(waiting(state, cluster).filter(|id| !planned.contains(id)));
    let groups = shards
        .chunk_by(|one, next| one.group == next.group)
        .filter_map(|shards| {
            let group = state.group(shards[0].group)?;
            let is_eligible = |broker: &Broker| broker.may_own(&group.options.rules);
            let cause = if controller::old_owners::awaited_deletion(group).is_some() {
                "until the workers have stopped the shards of the deleted group of that name"
            } else if state.brokers(cluster).any(is_eligible) {
                "for a worker below its cap"
            } else {
                "because no serving worker is eligible"
            };
            let verb = if shards.len() == 1 { "waits" } else { "wait" };
            Some(format!(
                "{} of group {} {verb} {cause}",
                counted(shards.len(), "shard"),
                group.name
            ))
        });
    let causes = listed(groups.collect())?;
    let awaits_old_owners = |id: &ShardId| {
        let group = state.group(id.group);
        group
            .and_then(controller::old_owners::awaited_deletion)
            .is_some()
    };
    let (message, remedy) = if shards.iter().all(awaits_old_owners) {
        (
            causes,
            "wait; a worker that hangs is fenced when its lease expires".to_owned(),
        )
    } else {
        (
            format!("capacity is lacking: {causes}"),
            format!("{MORE_SLOTS}; `placement-ctl shard explain` shows cordons and rules"),
        )
    };
    Some(Problem {
        severity: Severity::Critical.into(),
        ..warning("no_capacity", message, &remedy)
    })
}

/// The worst suspects, each with a remedy of its own.
pub(crate) fn of_suspects(state: &State, cluster: ClusterId) -> Vec<Problem> {
    let mut suspects: Vec<_> = scheduler::suspects(state, cluster).collect();
    suspects.sort_by_key(|(_, suspicion)| std::cmp::Reverse(suspicion.symptom));
    let problems = suspects
        .into_iter()
        .take(NAMED_MAX)
        .map(|(broker, suspicion)| {
            let message = format!("broker {broker} is suspect: {}", suspicion.symptom.reason());
            warning(
                "suspect",
                message,
                &scheduler::Suspect { broker, suspicion }.remedy(),
            )
        });
    problems.collect()
}

pub(crate) fn of_elastic(state: &State, cluster: ClusterId) -> Option<Problem> {
    let groups = state
        .groups()
        .filter(|group| group.cluster == cluster && group.options.is_elastic);
    let findings = groups.flat_map(|group| {
        state.open_shards(group.id).filter_map(|(number, lineage)| {
            let cause = lineage.obstacle.as_ref()?;
            Some(format!(
                "{}/{number} needs a split, but {cause}",
                group.name
            ))
        })
    });
    let remedy = "for a hot key, use more keys; at the maximum, raise --max-shards; for lack of room, add brokers, \
                  raise their caps or delete sealed shards";
    Some(warning("not_split", listed(findings.collect())?, remedy))
}

pub(crate) fn of_pause(placement: &State, cluster: ClusterId) -> Option<Problem> {
    let message = "moves are paused, so lost replicas are not replaced";
    placement.are_moves_paused(cluster).then(|| {
        warning(
            "paused",
            message.to_owned(),
            "run `placement-ctl cluster resume-moves`",
        )
    })
}

pub(crate) fn of_readiness(
    placement: &State,
    cluster: ClusterId,
    readiness: &Readiness,
    intents: &[Intent],
) -> Vec<Problem> {
    // A copy is no problem while its progress is shown with its work.
    let has_progress = intents.iter().any(|intent| {
        intent
            .copy
            .as_ref()
            .is_some_and(|copy| copy.copied_bytes.is_some())
    });
    let is_copy = |unready: &Unready| {
        has_progress
            && unready.state == ShardState::Starting
            && placement
                .operator_of(unready.shard)
                .is_some_and(|operator| operator.to == Some(unready.node))
            && !unready.leads
    };
    let states = [
        (ShardState::Failing, "failing"),
        (ShardState::Starting, "starting"),
    ];
    let problems = states.into_iter().filter_map(|(state, code)| {
        let message = listed(
            named_replicas(readiness, state)
                .into_iter()
                .filter(|unready| !is_copy(unready))
                .map(|it| describe(placement, it))
                .collect(),
        )?;
        let remedy = format!(
            "`placement-ctl shard list --only {code}` lists the shards; see the log of their broker"
        );
        let mut problem = warning(code, message, &remedy);
        let is_down = |it: &Unready| {
            it.leads
                && readiness
                    .worst(it.shard)
                    .is_some_and(|it| it.state == state)
        };
        if state == ShardState::Failing && readiness.unready.iter().any(is_down) {
            problem.severity = Severity::Critical.into();
            if scheduler::slots(placement, cluster).is_some_and(|(wanted, slots)| wanted >= slots) {
                problem.remedy += &format!("; every worker is at its cap, so {MORE_SLOTS}");
            }
        }
        Some(problem)
    });
    problems
        .chain(super::reported::problems(placement, cluster, readiness))
        .collect()
}

/// The replicas in a `state` that a problem names: one for each starting shard, and all that are failing. A message has
/// room for few, so leaders come first, and each broker is named before any is named again.
fn named_replicas(readiness: &Readiness, state: ShardState) -> Vec<&Unready> {
    if state != ShardState::Failing {
        return readiness.shards(state).collect();
    }
    let mut failing = Vec::from_iter(readiness.unready.iter().filter(|it| it.state == state));
    failing.sort_by_key(|it| !it.leads);
    let mut named = BTreeSet::new();
    let (firsts, others): (Vec<&Unready>, Vec<&Unready>) =
        failing.into_iter().partition(|it| named.insert(it.node));
    [firsts, others].concat()
}

/// Shards that keep failing although they work in between, and brokers that are left empty after failures.
pub(crate) fn of_runs(state: &State, cluster: ClusterId, readiness: &Readiness) -> Vec<Problem> {
    let unstable = readiness.runs.unstable.iter().filter(|(id, _)| {
        readiness
            .worst(**id)
            .is_none_or(|worst| worst.state != ShardState::Failing)
    });
    let unstable = listed(unstable.map(|(_, text)| text.clone()).collect()).map(|message| {
        warning(
            "restarting",
            message,
            "see the broker's log, or try another broker with `placement-ctl shard transfer --to`",
        )
    });
    let empty = Vec::from_iter(readiness.runs.blamed.iter().copied().filter(|node| {
        let key = BrokerKey {
            cluster,
            node: *node,
        };
        state.broker_counts(key).replicas == 0
            && state
                .broker(key)
                .is_some_and(|broker| broker.may_receive() && broker.suspicion.is_none())
    }));
    let avoided = brokers(
        "because shards have failed there that work elsewhere, the center gives none to",
        &empty,
    )
    .map(|message| {
        warning(
            "avoided",
            message,
            "see the broker's log, fix the cause, and run `placement-ctl broker uncordon ID`",
        )
    });
    unstable.into_iter().chain(avoided).collect()
}

pub(crate) fn describe(
    placement: &State,
    Unready {
        shard,
        node,
        state,
        detail,
        ..
    }: &Unready,
) -> String {
    let state = if *state == ShardState::Failing {
        "failing"
    } else {
        "starting"
    };
    let separator = if *detail == Detail::NONE { "" } else { ": " };
    format!(
        "{} is {state} on broker {node}{separator}{detail}",
        shard_name(placement, *shard)
    )
}

fn blocked(intent: &Intent) -> Option<Problem> {
    // A repair is blocked whenever a broker is down, which is a problem of its own. So are the failing jobs
    // that pause balancing.
    if intent.state != IntentState::Blocked
        || intent.kind == IntentKind::Repair
        || intent.is_paused_balancing()
    {
        return None;
    }
    let message = format!("{} is blocked: {}", intent.title, intent.reason.as_ref()?);
    Some(warning("blocked", message, intent.remedy.as_ref()?))
}

pub(crate) fn address_clashes(state: &State, cluster: ClusterId) -> Option<Problem> {
    let addresses = |node| {
        state
            .broker(BrokerKey { cluster, node })
            .into_iter()
            .flat_map(|it| &it.addresses)
    };
    let clashes = state
        .address_clashes(cluster)
        .into_iter()
        .filter(|(node, first)| node != first);
    let clashes = clashes.map(|(node, first)| {
        let shared = addresses(node).find(|own| addresses(first).any(|it| it == *own));
        let address = shared.or(addresses(node).next()).map_or("", String::as_str);
        format!("brokers {first} and {node} have the same address, {address}")
    });
    let remedy =
        "restart one of them with an address of its own; until then no shard is placed on both";
    Some(warning("address_clash", listed(clashes.collect())?, remedy))
}

/// `broken` counts the shards of each group that break its strict spread.
pub(crate) fn of_spread(state: &State, broken: &BTreeMap<GroupId, u64>) -> Option<Problem> {
    let groups = broken.iter().filter_map(|(id, count)| {
        let name = &state.group(*id)?.name;
        let verb = if *count == 1 { "breaks" } else { "break" };
        Some(format!(
            "{} of group {name} {verb} its strict spread",
            counted(count, "shard")
        ))
    });
    let remedy = "correct `placement-ctl broker labels`, add brokers in other failure domains and rebalance, or \
                  update the group to --strictness preferred; `placement-ctl rebalance` says what is in the way";
    Some(warning("spread_broken", listed(groups.collect())?, remedy))
}

pub(crate) fn warning(code: &'static str, message: String, remedy: &str) -> Problem {
    Problem {
        severity: Severity::Warning.into(),
        code: code.into(),
        message,
        remedy: remedy.to_owned(),
    }
}

/// The first few of some findings; `None` if there is none.
pub(crate) fn listed(findings: Vec<String>) -> Option<String> {
    let named = findings[..findings.len().min(FINDINGS_MAX)].join("; ");
    match findings.len().saturating_sub(FINDINGS_MAX) {
        _ if findings.is_empty() => None,
        0 => Some(named),
        more => Some(format!("{named}; and {more} more")),
    }
}

pub(crate) fn brokers(before: &str, ids: &[BrokerId]) -> Option<String> {
    let named: Vec<String> = ids
        .iter()
        .take(NAMED_MAX)
        .map(BrokerId::to_string)
        .collect();
    let named = named.join(", ");
    Some(match ids.len() {
        0 => return None,
        1 => format!("{before} broker {named}"),
        2..=NAMED_MAX => format!("{before} brokers {named}"),
        all => format!("{before} brokers {named} and {} more", all - NAMED_MAX),
    })
}
