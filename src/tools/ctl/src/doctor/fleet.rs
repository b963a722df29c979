//! Checks of each cluster's brokers, shards, consumer groups and services.

use conventions::remedy;
use rest_types::Entries;
use rest_types::consumers::{ConsumerGroupView, ConsumerGroups, LagWarning};
use rest_types::health::{Report, Severity};
use rest_types::services::ServiceView;

use super::{CheckResult, Finding};
use crate::Error;
use crate::api_paths::cluster_path;
use crate::http::Client;
use crate::placement::{cluster_names, only_path};

/// The findings of the cluster that `--cluster` names, or of all.
pub fn check(client: &Client) -> Vec<Finding> {
    let names = match client.cluster.clone() {
        Some(name) => Ok(vec![name]),
        None => cluster_names(client),
    };
    let of_cluster = |name: &String| -> Result<Vec<Finding>, Error> {
        let path = cluster_path(name);
        let health = client.get(&format!("{path}/health"))?;
        let all = client.pages::<Entries<_>>(&format!("{path}/services"), "services")?;
        let mut findings = placement(name, &health);
        findings.extend(services(name, &all.entries));
        let all = client.pages::<ConsumerGroups>(&format!("{path}/consumers"), "consumers")?;
        findings.extend(consumers(name, &all.consumers));
        Ok(findings)
    };
    let failed = |error: Error| {
        // Without credentials the health is unknown, not bad.
        let is_denied = matches!(&error, Error::Http { code, .. } if code == "user_missing");
        let outcome = if is_denied {
            CheckResult::Unknown
        } else {
            CheckResult::Bad
        };
        vec![Finding::new(
            "brokers",
            outcome,
            format!("cannot be checked: {}", error.printable()),
        )]
    };
    names.map_or_else(failed, |names: Vec<String>| {
        if names.is_empty() && matches!(only_path(client), Err(Error::NoReadableCluster)) {
            let found = format!("cannot be checked: {}", Error::NoReadableCluster);
            return vec![Finding::new("brokers", CheckResult::Unknown, found)];
        }
        let is_ambiguous = names.len() > 1 || client.cluster.is_some();
        let findings = names.iter().flat_map(|name| {
            let mut findings = of_cluster(name).unwrap_or_else(failed);
            for finding in findings.iter_mut().filter(|_| is_ambiguous) {
                finding.todo = remedy::in_cluster(&finding.todo, name);
                finding.found = remedy::in_cluster(&finding.found, name);
            }
            findings
        });
        findings.collect()
    })
}

fn placement(cluster: &str, health: &Report) -> Vec<Finding> {
    let Some(problems) = &health.problems else {
        let found = format!("{cluster}: this member's version does not report problems");
        return vec![Finding::new("brokers", CheckResult::Unknown, found)];
    };
    let findings = problems.iter().map(|problem| {
        let what = match problem.code.as_str() {
            "fencing_frozen" | "brokers_down" | "brokers_unheard" | "suspect" | "avoided"
            | "address_clash" | "broker_warning" => "brokers",
            "overloaded" | "too_hot" | "load_unknown" => "load",
            "blocked" | "paused" => "moves",
            _ => "shards",
        };
        let outcome = match problem.severity.known() {
            Some(Severity::Critical) => CheckResult::Bad,
            _ => CheckResult::Warning,
        };
        let found = format!("{cluster}: {}", problem.message);
        Finding::new(what, outcome, found).advise(&problem.remedy)
    });
    let mut findings: Vec<Finding> = findings.collect();
    let shards = format!(
        "all {} accept writes and are fully replicated",
        health.shards
    );
    for (what, found) in [("brokers", "none has failed"), ("shards", &shards)] {
        if findings.iter().all(|finding| finding.what != what) {
            findings.push(Finding::good(what, format!("{cluster}: {found}")));
        }
    }
    let note = |note| Finding::new("groups", CheckResult::Warning, format!("{cluster}: {note}"));
    findings.extend(health.notes.iter().map(note));
    findings
}

fn consumers(cluster: &str, all: &[ConsumerGroupView]) -> Vec<Finding> {
    const NAMED_MAX: usize = 10;
    let causes = [
        (
            LagWarning::BeyondEnd,
            "an offset beyond the end",
            "run `placement-ctl consumer reset` on that shard, or its next records are skipped",
        ),
        (
            LagWarning::Expired,
            "an offset whose record retention has deleted",
            "add consumers or raise the retention; if it stands still, run `placement-ctl consumer reset`",
        ),
        (
            LagWarning::Skipped,
            "records that were deleted unread in the last five minutes",
            "add consumers or raise the retention; `placement-ctl consumer show` counts the records",
        ),
        (
            LagWarning::Stuck,
            "unread records and no commit",
            "see its members' logs; to skip a record that always fails, run `placement-ctl consumer reset --shard N --skip 1`",
        ),
        (
            LagWarning::Stalled,
            "a member that does not poll",
            "restart that member, or start another one",
        ),
        (
            LagWarning::Growing,
            "growing lag",
            "`placement-ctl consumer show` tells whether its members are slow, or one shard is stuck",
        ),
        (
            LagWarning::Abandoned,
            "lag and no member",
            "start a consumer, or run `placement-ctl consumer delete`",
        ),
    ];
    let findings = causes.into_iter().filter_map(|(warning, text, remedy)| {
        let affected = all
            .iter()
            .filter(|view| view.all_warnings().contains(&warning.into()));
        let names = Vec::from_iter(
            affected
                .clone()
                .take(NAMED_MAX)
                .map(|view| format!("{} of {}", view.name, view.group)),
        );
        let count = affected.count();
        let mut found = format!(
            "{cluster}: {} with {text}: {}",
            placement_model::counted(count, "consumer group"),
            names.join(", ")
        );
        if count > NAMED_MAX {
            found += ", and more in `placement-ctl consumer list`";
        }
        (!names.is_empty())
            .then(|| Finding::new("consumers", CheckResult::Warning, found).advise(remedy))
    });
    findings.collect()
}

fn services(cluster: &str, services: &[ServiceView]) -> Vec<Finding> {
    let unhealthy = services.iter().filter_map(|service| {
        let healthy = service.healthy;
        let all = service.instances;
        let outcome = if healthy == 0 || service.protecting {
            CheckResult::Bad
        } else {
            CheckResult::Warning
        };
        let name = &service.name;
        let found = format!("{cluster}: {healthy} of {all} instances of {name} are healthy");
        let todo = format!(
            "{} shows the health check results",
            remedy::command("service instances", &[name], "")
        );
        (healthy < all).then(|| Finding::new("services", outcome, found).advise(todo))
    });
    let mut findings: Vec<Finding> = unhealthy.collect();
    if findings.is_empty() && !services.is_empty() {
        let found = format!(
            "{cluster}: no instance of {} services is unhealthy",
            services.len()
        );
        findings.push(Finding::good("services", found));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_is_bad_when_protected_or_without_healthy_instance() {
        for (healthy, protecting, outcome) in [
            (3, false, CheckResult::Good),
            (2, false, CheckResult::Warning),
            (1, true, CheckResult::Bad),
            (0, false, CheckResult::Bad),
        ] {
            let service = ServiceView {
                name: "web".to_owned(),
                check: None,
                protect_percent: 0,
                instances: 3,
                healthy,
                protecting,
                gathered: None,
            };
            let outcomes: Vec<_> = services("a:b", &[service])
                .iter()
                .map(|it| it.outcome)
                .collect();
            assert_eq!(outcomes, [outcome], "{healthy} healthy");
        }
    }
}
