//! `placement-ctl shard recover`: elects a possibly incomplete replica when no complete one is left. Shows what may be
//! lost and asks for confirmation.

use std::str::FromStr;

use clap::{ArgGroup, Args};
use placement_model::entity::{BrokerId, BrokerLifecycle, InSync};
use rest_types::brokers::{BrokerStatus, Brokers};
use rest_types::recovery::{CandidateLog, RecoveryRequest};
use rest_types::shards::{ExplanationView, ReasonView};

use super::super::Error;
use super::super::output::notify;
use super::super::prompt;
use super::names::ShardName;
use super::names::path;
use super::{ClusterApi, recover_many};
use crate::tables::{cell, listed};

/// `shard recover`
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("which").required(true).args(["shard", "group", "all"])))]
pub struct Recover {
    /// Group name and shard number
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
    /// Broker whose replica becomes leader. Among several (or all, if omitted), the log with the latest epoch wins,
    /// then the longest
    #[arg(long = "copy", value_name = "BROKER[:EPOCH:END]", conflicts_with_all = ["group", "all", "dry_run"])]
    pub copies: Vec<Candidate>,
    /// Accept the permanent loss of records, including acknowledged ones, without a prompt
    #[arg(long)]
    pub accept_loss: bool,
}

/// A candidate replica, optionally with its log end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    node: u32,
    /// Leader epoch of the last record, and the log end offset.
    log: Option<(u64, u64)>,
}

impl FromStr for Candidate {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Candidate, &'static str> {
        let parts: Vec<&str> = text.split(':').collect();
        let candidate = match parts[..] {
            [node] => node.parse().ok().map(|node| Candidate { node, log: None }),
            [node, epoch, end] => node.parse().ok().and_then(|node| {
                let log = Some((epoch.parse().ok()?, end.parse().ok()?));
                Some(Candidate { node, log })
            }),
            _ => None,
        };
        candidate.ok_or("expected a broker id such as 3, or BROKER:EPOCH:END such as 3:7:1200")
    }
}

/// Elects a replica after the operator has accepted the possible loss.
pub fn run(cluster_api: &ClusterApi<'_>, options: &Recover) -> Result<(), Error> {
    let Some(one) = options.shard.as_ref().filter(|_| !options.dry_run) else {
        return recover_many::run(cluster_api, options);
    };
    let ShardName { group, number } = one;
    let name = format!("{group}/{number}");
    let explained: ExplanationView = cluster_api.get(&path(one, "/explain"))?;
    let shard = &explained.shard;
    // A shard with a leader needs no warning: the center rejects the request.
    if shard.leader.is_none() {
        notify(&warning(
            &name,
            &explained.nodes,
            &running_brokers(cluster_api)?,
        ));
        if let Some(logs) = logs(&explained.nodes) {
            notify(&logs);
        }
        if !options.accept_loss {
            confirm(&name)?;
        }
    }
    let copies = options.copies.iter().map(|candidate| {
        let (last_epoch, end) = candidate.log.unzip();
        CandidateLog {
            node: BrokerId(candidate.node),
            last_epoch,
            end,
        }
    });
    let body = RecoveryRequest {
        copies: copies.collect(),
        accept_loss: true,
        // Fail if the shard changed after the warning was shown.
        expected_shard_epoch: Some(shard.shard_epoch),
    };
    let path = format!("{}{}", cluster_api.path, path(one, "/recover"));
    let reply = cluster_api.client.post(&path, &body)?;
    let message = format!("shard {name} recovered from a possibly incomplete replica");
    cluster_api.done(&reply, &message)
}

fn running_brokers(cluster_api: &ClusterApi<'_>) -> Result<Vec<BrokerId>, Error> {
    let all: Brokers = cluster_api.get("/nodes")?;
    let running = all.nodes.iter().filter(|broker| {
        matches!(
            broker.state.known(),
            Some(BrokerLifecycle::Serving | BrokerLifecycle::Draining)
        ) && broker.status != Some(BrokerStatus::Unresponsive.into())
    });
    Ok(running.map(|broker| broker.id).collect())
}

