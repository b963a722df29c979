//! The questions before placement commands that destroy data.

use std::fmt::Display;

use conventions::labels::SERVES_WITHOUT_CENTER;
use placement_model::counted;
use placement_model::entity::Labels;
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
            let BrokerView {
                replicas, labels, ..
            } = api.get(&format!("/nodes/{}", names::resolve_id(&api, node)?))?;
            Ok((*force || replicas == 0).then(|| of_removal(node, replicas, &labels)))
        }
        PlacementCommand::Coordination(CoordinationCommand::Name(claim)) => of_claim("name", claim),
        PlacementCommand::Coordination(CoordinationCommand::Lock(claim)) => of_claim("lock", claim),
        PlacementCommand::Coordination(CoordinationCommand::Election(claim)) => {
            of_claim("election", claim)
        }
        _ => Ok(None),
    }
}

/// Asks about the removal of a broker. Only another replica can stop one that serves without the center.
fn of_removal(node: impl Display, replicas: u32, labels: &Labels) -> String {
    let warning = if replicas > 0 && labels.others.contains_key(SERVES_WITHOUT_CENTER) {
        "If it is only cut off, it goes on serving its shards of one replica: stop its process first. "
    } else {
        ""
    };
    let replicas = counted(replicas, "replica");
    format!("{warning}Remove broker {node} for good, with {replicas}?")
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_warns_of_a_broker_that_serves_without_the_center() {
        let mut labels = Labels::default();
        assert_eq!(
            of_removal(3, 1, &labels),
            "Remove broker 3 for good, with 1 replica?"
        );
        labels
            .others
            .insert(SERVES_WITHOUT_CENTER.to_owned(), "true".to_owned());
        assert!(of_removal(3, 1, &labels).contains("stop its process first"));
    }
}
