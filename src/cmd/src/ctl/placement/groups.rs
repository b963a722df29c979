//! `placement-ctl group`

use clap::ValueEnum;
use serde_json::{Map, Value, json};

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::arguments::{Group, GroupCommand, Policy};
use super::{Place, listed, segment};

/// Performs one of the commands on groups.
pub async fn run(client: &Client, output: &Output, Group { command }: &Group) -> Result<(), Error> {
    let place = Place::find(client, output, None)?;
    let path = |name: &str| format!("{}/groups/{}", place.path, segment(name));
    match command {
        GroupCommand::List => {
            let groups = place.pages("/groups", "groups", 0)?;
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
                listed(&groups["groups"], &columns)
            })?;
            Ok(())
        }
        GroupCommand::Create {
            name,
            shards,
            policy,
            recover_id,
        } => {
            let mut body = json!({ "name": name, "shards": shards, "policy": wishes(policy) });
            if let Some(id) = recover_id {
                body["recover_id"] = json!(id);
            }
            let created = client.post(&format!("{}/groups", place.path), Some(&body))?;
            place.done(&created, &format!("group {name} created"))
        }
        GroupCommand::Update {
            name,
            shards,
            policy,
            wait,
        } => {
            let body = json!({ "shards": shards, "policy": wishes(policy) });
            let updated = client.patch(&path(name), &body)?;
            let accepted = format!("group {name} updated");
            if policy.replicas.is_none() {
                return place.done(&updated, &accepted);
            }
            let group: Value = client.get(&path(name))?;
            place
                .started((updated, &accepted), ("replica_count", &group["id"]), *wait)
                .await
        }
        GroupCommand::Delete { name } => {
            let deleted = client.delete(&path(name))?;
            place.done(&deleted, &format!("group {name} deleted"))
        }
    }
}

/// What was said about a policy; null if nothing was.
fn wishes(policy: &Policy) -> Value {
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

/// The API has the words of the command line, with `_` for `-`.
pub(super) fn word(value: impl ValueEnum) -> Value {
    let name = value.to_possible_value();
    name.map(|name| name.get_name().replace('-', "_")).into()
}
