//! `placement-ctl simulate`: previews the loss or addition of brokers.

use std::str::FromStr;

use clap::Args;
use serde_json::{Value, json};

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::arguments::Spread;
use super::groups::word;
use super::plans::obstacles;
use super::{ClusterApi, cell, listed, load};

/// `simulate`
#[derive(Debug, Args)]
pub struct Simulate {
    /// Lose a broker, or a whole rack, zone or host, permanently
    #[arg(long = "fail", value_name = "broker=N|rack=NAME|zone=NAME|host=NAME")]
    pub fail: Vec<Selector>,
    /// Add a broker in this failure domain; an empty name gives it a domain of its own
    #[arg(long = "add", value_name = "rack=NAME|zone=NAME|host=NAME", value_parser = added)]
    pub add: Vec<Selector>,
}

/// A broker or a failure domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selector {
    /// The broker with this id.
    Node(u32),
    /// All brokers with this label.
    Label(Spread, String),
}

impl FromStr for Selector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Selector, &'static str> {
        let options = "expected broker=N, rack=NAME, zone=NAME or host=NAME, such as rack=b";
        let (what, name) = text.split_once('=').ok_or(options)?;
        let spread = match what {
            "broker" | "node" => return name.parse().map(Selector::Node).map_err(|_| options),
            "rack" => Spread::Rack,
            "zone" => Spread::Zone,
            "host" => Spread::Host,
            _ => return Err(options),
        };
        Ok(Selector::Label(spread, name.to_owned()))
    }
}

/// Parses the failure domain of a new broker.
fn added(text: &str) -> Result<Selector, &'static str> {
    match text.parse()? {
        Selector::Node(_) => {
            Err("a new broker has no id yet: give its failure domain, such as rack=b")
        }
        selector => Ok(selector),
    }
}

/// Runs the simulation and prints the outcome.
pub fn run(client: &Client, output: &Output, scenario: &Simulate) -> Result<(), Error> {
    let body = request_body(scenario)?;
    let cluster_api = ClusterApi::find(client, output, None)?;
    let path = format!("{}/simulate", cluster_api.path);
    let outcome = client.post(&path, Some(&body))?;
    Ok(output.print(&outcome, summary)?)
}

fn request_body(Simulate { fail, add, .. }: &Simulate) -> Result<Value, Error> {
    let label = |selector: &Selector| match selector {
        Selector::Label(spread, _) => Some(*spread),
        Selector::Node(_) => None,
    };
    let mut spreads = fail.iter().chain(add).filter_map(label);
    let spread = spreads.next().unwrap_or(Spread::Rack);
    if spreads.any(|other| other != spread) {
        return Err(Error::MixedDomains);
    }
    let lost = fail.iter().map(|selector| match selector {
        Selector::Node(node) => json!({ "lose_node": node }),
        Selector::Label(_, name) => json!({ "lose_domain": name }),
    });
    let added = add.iter().filter_map(|selector| match selector {
        Selector::Node(_) => None,
        Selector::Label(_, name) => Some(json!({ "add_node": { "label": name } })),
    });
    Ok(json!({
        "spread": word(spread),
        "events": lost.chain(added).collect::<Vec<_>>(),
    }))
}

fn summary(outcome: &Value) -> String {
    let columns = [
        ("BROKER", "/node"),
        ("REPLICAS", "/replicas"),
        ("LEADERS", "/leaders"),
    ];
    let next = &outcome["one_more_lost"];
    let mut lines = vec![
        format!(
            "{} replicas would be created (lower bound: {}); {} shards would be without a leader",
            cell(&outcome["copies"]),
            cell(&outcome["lower_bound"]),
            cell(&outcome["after"]["leaderless"]),
        ),
        listed(&outcome["nodes"], &columns),
        format!(
            "after one more loss, a broker would lead at most {} shards",
            cell(&next["most_leaders"])
        ),
    ];
    lines.extend(load::effect(outcome));
    lines.extend(obstacles(outcome));
    lines.join("\n")
}
