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
            command: GroupCommand::Update { name, policy, .. },
        }) if let Some(wanted) = policy.replicas => {
            let group = get("groups", name)?;
            let dropped = group["policy"]["replicas"]
                .as_u64()
                .unwrap_or(0)
                .saturating_sub(wanted.into());
            Ok((dropped > 0).then(|| {
                format!(
                    "Delete {} of each of {}?",
                    counted(dropped, "replica"),
                    shards(&group)
                )
            }))
        }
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

fn shards(group: &Value) -> String {
    counted(&group["shards"], "shard")
}
