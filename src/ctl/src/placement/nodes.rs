//! `placement-ctl broker`

use serde_json::{Value, json};

use super::super::Error;
use super::super::http::Client;
use super::super::output::{Output, table};
use super::super::suggest;
use super::arguments::{Maintenance, Node, NodeCommand};
use super::intents::Wait;
use super::names::NodeName;
use super::{ClusterApi, cell, entries, facts, intents, owner};

/// Runs a `broker` subcommand.
pub async fn run(client: &Client, output: &Output, Node { command }: &Node) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    let path = |node: &NodeName, rest: &str| -> Result<String, Error> {
        Ok(format!(
            "{}/nodes/{}{rest}",
            cluster_api.path,
            resolve_id(&cluster_api, node)?
        ))
    };
    let mark = |node: &NodeName, mark: &str, message: &str| {
        let response = client.post(&path(node, mark)?, None)?;
        cluster_api.done(&response, &format!("broker {node} {message}"))
    };
    let started = async |response, node: &NodeName, accepted: &str, kind, wait| {
        let (accepted, id) = (
            format!("broker {node} {accepted}"),
            resolve_id(&cluster_api, node)?.into(),
        );
        cluster_api
            .started(response, &accepted, (kind, &id), wait)
            .await
    };
    match command {
        NodeCommand::List => Ok(output.print(&cluster_api.get("/nodes")?, nodes_table)?),
        NodeCommand::Show { node } => Ok(output.print(&client.get(&path(node, "")?)?, details)?),
        NodeCommand::Owner(options) => owner::run(&cluster_api, options),
        NodeCommand::Labels(it) => it.run(&cluster_api, &path(&it.node, "")?),
        NodeCommand::Caps(it) => it.run(&cluster_api, &path(&it.node, "")?),
        NodeCommand::Config(it) => it.run(&cluster_api),
        NodeCommand::Cordon { node } => mark(node, "/cordon", "gets no new replicas"),
        NodeCommand::Uncordon { node } => mark(node, "/uncordon", "may get new replicas"),
        NodeCommand::Drain { node, wait } => {
            let response = client.post(&path(node, "/drain")?, None)?;
            started(response, node, "is draining", "drain", *wait).await
        }
        NodeCommand::Undrain { node } => mark(node, "/undrain", "is no longer draining"),
        NodeCommand::Maintenance(Maintenance {
            node,
            minutes,
            wait,
            ..
        }) => {
            let path = path(node, "/maintenance")?;
            match minutes {
                Some(minutes) => {
                    let response = client.post(&path, Some(&json!({ "minutes": minutes })))?;
                    let accepted = format!("is under maintenance for {minutes} minutes");
                    started(response, node, &accepted, "maintenance", *wait).await
                }
                None => {
                    let response = client.delete(&path)?;
                    cluster_api.done(&response, &format!("maintenance of broker {node} ended"))
                }
            }
        }
        NodeCommand::Weight { node, weight } => {
            let response = client.patch(&path(node, "")?, &json!({ "weight": weight }))?;
            cluster_api.done(&response, &format!("broker {node} has weight {weight}"))
        }
        NodeCommand::Remove { node, force: false } => cluster_api.done(
            &client.delete(&path(node, "")?)?,
            &format!("broker {node} removed"),
        ),
        NodeCommand::Remove { node, force: true } => {
            // The alias may be gone afterwards.
            let node =
                NodeName::Id(u32::try_from(resolve_id(&cluster_api, node)?).unwrap_or_default());
            let response = client.delete(&path(&node, "?force")?)?;
            started(response, &node, "removed", "repair", Wait::default()).await
        }
    }
}

/// Resolves a broker id or alias to an id.
pub(super) fn resolve_id(cluster_api: &ClusterApi<'_>, node: &NodeName) -> Result<u64, Error> {
    let alias = match node {
        NodeName::Id(id) => return Ok(u64::from(*id)),
        NodeName::Alias(alias) => alias,
    };
    let nodes = cluster_api.pages("/nodes", "nodes", 0)?;
    let nodes = entries(&nodes["nodes"]);
    let named = nodes.iter().find(|node| node["alias"] == **alias);
    named.and_then(|node| node["id"].as_u64()).ok_or_else(|| {
        let aliases = nodes.iter().filter_map(|node| node["alias"].as_str());
        let near = suggest::nearest(alias, aliases);
        let hint = near.map_or_else(String::new, |near| format!("; did you mean {near}?"));
        Error::NoBroker(alias.clone(), hint)
    })
}

fn details(node: &Value) -> String {
    let mut node = node.clone();
    let work = node.as_object_mut().and_then(|it| it.remove("intents"));
    facts(&node) + &intents::lines(entries(&work.unwrap_or_default()))
}

fn nodes_table(response: &Value) -> String {
    let rows = entries(&response["nodes"]).iter().map(|node| {
        vec![
            cell(&node["id"]),
            cell(&node["alias"]),
            state_cell(node),
            cell(&node["labels"]["rack"]),
            cell(&node["weight"]),
            cell(&node["replicas"]),
            cell(&node["leaders"]),
            cell(&node["addresses"]),
        ]
    });
    table(
        &[
            "ID",
            "ALIAS",
            "STATE",
            "RACK",
            "WEIGHT",
            "REPLICAS",
            "LEADERS",
            "ADDRESSES",
        ],
        rows,
    )
}

/// A broker's state and its flags, comma-separated.
fn state_cell(node: &Value) -> String {
    // A member of version 0.1.0 has no status.
    let mut words = vec![cell(node.get("status").unwrap_or(&node["state"]))];
    if node["fencing_frozen"] == true {
        words.push("fencing-frozen".to_owned());
    }
    if node["draining"] == true && words[0] != "draining" {
        words.push("draining".to_owned());
    }
    let is_blocked = |it: &Value| it["state"] == "blocked" && it["kind"] != "repair";
    if entries(&node["intents"]).iter().any(is_blocked) {
        words.push("blocked".to_owned());
    }
    if node["cordoned"] == true {
        words.push("cordoned".to_owned());
    }
    if node["maintenance_until_ms"].is_u64() {
        words.push("maintenance".to_owned());
    }
    words.join(",")
}
