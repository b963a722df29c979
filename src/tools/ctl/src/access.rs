//! `placement-ctl access`: shows, enables and disables authentication, and warns before it locks anyone out.

use placement_model::entity::BrokerLifecycle;
use rest_types::auth::{Access, AccessView, ClusterAccessChange, UserView, Users};
use rest_types::brokers::{BrokerView, Brokers};
use rest_types::clusters::{ClusterView, Clusters};

use super::Error;
use super::http::Client;
use super::output::{Output, notify, table};
use super::prompt::confirmed;
use super::user::arguments::AccessCommand;
use crate::api_paths::cluster_path;
use crate::http::response::Response;
use crate::tables::cell;

const PATH: &str = "/v1/access";
const UNRESTRICTED: &str =
    "warning: this has no effect until `placement-ctl access restrict` enables authentication";

/// The step that locks a broker out after a change that the center cannot connect with that broker.
pub const LOCK_OUT_BROKER: &str = "a broker that runs with the old credentials keeps its access to other brokers; to end that, \
    delete its user, or run `placement-ctl broker remove ID --force`";

/// The grants that allow heartbeats.
const BROKER_GRANTS: [&str; 2] = ["broker", "admin"];

/// Runs an `access` subcommand.
pub fn run(client: &Client, output: &Output, command: &AccessCommand) -> Result<(), Error> {
    let restricted = match command {
        AccessCommand::Show => {
            let access: Response<AccessView> = client.get(PATH)?;
            return Ok(output.message(&access, message(access.restricted))?);
        }
        AccessCommand::Restrict => {
            if let Some(warning) = warning(client)? {
                notify(&warning);
                if !confirmed(output, "Restrict access anyway?")? {
                    return Err(Error::Declined("access stays open"));
                }
            }
            true
        }
        AccessCommand::Open => false,
    };
    let changed: Response = client.put(PATH, &Access { restricted })?;
    Ok(output.message(&changed, message(restricted))?)
}

/// Closes a cluster to users without a grant, or opens it.
pub fn set_closed(
    client: &Client,
    output: &Output,
    cluster: &str,
    closed: bool,
    force: bool,
) -> Result<(), Error> {
    let changed: Response = client.put(
        &format!("{}/access", cluster_path(cluster)),
        &ClusterAccessChange { closed, force },
    )?;
    if closed && !client.get::<AccessView>(PATH)?.restricted {
        notify(UNRESTRICTED);
    }
    let state = if closed {
        "closed to users without a grant"
    } else {
        "open to every user"
    };
    Ok(output.message(&changed, &format!("cluster {cluster} is {state}"))?)
}

/// Warns if a grant on some consumer groups of `cluster` keeps no user out of the others. The grant is made by then, so
/// a failed request is no error.
pub fn warn_unless_closed(client: &Client, cluster: &str) {
    let view = client.get::<ClusterView>(&cluster_path(cluster));
    if view.is_ok_and(|view| !view.closed && !view.needs_grant) {
        notify(&format!(
            "warning: this limits nothing until {} closes the cluster",
            conventions::remedy::command("cluster close", &[cluster], "")
        ));
    }
    if client
        .get::<AccessView>(PATH)
        .is_ok_and(|access| !access.restricted)
    {
        notify(UNRESTRICTED);
    }
}

/// Whether a broker has registered as `user`, or that cannot be found out.
pub fn may_have_brokers(client: &Client, user: &str) -> bool {
    let has_brokers = || -> Result<bool, Error> {
        for cluster in client.get::<Clusters>("/v1/clusters")?.clusters {
            let all: Brokers = client.get(&format!("{}/nodes", cluster_path(&cluster.cluster)))?;
            let mut logins = all
                .nodes
                .into_iter()
                .filter_map(|broker| broker.user.flatten());
            if logins.any(|login| login == user) {
                return Ok(true);
            }
        }
        Ok(false)
    };
    has_brokers().unwrap_or(true)
}

/// Runs a change and, if it `removes_rights`, names the running brokers that are locked out afterwards. They do not
/// prevent the change, because a revocation may be urgent.
pub fn reporting_lockouts(
    client: &Client,
    removes_rights: bool,
    change: impl FnOnce() -> Result<(), Error>,
) -> Result<(), Error> {
    change()?;
    if !removes_rights
        || !client
            .get::<AccessView>(PATH)
            .is_ok_and(|access| access.restricted)
    {
        return Ok(());
    }
    match brokers_at_risk(client) {
        Ok(rows) if rows.is_empty() => {}
        Ok(rows) => notify(&format!(
            "warning: these brokers may be locked out, and then stop serving:\n{}",
            table(&["CLUSTER", "BROKER", "ALIAS", "REASON"], rows)
        )),
        Err(error) => notify(&format!(
            "warning: the change is made, but checking its effect failed: {}",
            error.printable()
        )),
    }
    Ok(())
}

