//! Derives the problems that the CLI, `doctor` and the console show from a cluster's statistics.

use super::Outages;
use scheduler::entity::NodeId;
use scheduler::{Intent, IntentKind, IntentState, ShardCounts};
use serde::Serialize;
use utoipa::ToSchema;

/// Maximum brokers listed in one message.
const NAMED_MAX: usize = 10;

/// Something that makes a cluster unhealthy.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = ClusterProblem)]
pub(super) struct Problem {
    severity: Severity,
    /// A stable identifier: `unavailable`, `under_min_isr`, `stalled`, `fencing_frozen`, `brokers_down`,
    /// `under_replicated` or `blocked`.
    code: &'static str,
    message: String,
    remedy: String,
}

/// `critical`: writes fail or failover has stopped. `warning`: redundancy is reduced or work is blocked.
#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
#[schema(as = ProblemSeverity)]
#[serde(rename_all = "snake_case")]
enum Severity {
    Critical,
    Warning,
}

pub(super) fn find(counts: &ShardCounts, outages: &Outages, intents: &[Intent]) -> Vec<Problem> {
    use Severity::{Critical, Warning};
    let shards = |count: u64, what: &str| {
        (count > 0).then(|| format!("{count} of {} shards {what}", counts.total()))
    };
    let found = [
        (
            (Critical, "unavailable"),
            shards(counts.unavailable, "have no live leader"),
            "start the brokers that are down; if all run, see `placement-ctl shard recover --all --dry-run`",
        ),
        (
            (Critical, "under_min_isr"),
            shards(
                counts.under_min_isr,
                "refuse writes: fewer than min ISR replicas are in sync",
            ),
            "start the brokers that are down, drain those that will not return, or lower the group's --min-isr",
        ),
        (
            (Critical, "stalled"),
            shards(
                counts.stalled,
                "hold writes until a dead replica leaves the in-sync set",
            ),
            "start the brokers that are down, or wait for the leaders to remove them",
        ),
        (
            (Critical, "fencing_frozen"),
            brokers(
                "fencing is frozen by placement.fence_percent for",
                &outages.frozen,
            ),
            "check the center's network, then start these brokers; fencing resumes after placement.fence_window_ms",
        ),
        (
            (Warning, "brokers_down"),
            brokers("no heartbeat and no clean shutdown from", &outages.failed),
            "start them; drain and remove those that will not return",
        ),
        (
            (Warning, "under_replicated"),
            shards(
                counts.under_replicated,
                "have fewer in-sync replicas than their policy asks for",
            ),
            "`placement-ctl shard list --only under-replicated` lists them",
        ),
    ];
    let found = found
        .into_iter()
        .filter_map(|((severity, code), message, remedy)| {
            Some(Problem {
                severity,
                code,
                message: message?,
                remedy: remedy.to_owned(),
            })
        });
    found.chain(intents.iter().filter_map(blocked)).collect()
}

fn blocked(intent: &Intent) -> Option<Problem> {
    // A repair is blocked whenever a broker is down, which is a problem of its own.
    if intent.state != IntentState::Blocked || intent.kind == IntentKind::Repair {
        return None;
    }
    Some(Problem {
        severity: Severity::Warning,
        code: "blocked",
        message: format!("{} is blocked: {}", intent.title, intent.reason.as_ref()?),
        remedy: intent.remedy.clone()?,
    })
}

fn brokers(before: &str, ids: &[NodeId]) -> Option<String> {
    let named: Vec<String> = ids.iter().take(NAMED_MAX).map(NodeId::to_string).collect();
    let named = named.join(", ");
    Some(match ids.len() {
        0 => return None,
        1 => format!("{before} broker {named}"),
        2..=NAMED_MAX => format!("{before} brokers {named}"),
        all => format!("{before} brokers {named} and {} more", all - NAMED_MAX),
    })
}
