//! The placement commands: `cluster`, `broker`, `group`, `shard`, `operator`, `plan`, `simulate` and `load`. They print
//! the HTTP API's response in full as JSON, or summarized as a table.

pub mod arguments;
pub mod confirm;
mod coordination;
mod groups;
mod health;
mod intents;
mod load;
mod locate;
mod names;
mod nodes;
mod owner;
mod plans;
mod recover;
mod recover_many;
mod settings;
mod shards;
mod simulate;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::Error;
use super::center::Center;
use super::http::Client;
use super::local;
use super::output::{Output, escaped, table};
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

    fn get(&self, rest: &str) -> Result<Value, Error> {
        self.client.get(&format!("{}{rest}", self.path))
    }

    fn pages(&self, rest: &str, list: &str, limit: usize) -> Result<Value, Error> {
        pages(self.client, &format!("{}{rest}", self.path), list, limit)
    }

    /// Prints all fields of a resource.
    fn show(&self, rest: &str) -> Result<(), Error> {
        Ok(self.output.print(&self.get(rest)?, facts)?)
    }

    /// Prints that a change was made.
    fn done(&self, response: &Value, message: &str) -> Result<(), Error> {
        Ok(self.output.message(response, message)?)
    }
}

/// Fetches pages of a list until it has at least `limit` entries; 0 fetches all.
pub fn pages(client: &Client, path: &str, list: &str, limit: usize) -> Result<Value, Error> {
    let mut whole: Value = client.get(path)?;
    while let Some(next) = whole["next"].as_str().map(str::to_owned) {
        let known = entries(&whole[list]).len();
        if limit != 0 && known >= limit {
            break;
        }
        let mut page: Value = client.get(&next)?;
        if let (Some(known), Some(more)) = (whole[list].as_array_mut(), page[list].as_array_mut()) {
            known.append(more);
        }
        whole["next"] = page["next"].take();
    }
    Ok(whole)
}

/// The path of a cluster.
pub fn cluster_path(name: &str) -> String {
    format!("/v1/clusters/{}", segment(name))
}

/// The path of the cluster that `--cluster` names, or of the only one.
pub fn only_path(client: &Client) -> Result<String, Error> {
    Ok(match &client.cluster {
        Some(name) => cluster_path(name),
        None => cluster_path(&only_cluster(&client.get("/v1/clusters")?)?),
    })
}

fn only_cluster(response: &Value) -> Result<String, Error> {
    let names: Vec<&str> = entries(&response["clusters"])
        .iter()
        .filter_map(|cluster| cluster["cluster"].as_str())
        .collect();
    match names[..] {
        [] => Err(Error::NoCluster),
        [only] => Ok(only.to_owned()),
        _ => Err(Error::WhichCluster(names.join(", "))),
    }
}

async fn clusters(center: &Center, output: &Output, command: &ClusterCommand) -> Result<(), Error> {
    let client = &center.client()?;
    match command {
        ClusterCommand::List => {
            let clusters: Value = client.get("/v1/clusters")?;
            output.print(&clusters, |clusters| {
                let columns = [
                    ("CLUSTER", "/cluster"),
                    ("BROKERS", "/nodes"),
                    ("GROUPS", "/groups"),
                    ("SHARDS", "/shards"),
                    ("BALANCE", "/balance"),
                    ("UUID", "/uuid"),
                ];
                listed(&clusters["clusters"], &columns)
            })?;
        }
        ClusterCommand::Local(command) => local::control(center, output, command).await?,
        ClusterCommand::Show { name } => {
            ClusterApi::find(client, output, name.as_deref())?.show("")?
        }
        ClusterCommand::Limits(limits) => limits.run(&ClusterApi::find(client, output, None)?)?,
        ClusterCommand::Create { name } => {
            let NewCluster { kind, name } = name;
            let body = json!({ "kind": kind, "name": name });
            let created: Value = client.post("/v1/clusters", Some(&body))?;
            output.message(&created, &format!("cluster {kind}:{name} created"))?;
        }
        ClusterCommand::Balance { balance, name } => {
            let cluster_api = ClusterApi::find(client, output, name.as_deref())?;
            let balance = groups::word(*balance);
            let path = format!("{}/balance", cluster_api.path);
            let changed = client.put(&path, Some(&json!({ "balance": balance })))?;
            cluster_api.done(&changed, &format!("balance mode set to {}", cell(&balance)))?;
        }
        ClusterCommand::Delete { name, force } => {
            // No default: the only cluster may not be the intended one.
            let name = name.as_ref().or(client.cluster.as_ref());
            let name =
                name.ok_or_else(|| Error::Center("name the cluster to delete".to_owned()))?;
            let query = if *force { "?force" } else { "" };
            let deleted: Value = client.delete(&format!("{}{query}", cluster_path(name)))?;
            output.message(&deleted, &format!("cluster {name} deleted"))?;
        }
        ClusterCommand::Health { name, check } => {
            match ClusterApi::find(client, output, name.as_deref()) {
                Err(Error::NoCluster) => health::of_center(client, output, *check)?,
                found => health::run(&found?, *check)?,
            }
        }
    }
    Ok(())
}

