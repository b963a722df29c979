//! `placement-ctl broker labels|caps|config` and `cluster limits`. Each changes only what is given, and prints the
//! result.

use std::collections::BTreeSet;

use clap::Args;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::names::NodeName;
use super::{ClusterApi, cell, entries, facts, nodes};
use crate::Error;
use crate::output::{notify, table};

/// The labels that have fields of their own.
const DOMAINS: [&str; 3] = ["rack", "zone", "host"];

/// Changes to named values.
#[derive(Debug, Args)]
struct Edits {
    /// Values to set
    #[arg(value_name = "NAME=VALUE", value_parser = pair)]
    set: Vec<(String, String)>,
    /// Value to remove; may be repeated
    #[arg(long, value_name = "NAME")]
    remove: Vec<String>,
}

/// `broker labels`
#[derive(Debug, Args)]
pub struct Labels {
    /// Broker id or alias
    #[arg(value_name = "BROKER")]
    pub node: NodeName,
    #[command(flatten)]
    edits: Edits,
}

/// `broker caps`
#[derive(Debug, Args)]
pub struct Caps {
    /// Broker id or alias
    #[arg(value_name = "BROKER")]
    pub node: NodeName,
    /// Most replicas
    #[arg(long, value_name = "N|none", value_parser = cap)]
    replicas: Option<Value>,
    /// Most leaders
    #[arg(long, value_name = "N|none", value_parser = cap)]
    leaders: Option<Value>,
}

/// `broker config`
#[derive(Debug, Args)]
pub struct Config {
    /// The settings of this broker, which override those of all
    #[arg(long = "broker", value_name = "BROKER")]
    node: Option<NodeName>,
    #[command(flatten)]
    edits: Edits,
}

/// `cluster limits`
#[derive(Debug, Args, Serialize)]
pub struct Limits {
    /// Concurrent moves to one broker
    #[arg(long = "broker-in", value_name = "N")]
    node_in: Option<u32>,
    /// Concurrent moves from one broker
    #[arg(long = "broker-out", value_name = "N")]
    node_out: Option<u32>,
    /// Concurrent moves into one rack
    #[arg(long, value_name = "N")]
    rack_in: Option<u32>,
    /// Concurrent moves in the cluster
    #[arg(long, value_name = "N")]
    #[serde(rename = "cluster")]
    total: Option<u32>,
    /// How long a lost broker may be away before its replicas are replaced, such as 10m
    #[arg(long = "replace-after", value_name = "TIME", value_parser = millis)]
    replace_after_ms: Option<u64>,
    /// How long a move may take, such as 1h
    #[arg(long = "operator-timeout", value_name = "TIME", value_parser = millis)]
    operator_timeout_ms: Option<u64>,
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text
        .split_once('=')
        .filter(|it| !it.0.is_empty())
        .ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn cap(text: &str) -> Result<Value, &'static str> {
    let number = (text != "none").then(|| text.parse::<u32>()).transpose();
    number
        .map(Value::from)
        .map_err(|_| "expected a number, or none")
}

fn millis(text: &str) -> Result<u64, &'static str> {
    let time = humantime::parse_duration(text)
        .ok()
        // A bare 0 is easily meant as "never".
        .filter(|_| text.contains(char::is_alphabetic))
        .and_then(|it| it.as_millis().try_into().ok());
    time.ok_or("expected a time with its unit, such as 90s or 10m")
}

fn fields(object: &Value) -> Map<String, Value> {
    object.as_object().cloned().unwrap_or_default()
}

fn values_table(values: &Map<String, Value>) -> String {
    table(
        &["NAME", "VALUE"],
        values
            .iter()
            .map(|(name, value)| vec![name.clone(), cell(value)]),
    )
}

impl Edits {
    /// A hint if a value looks like several, as in `a=1,b=2`.
    fn list_hint(&self) -> Option<String> {
        let is_list = |value: &str| value.split(',').skip(1).any(|it| it.contains('='));
        let (name, value) = self.set.iter().find(|it| is_list(&it.1))?;
        Some(format!(
            "\"{value}\" is one value of {name}: separate several NAME=VALUE with spaces"
        ))
    }

    /// The new value of each name; null removes it.
    fn patch(&self, current: &Map<String, Value>) -> Result<Map<String, Value>, Error> {
        let mut seen = BTreeSet::new();
        let mut names = self.set.iter().map(|it| &it.0).chain(&self.remove);
        if let Some(name) = names.find(|it| !seen.insert(*it)) {
            return Err(Error::Center(format!(
                "{name} is given twice; nothing was changed"
            )));
        }
        if let Some(name) = self.remove.iter().find(|it| !current.contains_key(*it)) {
            return Err(Error::Missing(format!(
                "{name} is not set; nothing was changed"
            )));
        }
        let removed = self.remove.iter().map(|name| (name.clone(), Value::Null));
        Ok(removed
            .chain(
                self.set
                    .iter()
                    .map(|(name, value)| (name.clone(), json!(value))),
            )
            .collect())
    }
}

