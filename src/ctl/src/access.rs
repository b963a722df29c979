//! `placement-ctl access`: shows, enables and disables authentication, and warns before brokers are locked out.

use rest::auth::{Access, AccessView, UserView, Users};
use rest::brokers::{BrokerView, Brokers};
use scheduler::entity::NodeState;

use super::Error;
use super::http::Client;
use super::output::{Output, notify, table};
use super::placement::{cluster_names, cluster_path};
use super::prompt::confirmed;
use super::user::arguments::AccessCommand;
use crate::http::response::Response;
use crate::tables::cell;

const PATH: &str = "/v1/access";

/// Roles that may send heartbeats.
const BROKER_ROLES: [&str; 2] = ["broker", "root"];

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

fn message(restricted: bool) -> &'static str {
    match restricted {
        true => "access is restricted to users",
        false => "access is open: authentication is disabled",
    }
}

/// The warning to show before authentication is enabled, if any.
fn warning(client: &Client) -> Result<Option<String>, Error> {
    if client.get::<AccessView>(PATH)?.restricted {
        return Ok(None);
    }
    Ok(match brokers_at_risk(client) {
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
    })
}

/// A table row for each running broker, in any cluster, that is not known to keep its access.
fn brokers_at_risk(client: &Client) -> Result<Vec<Vec<String>>, Error> {
    let Users { users } = client.get("/v1/users")?;
    let mut rows = Vec::new();
    for cluster in cluster_names(client)? {
        let all: Brokers = client.get(&format!("{}/nodes", cluster_path(&cluster)))?;
        rows.extend(all.nodes.iter().filter_map(|broker| {
            let reason = risk(broker, &users)?;
            Some(vec![
                cluster.clone(),
                cell(&broker.id),
                cell(&broker.alias),
                reason,
            ])
        }));
    }
    Ok(rows)
}

/// Why a broker may be locked out; `None` if it is not running or its user may send heartbeats.
fn risk(broker: &BrokerView, users: &[UserView]) -> Option<String> {
    if broker.state == NodeState::Fenced || broker.state == NodeState::Removed {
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
    let mut roles = user.roles.iter().map(String::as_str);
    let is_allowed = roles.any(|role| BROKER_ROLES.contains(&role));
    (!is_allowed).then(|| format!("its user {name} lacks the role broker"))
}
