//! `placement-ctl access`: shows, enables and disables authentication, and warns before brokers are locked out.

use serde_json::{Value, json};

use super::Error;
use super::http::Client;
use super::output::{Output, notify, table};
use super::prompt::confirmed;
use super::user::arguments::AccessCommand;
use super::user::{list, segment};

const PATH: &str = "/v1/access";

/// States of a broker that holds a lease or is about to.
const RUNNING: [&str; 3] = ["registered", "serving", "draining"];

/// Roles that may send heartbeats.
const BROKER_ROLES: [&str; 2] = ["broker", "root"];

/// Runs an `access` subcommand.
pub fn run(client: &Client, output: &Output, command: &AccessCommand) -> Result<(), Error> {
    let set = |restricted| client.put(PATH, Some(&json!({ "restricted": restricted })));
    let access: Value = match command {
        AccessCommand::Show => client.get(PATH)?,
        AccessCommand::Restrict => {
            if let Some(warning) = warning(client)? {
                notify(&warning);
                if !confirmed(output, "Restrict access anyway?")? {
                    return Err(Error::Declined("access stays open"));
                }
            }
            set(true)?
        }
        AccessCommand::Open => set(false)?,
    };
    let message = match access["restricted"].as_bool() {
        Some(true) => "access is restricted to users",
        _ => "access is open: authentication is disabled",
    };
    Ok(output.message(&access, message)?)
}

/// The warning to show before authentication is enabled, if any.
fn warning(client: &Client) -> Result<Option<String>, Error> {
    if client.get::<Value>(PATH)?["restricted"] == true {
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
    let users: Value = client.get("/v1/users")?;
    let clusters: Value = client.get("/v1/clusters")?;
    let mut rows = Vec::new();
    for cluster in list(&clusters["clusters"]) {
        let cluster = cluster["cluster"].as_str().unwrap_or_default();
        let nodes: Value = client.get(&format!("/v1/clusters/{}/nodes", segment(cluster)))?;
        rows.extend(list(&nodes["nodes"]).iter().filter_map(|node| {
            let reason = risk(node, list(&users["users"]))?;
            let alias = node["alias"].as_str().filter(|alias| !alias.is_empty());
            let alias = alias.unwrap_or("-").to_owned();
            Some(vec![
                cluster.to_owned(),
                node["id"].to_string(),
                alias,
                reason,
            ])
        }));
    }
    Ok(rows)
}

/// Why a broker may be locked out; `None` if it is not running or its user may send heartbeats.
fn risk(node: &Value, users: &[Value]) -> Option<String> {
    if !RUNNING.iter().any(|state| node["state"] == *state) {
        return None;
    }
    let Some(login) = node.get("user") else {
        return Some("unknown: this server version does not report logins".to_owned());
    };
    let Some(name) = login.as_str() else {
        return Some("it presents no login".to_owned());
    };
    let Some(user) = users.iter().find(|user| user["name"] == name) else {
        return Some(format!("its user {name} does not exist"));
    };
    let mut roles = list(&user["roles"]).iter().filter_map(Value::as_str);
    let is_allowed = roles.any(|role| BROKER_ROLES.contains(&role));
    (!is_allowed).then(|| format!("its user {name} lacks the role broker"))
}