/// Formats a JSON array as a table. Each column is a title and a JSON pointer.
pub fn listed(items: &Value, columns: &[(&str, &str)]) -> String {
    let titles: Vec<&str> = columns.iter().map(|(title, _)| *title).collect();
    let rows = entries(items).iter().map(|item| {
        let cells = columns.iter().map(|(_, pointer)| item.pointer(pointer));
        cells
            .map(|value| cell(value.unwrap_or(&Value::Null)))
            .collect()
    });
    table(&titles, rows)
}

/// Like [`listed`], followed by those of the `optional` columns that are set in some item. Scripts that read the table
/// see no new column until its feature is used.
fn listed_with(items: &Value, columns: &[(&str, &str)], optional: &[(&str, &str)]) -> String {
    let is_set = |value: &Value| !matches!(value, Value::Null | Value::Bool(false));
    let is_used = |(_, pointer): &&(&str, &str)| {
        let mut values = entries(items)
            .iter()
            .filter_map(|item| item.pointer(pointer));
        values.any(is_set)
    };
    let shown = columns.iter().chain(optional.iter().filter(is_used));
    listed(items, &shown.copied().collect::<Vec<_>>())
}

/// Formats a JSON object as a table of its fields.
pub fn facts(item: &Value) -> String {
    let fields = item.as_object().into_iter().flatten();
    let rows = fields.map(|(name, value)| vec![title(name), cell(value)]);
    table(&["WHAT", "VALUE"], rows)
}

/// A JSON field as a table names it.
fn title(field: &str) -> String {
    field.replace('_', " ").replace("node", "broker")
}

/// A value on one line.
fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::Number(number) => number.to_string(),
        Value::String(text) if text.is_empty() => "-".to_owned(),
        Value::String(text) => escaped(text.as_bytes()),
        Value::Array(values) if values.is_empty() => "-".to_owned(),
        Value::Array(values) => values.iter().map(cell).collect::<Vec<_>>().join(","),
        Value::Object(fields) => {
            let known = fields.iter().filter(|(_, value)| cell(value) != "-");
            let words: Vec<String> = known
                .map(|(name, value)| format!("{name}={}", cell(value)))
                .collect();
            if words.is_empty() {
                "-".to_owned()
            } else {
                words.join(" ")
            }
        }
    }
}

/// The entries of a JSON array; none if it is something else.
pub fn entries(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Percent-encodes a name as one path segment.
pub fn segment(name: &str) -> String {
    utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_json_value_formats_as_a_cell() {
        let cases = [
            (json!(null), "-"),
            (json!([]), "-"),
            (json!({ "a": null, "b": "" }), "-"),
            (json!({ "rack": "a", "zone": "" }), "rack=a"),
            (json!([1, 2, 3]), "1,2,3"),
            (json!("a\nb"), "a\\nb"),
            (json!(true), "yes"),
        ];
        for (value, expected) in cases {
            assert_eq!(cell(&value), expected);
        }
    }

    #[test]
    fn cluster_must_be_named_if_there_are_several() {
        let response = |names: &[&str]| {
            let clusters = names.iter().map(|name| json!({ "cluster": name }));
            json!({ "clusters": clusters.collect::<Vec<_>>() })
        };
        assert_eq!(
            only_cluster(&response(&["a:b"])).ok().as_deref(),
            Some("a:b")
        );
        let several = only_cluster(&response(&["a:b", "c:b"])).expect_err("two");
        assert_eq!(several.exit_code(), 2);
        assert!(several.to_string().contains("a:b, c:b"), "{several}");
        assert_eq!(
            only_cluster(&response(&[])).expect_err("none").exit_code(),
            3
        );
    }
}
