//! The questions before placement commands that destroy data.

use placement_model::counted;
use placement_model::unlogged::requests::Update;
use rest_types::brokers::BrokerView;
use rest_types::claims::ClaimView;
use rest_types::clusters::ClusterView;
use rest_types::groups::{GroupPreview, GroupView};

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
                    remap_keys,
                    policy,
                    ..
                },
        }) => {
            let update = Update {
                shards: *shards,
                remap_keys: *remap_keys,
                policy: policy.patch(),
                ..Update::default()
            };
            of_update(&cluster(None)?, name, &update)
        }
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

/// Asks about the harms that the center foresees.
fn of_update(api: &ClusterApi<'_>, name: &str, update: &Update) -> Result<Option<String>, Error> {
    let path = format!("/groups/{}/preview", segment(name));
    let harms = match api.post::<GroupPreview>(&path, update) {
        Ok(preview) => preview.harms,
        Err(Error::Http { code, .. }) if code == "route_not_found" => {
            vec!["this member's version cannot preview the change".to_owned()]
        }
        Err(error) => return Err(error),
    };
    Ok((!harms.is_empty()).then(|| format!("Update group {name}, although {}?", harms.join("; "))))
}
