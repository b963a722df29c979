//! `placement-ctl shard recover`: a copy leads that may lack records, because no complete one is left. Shows what may be
//! lost, and wants somebody to agree.

use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::str::FromStr;

use clap::{ArgGroup, Args};
use serde_json::{Value, json};

use super::super::Error;
use super::super::output::notify;
use super::names::ShardName;
use super::shards::path;
use super::{Place, entries, listed, recover_many};

/// Longest answer that is read.
const ANSWER_BYTES_MAX: u64 = 1024;

/// `shard recover`
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("which").required(true).args(["shard", "group", "all"])))]
pub struct Recover {
    /// Its group and its number
    #[arg(value_name = "GROUP/N")]
    pub shard: Option<ShardName>,
    /// Every shard of this group that has no leader
    #[arg(long, value_name = "NAME")]
    pub group: Option<String>,
    /// Every shard of the cluster that has no leader
    #[arg(long)]
    pub all: bool,
    /// Only show, for each shard, the replica that would lead and whether all replicas agree
    #[arg(long)]
    pub dry_run: bool,
    /// Broker whose copy is to lead; of several, or of all if none is named, the one whose log has the latest epoch,
    /// then the most records
    #[arg(long = "copy", value_name = "NODE[:EPOCH:END]", conflicts_with_all = ["group", "all", "dry_run"])]
    pub copies: Vec<CopyLog>,
    /// Agree that records are lost for good, acknowledged ones too; asked for at a terminal
    #[arg(long)]
    pub accept_loss: bool,
}

/// A copy to choose, and how far its log goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyLog {
    node: u32,
    /// Leader epoch of the last record, and the offset behind it.
    log: Option<(u64, u64)>,
}

impl FromStr for CopyLog {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<CopyLog, &'static str> {
        let parts: Vec<&str> = text.split(':').collect();
        let copy = match parts[..] {
            [node] => node.parse().ok().map(|node| CopyLog { node, log: None }),
            [node, epoch, end] => node.parse().ok().and_then(|node| {
                let log = Some((epoch.parse().ok()?, end.parse().ok()?));
                Some(CopyLog { node, log })
            }),
            _ => None,
        };
        copy.ok_or("expected the number of a broker, such as 3, or with its log, such as 3:7:1200")
    }
}

/// Has a copy lead, once somebody has agreed to what that may cost.
pub fn run(place: &Place<'_>, wanted: &Recover) -> Result<(), Error> {
    let Some(one) = wanted.shard.as_ref().filter(|_| !wanted.dry_run) else {
        return recover_many::run(place, wanted);
    };
    let ShardName { group, number } = one;
    let name = format!("{group}/{number}");
    let explained = place.get(&path(one, "/explain"))?;
    let shard = &explained["shard"];
    // One that is led loses nothing: the center refuses, and says so.
    if shard["leader"].is_null() {
        notify(&warning(&name, &explained, &place.get("/nodes")?));
        if let Some(logs) = logs(&explained) {
            notify(&logs);
        }
        if !wanted.accept_loss {
            confirm(&name)?;
        }
    }
    let copies = wanted.copies.iter().map(|copy| {
        let (last_epoch, end) = copy.log.unzip();
        json!({ "node": copy.node, "last_epoch": last_epoch, "end": end })
    });
    let body = json!({
        "copies": copies.collect::<Vec<_>>(),
        "accept_loss": true,
        // What was agreed to is what was shown.
        "expected_shard_epoch": shard["shard_epoch"],
    });
    let path = format!("{}{}", place.path, path(one, "/recover"));
    let answer = place.client.post(&path, Some(&body))?;
    let told = format!("shard {name} goes on with an incomplete copy");
    place.done(&answer, &told)
}