/// Describes what may be lost, and which brokers may still have it.
fn warning(name: &str, brokers: &[ReasonView], running: &[BrokerId]) -> String {
    let was_complete =
        |broker: &&ReasonView| broker.sync.as_ref().is_some_and(|sync| *sync != InSync::No);
    let complete = brokers.iter().filter(was_complete);
    let is_known = complete.clone().next().is_some();
    let complete: Vec<_> = complete
        .filter(|broker| !running.contains(&broker.node))
        .collect();
    let lost = format!(
        "Shard {name} has no leader. Records that the new leader lacks will be lost permanently, including \
         acknowledged ones."
    );
    if !is_known {
        return format!("{lost}\nNo replica is known to be complete.");
    }
    let is_unverified = |broker: &ReasonView| {
        broker
            .sync
            .as_ref()
            .is_some_and(|sync| *sync == InSync::Unverified)
    };
    let down = Vec::from_iter(
        brokers
            .iter()
            .map(|broker| broker.node)
            .filter(|node| !running.contains(node)),
    );
    if complete.is_empty() && !down.is_empty() && brokers.iter().any(is_unverified) {
        return format!(
            "{lost}\nThe center was restored, so a broker that is down may have more: {}.",
            cell(&down)
        );
    }
    if complete.is_empty() {
        return format!(
            "{lost}\nAll brokers that were in sync last are running, so waiting gains nothing."
        );
    }
    let table = listed(
        &complete,
        &[
            ("BROKER", |broker| cell(&broker.node)),
            ("NOW", |broker| cell(&broker.reason)),
        ],
    );
    format!(
        "{lost}\nThese replicas were last in sync; start one of them if at all possible:\n{table}"
    )
}

/// The log ends that brokers have reported.
fn logs(brokers: &[ReasonView]) -> Option<String> {
    let known: Vec<_> = brokers
        .iter()
        .filter_map(|broker| Some((broker.node, broker.log.as_ref()?)))
        .collect();
    let table = listed(
        &known,
        &[
            ("BROKER", |(broker, _)| cell(broker)),
            ("LAST EPOCH", |(_, log)| cell(&log.last_epoch)),
            ("RECORDS", |(_, log)| cell(&log.end)),
        ],
    );
    (!known.is_empty()).then(|| format!("Log ends of the candidate replicas:\n{table}"))
}

/// Asks the operator to type `name` as confirmation.
pub fn confirm(name: &str) -> Result<(), Error> {
    let reply = prompt::ask(&format!("Type {name} to continue:"))?;
    if reply.as_deref() == Some(name) {
        Ok(())
    } else {
        Err(Error::LossNotAccepted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn candidate_parses_broker_and_optional_log_end() {
        let candidate = |node, log| Ok(Candidate { node, log });
        assert_eq!("3".parse(), candidate(3, None));
        assert_eq!("3:7:1200".parse(), candidate(3, Some((7, 1200))));
        for wrong in ["", "a", "3:7", "3:7:", "3:7:1:2", "-3"] {
            assert!(wrong.parse::<Candidate>().is_err(), "{wrong:?}");
        }
    }

    fn broker(id: u32, sync: Option<InSync>) -> ReasonView {
        ReasonView {
            node: BrokerId(id),
            role: None,
            sync: sync.map(Into::into),
            reason: "gone".to_owned(),
            replicas: 0,
            leaders: 0,
            log: None,
        }
    }

    #[test]
    fn warning_names_last_in_sync_replicas() {
        let explained = [
            broker(1, Some(InSync::Formerly)),
            broker(2, Some(InSync::No)),
            broker(3, None),
        ];
        let message = warning("a/0", &explained, &[]);
        assert!(
            message.ends_with("\nBROKER  NOW\n1       gone"),
            "{message}"
        );
        let message = warning("a/0", &explained[1..], &[]);
        assert!(
            message.ends_with("No replica is known to be complete."),
            "{message}"
        );
        let running = [BrokerId(1)];
        let message = warning("a/0", &explained, &running);
        assert!(message.ends_with("so waiting gains nothing."), "{message}");
    }

    #[test]
    fn reported_log_ends_are_listed() {
        let mut far = broker(2, None);
        far.log = Some(rest_types::shards::LogView {
            last_epoch: 7,
            end: 1200,
        });
        let message = logs(&[broker(1, None), far]);
        let message = message.expect("one is known");
        assert!(message.ends_with("\n2       7           1200"), "{message}");
        assert_eq!(logs(&[broker(1, None)]), None);
    }
}