impl Labels {
    pub(super) fn run(&self, api: &ClusterApi<'_>, broker_path: &str) -> Result<(), Error> {
        if let Some(hint) = self.edits.list_hint() {
            return Err(Error::Center(hint));
        }
        let stored = &api.client.get::<Value>(broker_path)?["labels"];
        let domains = DOMAINS.into_iter().filter(|it| stored[it] != "");
        let mut labels = fields(&stored["others"]);
        labels.extend(domains.map(|it| (it.to_owned(), stored[it].clone())));
        let patch = self.edits.patch(&labels)?;
        if !patch.is_empty() {
            labels.extend(patch);
            labels.retain(|_, value| !value.is_null());
            let (mut body, others): (Map<_, _>, Map<_, _>) = labels
                .clone()
                .into_iter()
                .partition(|it| DOMAINS.contains(&&*it.0));
            body.insert("others".to_owned(), others.into());
            api.client
                .patch::<Value>(broker_path, &json!({ "labels": body }))?;
            for domain in DOMAINS
                .into_iter()
                .filter(|it| body.get(*it).is_some_and(|new| *new != stored[it]))
            {
                // The labels are changed, even if this check fails.
                let _ = warn_of_few_domains(api, domain);
            }
        }
        Ok(api.output.print(&labels, values_table)?)
    }
}

/// Health accepts an even spread over the domains that are left, so it does not show that one has gone.
fn warn_of_few_domains(api: &ClusterApi<'_>, domain: &str) -> Result<(), Error> {
    let (brokers, groups) = (api.get("/nodes")?, api.pages("/groups", "groups", 0)?);
    let brokers = entries(&brokers["nodes"])
        .iter()
        .filter(|it| it["state"] != "removed");
    let mut seen = BTreeSet::new();
    let labels = brokers.filter_map(|it| it["labels"][domain].as_str());
    let count = labels
        .filter(|it| it.is_empty() || seen.insert(*it))
        .count() as u64;
    for group in entries(&groups["groups"]) {
        let (name, policy) = (cell(&group["name"]), &group["policy"]);
        if policy["strictness"] == "strict"
            && policy["spread"] == domain
            && policy["replicas"].as_u64() > Some(count)
        {
            notify(&format!(
                "warning: group {name} has a strict spread, but more replicas than there are {domain}s ({count})"
            ));
        }
    }
    Ok(())
}

impl Caps {
    pub(super) fn run(&self, api: &ClusterApi<'_>, broker_path: &str) -> Result<(), Error> {
        let stored = &api.client.get::<Value>(broker_path)?["caps"];
        let caps = json!({
            "replicas": self.replicas.as_ref().unwrap_or(&stored["replicas"]),
            "leaders": self.leaders.as_ref().unwrap_or(&stored["leaders"]),
        });
        if caps != *stored {
            api.client
                .patch::<Value>(broker_path, &json!({ "caps": caps }))?;
        }
        Ok(api.output.print(&caps, facts)?)
    }
}

impl Config {
    pub(super) fn run(&self, api: &ClusterApi<'_>) -> Result<(), Error> {
        let broker = self
            .node
            .as_ref()
            .map(|it| nodes::resolve_id(api, it))
            .transpose()?;
        // The route takes 0 for all brokers, and shows no settings for an unknown one.
        broker
            .map(|id| api.get(&format!("/nodes/{id}")))
            .transpose()?;
        let path = format!("{}/config?node={}", api.path, broker.unwrap_or(0));
        let mut config: Value = api.client.get(&path)?;
        let patch = self.edits.patch(&fields(&config["values"]))?;
        if !patch.is_empty() {
            api.client
                .patch::<Value>(&path, &json!({ "values": patch }))?;
            // A setting may well be such a list.
            if let Some(hint) = self.edits.list_hint() {
                notify(&format!("warning: {hint}"));
            }
            config = api.client.get(&path)?;
        }
        Ok(api
            .output
            .print(&config, |it| values_table(&fields(&it["values"])))?)
    }
}

impl Limits {
    pub(super) fn run(&self, api: &ClusterApi<'_>) -> Result<(), Error> {
        let stored = api.get("")?["limits"].take();
        let mut limits = stored.clone();
        for (name, value) in fields(&json!(self))
            .into_iter()
            .filter(|it| !it.1.is_null())
        {
            limits[name] = value;
        }
        if limits != stored {
            api.client
                .put::<Value>(&format!("{}/limits", api.path), Some(&limits))?;
        }
        if self.replace_after_ms == Some(0) {
            notify(
                "warning: a broker's replicas are now replaced as soon as it is down, even for a restart",
            );
        }
        Ok(api.output.print(&limits, |limits| {
            let mut shown = fields(limits);
            let total = shown.remove("cluster").unwrap_or_default();
            shown.insert("total".to_owned(), total);
            facts(&shown.into())
        })?)
    }
}
