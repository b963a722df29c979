//! `placement-ctl group`

use clap::ValueEnum;
use serde_json::{Map, Value, json};

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::arguments::{Group, GroupCommand, Policy, Rules};
use super::{ClusterApi, facts, listed_with, segment};

/// Runs a `group` subcommand.
pub async fn run(client: &Client, output: &Output, Group { command }: &Group) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    let path = |name: &str| format!("{}/groups/{}", cluster_api.path, segment(name));
    match command {
        GroupCommand::List => {
            let groups = cluster_api.pages("/groups", "groups", 0)?;
            output.print(&groups, |groups| {
                let columns = [
                    ("GROUP", "/name"),
                    ("SHARDS", "/shards"),
                    ("REPLICAS", "/policy/replicas"),
                    ("MIN ISR", "/policy/min_isr"),
                    ("SPREAD", "/policy/spread"),
                    ("STRICTNESS", "/policy/strictness"),
                    ("PRIORITY", "/policy/priority"),
                    ("WRITABLE", "/health/writable"),
                ];
                let optional = [("MODE", "/mode"), ("RULES", "/rules")];
                listed_with(&groups["groups"], &columns, &optional)
            })?;
            Ok(())
        }
        GroupCommand::Show { name } => cluster_api.show(&format!("/groups/{}", segment(name))),
        GroupCommand::Create {
            name,
            shards,
            policy,
            mode,
            rules,
            recover_id,
            adopt_from,
        } => {
            let mut body =
                json!({ "name": name, "shards": shards, "policy": policy_patch(policy) });
            if let Some(id) = recover_id {
                body["recover_id"] = json!(id);
            }
            if let Some(broker) = adopt_from {
                body["adopt_from"] = json!(broker);
            }
            // Only if given, because version 0.1.0 refuses these fields.
            if let Some(mode) = mode {
                body["mode"] = word(*mode);
            }
            if *rules != Rules::default() {
                body["rules"] = json!(rules);
            }
            let created = client.post(&format!("{}/groups", cluster_api.path), Some(&body))?;
            cluster_api.done(&created, &format!("group {name} created"))
        }
        GroupCommand::Update {
            name,
            shards,
            policy,
            wait,
        } => {
            let body = json!({ "shards": shards, "policy": policy_patch(policy) });
            let updated = client.patch(&path(name), &body)?;
            let accepted = format!("group {name} updated");
            if policy.replicas.is_none() {
                return cluster_api.done(&updated, &accepted);
            }
            let group: Value = client.get(&path(name))?;
            cluster_api
                .started(updated, &accepted, ("replica_count", &group["id"]), *wait)
                .await
        }
        GroupCommand::Rules {
            name,
            rules,
            clear,
            wait,
        } => {
            let group: Value = client.get(&path(name))?;
            if *rules == Rules::default() && !clear {
                let shown = group.get("rules").cloned().unwrap_or_else(|| json!(rules));
                return Ok(output.print(&shown, facts)?);
            }
            let changed = client.put(&format!("{}/rules", path(name)), Some(&json!(rules)))?;
            let accepted = format!("rules of group {name} replaced");
            cluster_api
                .started(changed, &accepted, ("rules", &group["id"]), *wait)
                .await
        }
        GroupCommand::Delete { name } => {
            let deleted = client.delete(&path(name))?;
            cluster_api.done(&deleted, &format!("group {name} deleted"))
        }
    }
}

/// The policy fields that were given; null if there are none.
fn policy_patch(policy: &Policy) -> Value {
    let Policy {
        replicas,
        min_isr,
        spread,
        strictness,
        unclean,
        priority,
    } = policy;
    let fields = [
        ("replicas", replicas.map(Value::from)),
        ("min_isr", min_isr.map(Value::from)),
        ("spread", spread.map(word)),
        ("strictness", strictness.map(word)),
        ("unclean", unclean.map(word)),
        ("priority", priority.map(Value::from)),
    ];
    let given = fields.into_iter();
    let given: Map<_, _> = given
        .filter_map(|(name, value)| Some((name.to_owned(), value?)))
        .collect();
    if given.is_empty() {
        Value::Null
    } else {
        given.into()
    }
}

/// The API spelling of a flag value: the same, with `_` for `-`.
pub(super) fn word(value: impl ValueEnum) -> Value {
    let name = value.to_possible_value();
    name.map(|name| name.get_name().replace('-', "_")).into()
}
