//! The questions before placement commands that destroy data.

use serde_json::Value;

use super::arguments::{ClusterCommand, Group, GroupCommand, Node, NodeCommand, PlacementCommand};
use super::coordination::arguments::{Claim, ClaimCommand, CoordinationCommand};
use super::{ClusterApi, cell, nodes, segment};
use crate::Error;
use crate::center::Center;
use crate::confirm::counted;
use crate::output::Output;

/// `None` if the command destroys nothing, or is going to be refused.
pub fn question(
    center: &Center,
    output: &Output,
    command: &PlacementCommand,
) -> Result<Option<String>, Error> {
    let client = &center.client()?;
    let cluster = |name| ClusterApi::find(client, output, name);
    let get = |list: &str, name: &str| cluster(None)?.get(&format!("/{list}/{}", segment(name)));
    let of_claim = |noun: &str, claim: &Claim| match &claim.command {
        ClaimCommand::Release { name } => {
            let owner = cell(&get(&format!("{noun}s"), name)?["holder"]["owner"]);
            Ok(Some(format!(
                "Take {noun} {name} from {owner}, which may go on acting as its holder?"
            )))
        }
        _ => Ok(None),
    };
    match command {
        PlacementCommand::Cluster {
            command: ClusterCommand::Delete { name, force },
        } if name.is_some() || client.cluster.is_some() => {
            let it = cluster(name.as_deref())?.get("")?;
            let [brokers, groups, shards] = [
                ("nodes", "broker"),
                ("groups", "group"),
                ("shards", "shard"),
            ]
            .map(|(field, noun)| counted(&it[field], noun));
            let question = format!(
                "Delete cluster {} with {brokers}, {groups} and {shards}?",
                cell(&it["cluster"])
            );
            Ok((*force || it["nodes"] == 0).then_some(question))
        }
        PlacementCommand::Group(Group {
            command: GroupCommand::Delete { name },
        }) => Ok(Some(format!(
            "Delete group {name} and the data of {}?",
            shards(&get("groups", name)?)
        ))),
        PlacementCommand::Group(Group {
            command:
                GroupCommand::Update {
                    name,
                    shards,
                    policy,
                    ..
                },
        }) => Ok(of_update(&get("groups", name)?, *shards, policy.replicas)),
        PlacementCommand::Node(Node {
            command: NodeCommand::Remove { node, force },
        }) => {
            let replicas = &get(
                "nodes",
                &nodes::resolve_id(&cluster(None)?, node)?.to_string(),
            )?["replicas"];
            Ok((*force || replicas == 0).then(|| {
                format!(
                    "Remove broker {node} for good, with {}?",
                    counted(replicas, "replica")
                )
            }))
        }
        PlacementCommand::Coordination(CoordinationCommand::Name(claim)) => of_claim("name", claim),
        PlacementCommand::Coordination(CoordinationCommand::Lock(claim)) => of_claim("lock", claim),
        PlacementCommand::Coordination(CoordinationCommand::Election(claim)) => {
            of_claim("election", claim)
        }
        _ => Ok(None),
    }
}

fn of_update(group: &Value, size: Option<u32>, replicas: Option<u8>) -> Option<String> {
    let (before, all) = (group["shards"].as_u64()?, shards(group));
    let remapped = size.filter(|it| u64::from(*it) > before).map(|size| {
        format!(
            "Go from {all} to {size} for good, which maps keys to other shards and moves no data?"
        )
    });
    let dropped =
        replicas.and_then(|it| group["policy"]["replicas"].as_u64()?.checked_sub(it.into()));
    let deleted = dropped
        .filter(|it| *it > 0)
        .map(|it| format!("Delete {} of each of {all}?", counted(it, "replica")));
    remapped
        .into_iter()
        .chain(deleted)
        .reduce(|one, other| format!("{one} {other}"))
}

fn shards(group: &Value) -> String {
    counted(&group["shards"], "shard")
}
