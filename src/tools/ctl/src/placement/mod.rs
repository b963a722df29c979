//! The placement commands: `cluster`, `broker`, `group`, `shard`, `operator`, `plan`, `simulate` and `load`. They print
//! the HTTP API's response in full as JSON, or summarized as a table.

pub mod arguments;
pub mod confirm;
mod consumers;
mod coordination;
mod copy_limits;
mod elastic;
mod give_up;
mod groups;
mod health;
mod intents;
mod labels;
mod load;
mod locate;
pub mod names;
mod nodes;
mod owner;
mod plans;
mod recover;
mod recover_many;
mod settings;
mod shards;
mod simulate;
mod typos;

use rest_types::clusters::{Balancing, ClusterView, Clusters};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Error;
use super::center::Center;
use super::http::Client;
use super::local;
use super::output::Output;
use crate::api_paths::cluster_path;
use crate::http::pages::List;
use crate::http::response::Response;
use crate::tables::{cell, facts, listed};
use arguments::{ClusterCommand, PlacementCommand};
use names::NewCluster;

/// Runs a placement command.
pub async fn run(
    center: &Center,
    output: &Output,
    command: &PlacementCommand,
) -> Result<(), Error> {
    let client = &center.client()?;
    match command {
        PlacementCommand::Cluster { command } => clusters(center, output, command).await,
        PlacementCommand::Node(node) => nodes::run(client, output, node).await,
        PlacementCommand::Group(group) => groups::run(client, output, group).await,
        PlacementCommand::Shard(shard) => shards::run(client, output, shard).await,
        PlacementCommand::Consumer { command } => {
            command.run(&ClusterApi::find(client, output, None)?)
        }
        PlacementCommand::Locate(key) => locate::run(&ClusterApi::find(client, output, None)?, key),
        PlacementCommand::Operator(operator) => plans::operators(client, output, operator),
        PlacementCommand::Plan(plan) => plans::plans(client, output, plan).await,
        PlacementCommand::Rebalance(flags) => plans::rebalance(client, output, flags).await,
        PlacementCommand::Simulate(scenario) => simulate::run(client, output, scenario),
        PlacementCommand::Load(load) => load::run(client, output, load),
        PlacementCommand::Coordination(command) => coordination::run(client, output, command).await,
    }
}

/// A cluster, with the client and output to use for it.
struct ClusterApi<'a> {
    client: &'a Client,
    output: &'a Output,
    /// The cluster's API path.
    path: String,
}

impl<'a> ClusterApi<'a> {
    /// The cluster that an argument or `--cluster` names, or the only one.
    fn find(client: &'a Client, output: &'a Output, named: Option<&str>) -> Result<Self, Error> {
        let path = match named {
            Some(name) => cluster_path(name),
            None => only_path(client)?,
        };
        Ok(ClusterApi {
            client,
            output,
            path,
        })
    }

    fn get<T: DeserializeOwned>(&self, rest: &str) -> Result<T, Error> {
        self.client.get(&format!("{}{rest}", self.path))
    }

    fn post<T: DeserializeOwned>(&self, rest: &str, body: &impl Serialize) -> Result<T, Error> {
        self.client.post(&format!("{}{rest}", self.path), body)
    }

    fn pages<T: DeserializeOwned>(&self, rest: &str, field: &str) -> Result<Response<T>, Error> {
        self.client.pages(&format!("{}{rest}", self.path), field)
    }

    /// Prints a list whose path is relative to the cluster's.
    fn print_list<T: DeserializeOwned>(&self, list: List<'_, T>) -> Result<(), Error> {
        let path = format!("{}{}", self.path, list.path);
        let list = List {
            path: &path,
            ..list
        };
        self.client.print_list(self.output, &list).map(drop)
    }

    /// Prints a resource.
    fn print<T: DeserializeOwned>(
        &self,
        rest: &str,
        text: impl FnOnce(&T) -> String,
    ) -> Result<(), Error> {
        let response: Response<T> = self.get(rest)?;
        Ok(self.output.print(&response, |response| text(response))?)
    }

    /// Prints all fields of a resource.
    fn show<T: DeserializeOwned>(&self, rest: &str) -> Result<(), Error> {
        Ok(self.output.print(&self.get::<Response<T>>(rest)?, facts)?)
    }

    /// Prints that a change was made.
    fn done(&self, response: &Response, message: &str) -> Result<(), Error> {
        Ok(self.output.message(response, message)?)
    }
}

