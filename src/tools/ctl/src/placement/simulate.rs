//! `placement-ctl simulate`: previews the loss or addition of brokers.

use std::str::FromStr;

use clap::Args;
use placement_model::counted;
use placement_model::entity::{BrokerId, Domain};
use rest_types::planning::{AddedBroker, BrokerLoad, Event, SimulationRequest, SimulationResult};

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::plans::obstacles;
use super::{ClusterApi, load};
use crate::http::response::Response;
use crate::tables::{Column, cell, listed};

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
    Label(Domain, String),
}

impl FromStr for Selector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Selector, &'static str> {
        let options = "expected broker=N, rack=NAME, zone=NAME or host=NAME, such as rack=b";
        let (what, name) = text.split_once('=').ok_or(options)?;
        let spread = match what {
            "broker" | "node" => return name.parse().map(Selector::Node).map_err(|_| options),
            "rack" => Domain::Rack,
            "zone" => Domain::Zone,
            "host" => Domain::Host,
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
    let result: Response<SimulationResult> = cluster_api.post("/simulate", &body)?;
    Ok(output.print(&result, |result| summary(result))?)
}

fn request_body(Simulate { fail, add, .. }: &Simulate) -> Result<SimulationRequest, Error> {
    let label = |selector: &Selector| match selector {
        Selector::Label(spread, _) => Some(*spread),
        Selector::Node(_) => None,
    };
    let mut spreads = fail.iter().chain(add).filter_map(label);
    let spread = spreads.next().unwrap_or(Domain::Rack);
    if spreads.any(|other| other != spread) {
        return Err(Error::MixedDomains);
    }
    let lost = fail.iter().map(|selector| match selector {
        Selector::Node(node) => Event::LoseNode(BrokerId(*node)),
        Selector::Label(_, name) => Event::LoseDomain(name.clone()),
    });
    let added = add.iter().filter_map(|selector| match selector {
        Selector::Node(_) => None,
        Selector::Label(_, name) => Some(Event::AddNode(AddedBroker {
            label: name.clone(),
            ..AddedBroker::default()
        })),
    });
    Ok(SimulationRequest {
        spread: Some(spread),
        events: lost.chain(added).collect(),
    })
}

fn summary(result: &SimulationResult) -> String {
    let columns: &[Column<BrokerLoad>] = &[
        ("BROKER", |broker| cell(&broker.node)),
        ("REPLICAS", |broker| cell(&broker.replicas)),
        ("LEADERS", |broker| cell(&broker.leaders)),
    ];
    let outcome = &result.outcome;
    let mut lines = vec![
        format!(
            "{} would be created (lower bound: {}); {} would be without a leader",
            counted(outcome.copies, "replica"),
            outcome.lower_bound,
            counted(outcome.after.leaderless, "shard"),
        ),
        listed(&result.nodes, columns),
        format!(
            "after one more loss, a broker would lead at most {}",
            counted(result.one_more_lost.most_leaders, "shard")
        ),
    ];
    if let Some(count @ 1..) = result.unwritable {
        let shards = counted(count, "shard");
        lines.insert(
            1,
            format!("{shards} would fall below min ISR, and refuse writes until repaired"),
        );
    }
    lines.extend(outcome.load.as_ref().map(load::effect));
    lines.extend(obstacles(outcome));
    lines.join("\n")
}