fn message(restricted: bool) -> &'static str {
    if restricted {
        "access is restricted to users"
    } else {
        "access is open: authentication is disabled"
    }
}

/// The warning to show before authentication is enabled, if any.
fn warning(client: &Client) -> Result<Option<String>, Error> {
    if client.get::<AccessView>(PATH)?.restricted {
        return Ok(None);
    }
    let of_brokers = match brokers_at_risk(client) {
        Ok(rows) if rows.is_empty() => None,
        Ok(rows) => Some(format!(
            "warning: these running brokers may be locked out, and then stop serving when their lease expires:\n{}\n\
             Give them a user with the role broker and restart them one at a time first; `placement-ctl access open` \
             undoes the restriction.",
            table(&["CLUSTER", "BROKER", "ALIAS", "REASON"], rows)
        )),
        Err(error) => Some(format!(
            "warning: cannot check whether brokers would be locked out: {}",
            error.printable()
        )),
    };
    // The same requests have just been made for the brokers, whose warning reports a failure.
    let excluded = users_without_access(client).unwrap_or_default();
    let of_users = (!excluded.is_empty()).then(|| {
        format!(
            "warning: these users will lose access to these clusters:\n{}\n\
             Give those that need it a role with `placement-ctl role grant-cluster` first.",
            table(&["CLUSTER", "USERS"], excluded)
        )
    });
    Ok(of_brokers
        .into_iter()
        .chain(of_users)
        .reduce(|one, other| format!("{one}\n{other}")))
}

/// A table row for each cluster that some users cannot use once authentication is enabled.
fn users_without_access(client: &Client) -> Result<Vec<Vec<String>>, Error> {
    let Users { users } = client.get("/v1/users")?;
    let Clusters { clusters, .. } = client.get("/v1/clusters")?;
    let row = |cluster: &ClusterView| {
        let consumers = format!("{}/consumers/", cluster.cluster);
        let is_granted = |name: &String| *name == cluster.cluster || name.starts_with(&consumers);
        let is_admitted = |role: &String| role == "root" || role == "broker" && !cluster.closed;
        let excluded = users.iter().filter(|user| {
            !user.roles.iter().any(is_admitted) && !user.clusters.keys().any(is_granted)
        });
        let names = Vec::from_iter(excluded.map(|user| user.name.as_str())).join(", ");
        (!names.is_empty()).then(|| vec![cluster.cluster.clone(), names])
    };
    let guarded = clusters
        .iter()
        .filter(|cluster| cluster.closed || cluster.needs_grant);
    Ok(guarded.filter_map(row).collect())
}

/// A table row for each running broker, in any cluster, that is not known to keep its access.
fn brokers_at_risk(client: &Client) -> Result<Vec<Vec<String>>, Error> {
    let Users { users } = client.get("/v1/users")?;
    let mut rows = Vec::new();
    for cluster in client.get::<Clusters>("/v1/clusters")?.clusters {
        let all: Brokers = client.get(&format!("{}/nodes", cluster_path(&cluster.cluster)))?;
        rows.extend(all.nodes.iter().filter_map(|broker| {
            let reason = risk(&cluster, broker, &users)?;
            Some(vec![
                cluster.cluster.clone(),
                cell(&broker.id),
                cell(&broker.alias),
                reason,
            ])
        }));
    }
    Ok(rows)
}

/// Why a broker may be locked out; `None` if it is not running or its user may send heartbeats.
fn risk(cluster: &ClusterView, broker: &BrokerView, users: &[UserView]) -> Option<String> {
    if broker.state == BrokerLifecycle::Fenced || broker.state == BrokerLifecycle::Removed {
        return None;
    }
    let Some(login) = &broker.user else {
        return Some("unknown: this server version does not report logins".to_owned());
    };
    let Some(name) = login else {
        return Some("it presents no login".to_owned());
    };
    let Some(user) = users.iter().find(|user| user.name == *name) else {
        return Some(format!("its user {name} does not exist"));
    };
    let has_role = |role: &str| user.roles.iter().any(|own| own == role);
    let is_granted = user
        .clusters
        .get(&cluster.cluster)
        .is_some_and(|access| BROKER_GRANTS.contains(&access.as_str()));
    let is_allowed = is_granted || has_role("root") || has_role("broker") && !cluster.closed;
    let missing = if cluster.closed {
        "broker access to this closed cluster"
    } else {
        "the role broker"
    };
    (!is_allowed).then(|| format!("its user {name} lacks {missing}"))
}