/// The path of the cluster that `--cluster` names, or of the only one.
pub fn only_path(client: &Client) -> Result<String, Error> {
    if let Some(name) = &client.cluster {
        return Ok(cluster_path(name));
    }
    let all: Clusters = client.get("/v1/clusters")?;
    if all.clusters.is_empty() && all.incomplete {
        return Err(Error::NoReadableCluster);
    }
    let names = Vec::from_iter(all.clusters.into_iter().map(|view| view.cluster));
    Ok(cluster_path(only_cluster(&names)?))
}

/// The full names of all clusters.
pub fn cluster_names(client: &Client) -> Result<Vec<String>, Error> {
    let all: Clusters = client.get("/v1/clusters")?;
    Ok(all.clusters.into_iter().map(|view| view.cluster).collect())
}

fn only_cluster(names: &[String]) -> Result<&str, Error> {
    match names {
        [] => Err(Error::NoCluster),
        [only] => Ok(only),
        _ => Err(Error::WhichCluster(names.join(", "))),
    }
}

async fn clusters(center: &Center, output: &Output, command: &ClusterCommand) -> Result<(), Error> {
    let client = &center.client()?;
    match command {
        ClusterCommand::List => {
            let all: Response<Clusters> = client.get("/v1/clusters")?;
            output.print(&all, |all| {
                listed(
                    &all.clusters,
                    &[
                        ("CLUSTER", |cluster| cell(&cluster.cluster)),
                        ("BROKERS", |cluster| cell(&cluster.nodes)),
                        ("GROUPS", |cluster| cell(&cluster.groups)),
                        ("SHARDS", |cluster| cell(&cluster.shards)),
                        ("BALANCE", |cluster| cell(&cluster.balance)),
                        ("UUID", |cluster| cell(&cluster.uuid)),
                    ],
                )
            })?;
        }
        ClusterCommand::Local(command) => local::control(center, output, command).await?,
        ClusterCommand::Show { name } => {
            ClusterApi::find(client, output, name.as_deref())?.show::<ClusterView>("")?
        }
        ClusterCommand::Limits(limits) => limits.run(&ClusterApi::find(client, output, None)?)?,
        ClusterCommand::PauseMoves => {
            copy_limits::set_paused(&ClusterApi::find(client, output, None)?, true)?
        }
        ClusterCommand::ResumeMoves => {
            copy_limits::set_paused(&ClusterApi::find(client, output, None)?, false)?
        }
        ClusterCommand::Create { name } => {
            let NewCluster { kind, name } = name;
            let body = rest_types::clusters::NewCluster {
                kind: kind.clone(),
                name: name.clone(),
            };
            let created: Response = client.post("/v1/clusters", &body)?;
            output.message(&created, &format!("cluster {kind}:{name} created"))?;
        }
        ClusterCommand::Balance { balance, name } => {
            let cluster_api = ClusterApi::find(client, output, name.as_deref())?;
            let balance = *balance;
            let path = format!("{}/balance", cluster_api.path);
            let changed = client.put(&path, &Balancing { balance })?;
            cluster_api.done(&changed, &format!("balance mode set to {}", cell(&balance)))?;
        }
        ClusterCommand::Close { name, force } => {
            crate::access::set_closed(client, output, name, true, *force)?
        }
        ClusterCommand::Open { name } => {
            crate::access::set_closed(client, output, name, false, false)?
        }
        ClusterCommand::Delete { name, force } => {
            // No default: the only cluster may not be the intended one.
            let name = name.as_ref().or(client.cluster.as_ref());
            let name =
                name.ok_or_else(|| Error::Center("name the cluster to delete".to_owned()))?;
            let query = if *force { "?force" } else { "" };
            let deleted: Response = client.delete(&format!("{}{query}", cluster_path(name)))?;
            output.message(&deleted, &format!("cluster {name} deleted"))?;
        }
        ClusterCommand::Health { name, check } => {
            match ClusterApi::find(client, output, name.as_deref()) {
                Err(Error::NoCluster | Error::NoReadableCluster) => {
                    health::of_center(client, output, *check)?
                }
                found => health::run(&found?, *check)?,
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_must_be_named_if_there_are_several() {
        let response = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(only_cluster(&response(&["a:b"])).ok(), Some("a:b"));
        let several = only_cluster(&response(&["a:b", "c:b"])).expect_err("two");
        assert_eq!(several.exit_code(), 2);
        assert!(several.to_string().contains("a:b, c:b"), "{several}");
        assert_eq!(
            only_cluster(&response(&[])).expect_err("none").exit_code(),
            3
        );
    }
}
