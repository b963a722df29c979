//! `placement-ctl simulate`: what would happen if.

use std::str::FromStr;

use clap::Args;
use serde_json::{Value, json};

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::arguments::Spread;
use super::groups::word;
use super::plans::obstacles;
use super::{Place, cell, listed};

/// `simulate`
#[derive(Debug, Args)]
pub struct Simulate {
    /// What is lost for good: a broker by its number, or all of a rack, zone or host
    #[arg(long = "fail", value_name = "node=N|rack=NAME|zone=NAME|host=NAME")]
    pub fail: Vec<Whereabouts>,
    /// Where a broker is added; an empty name has it stand for itself
    #[arg(long = "add", value_name = "rack=NAME|zone=NAME|host=NAME", value_parser = added)]
    pub add: Vec<Whereabouts>,
}

/// A broker, or what some have in common.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Whereabouts {
    /// The broker of this number.
    Node(u32),
    /// Those with this label.
    Label(Spread, String),
}

impl FromStr for Whereabouts {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Whereabouts, &'static str> {
        let wanted = "expected node=N, rack=NAME, zone=NAME or host=NAME, such as rack=b";
        let (what, name) = text.split_once('=').ok_or(wanted)?;
        let spread = match what {
            "node" => return name.parse().map(Whereabouts::Node).map_err(|_| wanted),
            "rack" => Spread::Rack,
            "zone" => Spread::Zone,
            "host" => Spread::Host,
            _ => return Err(wanted),
        };
        Ok(Whereabouts::Label(spread, name.to_owned()))
    }
}

/// Where a new broker stands.
fn added(text: &str) -> Result<Whereabouts, &'static str> {
    match text.parse()? {
        Whereabouts::Node(_) => {
            Err("a new broker has no number yet: say where it stands, such as rack=b")
        }
        place => Ok(place),
    }
}

/// Asks what would happen, and prints what would be done about it.
pub fn run(client: &Client, output: &Output, question: &Simulate) -> Result<(), Error> {
    let body = asked(question)?;
    let place = Place::find(client, output, None)?;
    let path = format!("{}/simulate", place.path);
    let foreseen = client.post(&path, Some(&body))?;
    Ok(output.print(&foreseen, told)?)
}

fn asked(Simulate { fail, add, .. }: &Simulate) -> Result<Value, Error> {
    let label = |place: &Whereabouts| match place {
        Whereabouts::Label(spread, _) => Some(*spread),
        Whereabouts::Node(_) => None,
    };
    let mut spreads = fail.iter().chain(add).filter_map(label);
    let spread = spreads.next().unwrap_or(Spread::Rack);
    if spreads.any(|other| other != spread) {
        return Err(Error::MixedPlaces);
    }
    let lost = fail.iter().map(|place| match place {
        Whereabouts::Node(node) => json!({ "lose_node": node }),
        Whereabouts::Label(_, name) => json!({ "lose_domain": name }),
    });
    let added = add.iter().filter_map(|place| match place {
        Whereabouts::Node(_) => None,
        Whereabouts::Label(_, name) => Some(json!({ "add_node": { "label": name } })),
    });
    Ok(json!({
        "spread": word(spread),
        "events": lost.chain(added).collect::<Vec<_>>(),
    }))
}

fn told(foreseen: &Value) -> String {
    let columns = [
        ("NODE", "/node"),
        ("REPLICAS", "/replicas"),
        ("LEADERS", "/leaders"),
    ];
    let next = &foreseen["one_more_lost"];
    let mut lines = vec![
        format!(
            "{} copies would be made, no plan does with fewer than {}; {} shards would be without a leader",
            cell(&foreseen["copies"]),
            cell(&foreseen["lower_bound"]),
            cell(&foreseen["after"]["leaderless"]),
        ),
        listed(&foreseen["nodes"], &columns),
        format!(
            "if one more were lost then, a node would lead {} shards at most",
            cell(&next["most_leaders"])
        ),
    ];
    lines.extend(obstacles(foreseen));
    lines.join("\n")
}