/// What may be lost, and who might still have it.
fn warning(name: &str, explained: &Value, brokers: &Value) -> String {
    let was_complete = |node: &&Value| matches!(node["sync"].as_str(), Some(sync) if sync != "no");
    let is_down = |node: &&Value| {
        let serves = |it: &Value| matches!(it["state"].as_str(), Some("serving" | "draining"));
        let mut running = entries(&brokers["nodes"])
            .iter()
            .filter(|it| serves(it) && it["status"] != "unresponsive");
        running.all(|it| it["id"] != node["node"])
    };
    let complete = entries(&explained["nodes"]).iter().filter(was_complete);
    let is_known = complete.clone().next().is_some();
    let complete: Vec<Value> = complete.filter(is_down).cloned().collect();
    let lost = format!(
        "Shard {name} has no leader. What the copy that is to lead lacks will be lost for good, also records that \
         clients were told are safe."
    );
    if !is_known {
        return format!("{lost}\nNo copy is known to be complete.");
    }
    if complete.is_empty() {
        return format!(
            "{lost}\nAll brokers that were in sync last are running, so waiting gains nothing."
        );
    }
    let columns = [("NODE", "/node"), ("NOW", "/reason")];
    let table = listed(&complete.into(), &columns);
    format!(
        "{lost}\nThese copies were complete last; start one of them, if that is possible at all:\n{table}"
    )
}

/// How far the copies go, where their brokers have said it.
fn logs(explained: &Value) -> Option<String> {
    let nodes = entries(&explained["nodes"]).iter();
    let known: Vec<Value> = nodes
        .filter(|node| node["log"].is_object())
        .cloned()
        .collect();
    let columns = [
        ("NODE", "/node"),
        ("LAST EPOCH", "/log/last_epoch"),
        ("RECORDS", "/log/end"),
    ];
    let is_known = !known.is_empty();
    is_known.then(|| {
        format!(
            "So far go the copies that could lead:\n{}",
            listed(&known.into(), &columns)
        )
    })
}

/// Has somebody type `name`.
pub fn confirm(name: &str) -> Result<(), Error> {
    if !io::stdin().is_terminal() {
        return Err(Error::LossNotAccepted);
    }
    write!(io::stderr(), "Write {name} to go on: ")?;
    let mut answer = String::new();
    let mut input = io::stdin().lock().take(ANSWER_BYTES_MAX);
    input.read_line(&mut answer).map_err(Error::Terminal)?;
    match answer.trim() == name {
        true => Ok(()),
        false => Err(Error::LossNotAccepted),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_a_broker_and_perhaps_how_far_its_log_goes() {
        let copy = |node, log| Ok(CopyLog { node, log });
        assert_eq!("3".parse(), copy(3, None));
        assert_eq!("3:7:1200".parse(), copy(3, Some((7, 1200))));
        for wrong in ["", "a", "3:7", "3:7:", "3:7:1:2", "-3"] {
            assert!(wrong.parse::<CopyLog>().is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn who_had_everything_last_is_named() {
        let node = |node: u32, sync: &str| json!({ "node": node, "sync": sync, "reason": "gone" });
        let explained = json!({ "nodes": [node(1, "formerly"), node(2, "no"), { "node": 3 }] });
        let told = warning("a/0", &explained, &Value::Null);
        assert!(told.ends_with("\nNODE  NOW\n1     gone"), "{told}");
        let told = warning("a/0", &json!({ "nodes": [node(2, "no")] }), &Value::Null);
        assert!(told.ends_with("No copy is known to be complete."), "{told}");
        let running = json!({ "nodes": [{ "id": 1, "state": "serving" }] });
        let told = warning("a/0", &explained, &running);
        assert!(told.ends_with("so waiting gains nothing."), "{told}");
    }

    #[test]
    fn it_is_told_how_far_the_copies_go() {
        let far = json!({ "node": 2, "log": { "last_epoch": 7, "end": 1200 } });
        let told = logs(&json!({ "nodes": [{ "node": 1, "log": null }, far] }));
        let told = told.expect("one is known");
        assert!(told.ends_with("\n2     7           1200"), "{told}");
        assert_eq!(logs(&json!({ "nodes": [{ "node": 1 }] })), None);
    }
}
