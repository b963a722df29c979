//! Finds ways around authentication: a peer port without a secret, logins that were asked for but are off, and clusters
//! that every user can use.

use rest_types::auth::AccessView;
use rest_types::clusters::Clusters;
use rest_types::members::NodeStatus;

use super::{CheckResult, Finding};
use crate::http::Client;

/// The other checks report why a request fails.
pub(super) fn check(client: &Client, statuses: &[&NodeStatus], members: usize) -> Vec<Finding> {
    let aliases = |applies: fn(&NodeStatus) -> bool| {
        let found = statuses.iter().filter(|status| applies(status));
        Vec::from_iter(found.map(|status| status.alias.as_str())).join(", ")
    };
    let Ok(access) = client.get::<AccessView>("/v1/access") else {
        return Vec::new();
    };
    let mut findings = Vec::new();
    let (configured, open) = (
        aliases(NodeStatus::lacks_logins),
        aliases(NodeStatus::has_open_peer_port),
    );
    if !access.restricted && !configured.is_empty() {
        let found = format!("it is disabled, although set.admin is set on {configured}");
        let remedy = "create the users, and run `placement-ctl access restrict`";
        findings.push(Finding::new("authentication", CheckResult::Warning, found).advise(remedy));
    }
    if access.restricted && members > 1 && !open.is_empty() {
        let found = format!("any user of this machine can reach the peer port of {open}");
        let remedy = "give the members a cluster token, as \"The first token\" in docs/guides/credentials.md says";
        findings.push(Finding::new("cluster token", CheckResult::Bad, found).advise(remedy));
    }
    if access.restricted {
        findings.extend(open_clusters(client));
    }
    findings
}

fn open_clusters(client: &Client) -> Option<Finding> {
    let Clusters { clusters, .. } = client.get("/v1/clusters").ok()?;
    let open = clusters
        .iter()
        .filter(|view| !view.closed && !view.needs_grant);
    let names = Vec::from_iter(open.map(|view| view.cluster.as_str())).join(", ");
    let found = format!("every user can read, consume and change the registry of {names}");
    let remedy = "give their users grants, and run `placement-ctl cluster close KIND:NAME` (docs/guides/teams.md)";
    (!names.is_empty())
        .then(|| Finding::new("open clusters", CheckResult::Warning, found).advise(remedy))
}
