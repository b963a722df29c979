//! The questions before placement commands that destroy data.

use placement_model::counted;
use rest_types::brokers::BrokerView;
use rest_types::claims::ClaimView;
use rest_types::clusters::ClusterView;
use rest_types::groups::GroupView;

use super::arguments::{
    BrokerCommand, ClusterCommand, Group, GroupCommand, Node, PlacementCommand,
};
use super::arguments::{Shard, ShardCommand};
use super::coordination::arguments::{Claim, ClaimCommand, CoordinationCommand};
use super::{ClusterApi, names};
use crate::Error;
use crate::api_paths::segment;
use crate::center::Center;
use crate::output::Output;
use crate::tables::cell;

/// `None` if the command destroys nothing, or is going to be refused.
pub fn question(
    center: &Center,
    output: &Output,
    command: &PlacementCommand,
) -> Result<Option<String>, Error> {
    let client = &center.client()?;
    let cluster = |name| ClusterApi::find(client, output, name);
    let group = |name: &str| cluster(None)?.get::<GroupView>(&format!("/groups/{}", segment(name)));
    let of_claim = |noun: &str, claim: &Claim| match &claim.command {
        ClaimCommand::Release { name } => {
            let claim: ClaimView = cluster(None)?.get(&format!("/{noun}s/{}", segment(name)))?;
            let owner = cell(&claim.holder.and_then(|holder| holder.owner));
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
            let found: ClusterView = cluster(name.as_deref())?.get("")?;
            let question = format!(
                "Delete cluster {} with {}, {} and {}?",
                cell(&found.cluster),
                counted(found.nodes, "broker"),
                counted(found.groups, "group"),
                counted(found.shards, "shard")
            );
            Ok((*force || found.nodes == 0).then_some(question))
        }
        PlacementCommand::Group(Group {
            command: GroupCommand::Delete { names },
        }) => Ok(Some(match &names[..] {
            [name] => format!(
                "Delete group {name} and the data of {}?",
                counted(group(name)?.all_shards(), "shard")
            ),
            _ => format!("Delete {} groups and all their data?", names.len()),
        })),
        PlacementCommand::Group(Group {
            command:
                GroupCommand::Update {
                    name,
                    shards,
                    policy,
                    ..
                },
        }) => Ok(of_update(&group(name)?, *shards, policy.replicas)),
        PlacementCommand::Shard(Shard {
            command: ShardCommand::Elastic(command),
        }) => Ok(command.question()),
        PlacementCommand::Shard(Shard {
            command: ShardCommand::GiveUp(options),
        }) => Ok(Some(options.question())),
        PlacementCommand::Consumer { command } => Ok(command.question()),
        PlacementCommand::Node(Node {
            command: BrokerCommand::Remove { node, force },
        }) => {
            let api = cluster(None)?;
            let BrokerView { replicas, .. } =
                api.get(&format!("/nodes/{}", names::resolve_id(&api, node)?))?;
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

fn of_update(group: &GroupView, size: Option<u32>, replicas: Option<u8>) -> Option<String> {
    let all = counted(group.all_shards(), "shard");
    let grown = size.filter(|size| *size as usize > group.shards && group.elastic.is_none());
    let remapped = grown.map(|size| {
        format!(
            "Go from {all} to {size} for good, which maps keys to other shards and moves no data?"
        )
    });
    let dropped = replicas.and_then(|kept| group.policy.replicas.checked_sub(kept));
    let deleted = dropped
        .filter(|count| *count > 0)
        .map(|count| format!("Delete {} of each of {all}?", counted(count, "replica")));
    remapped
        .into_iter()
        .chain(deleted)
        .reduce(|one, other| format!("{one} {other}"))
}
