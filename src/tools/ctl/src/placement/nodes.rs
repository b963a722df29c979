//! `placement-ctl broker`

use placement_model::unlogged::intents::{IntentKind, IntentState};
use rest_types::brokers::{BrokerPatch, BrokerView, Brokers};
use rest_types::health::IntentView;
use rest_types::load::{LoadView, UsageView};

use super::super::Error;
use super::super::http::Client;
use super::super::output::{Output, notify};
use super::arguments::{BrokerCommand, Maintenance, Node};
use super::intents::Wait;
use super::load;
use super::names::{BrokerName, resolve_id};
use super::{ClusterApi, intents, owner};
use crate::http::NO_BODY;
use crate::http::response::Response;
use crate::tables::{cell, facts, listed_with};

/// Runs a `broker` subcommand.
pub async fn run(client: &Client, output: &Output, Node { command }: &Node) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    let path = |node: &BrokerName, rest: &str| -> Result<String, Error> {
        Ok(format!(
            "{}/nodes/{}{rest}",
            cluster_api.path,
            resolve_id(&cluster_api, node)?
        ))
    };
    let mark = |node: &BrokerName, mark: &str, message: &str| {
        let response = client.post(&path(node, mark)?, NO_BODY)?;
        cluster_api.done(&response, &format!("broker {node} {message}"))
    };
    let started = async |response: Response, node: &BrokerName, accepted: &str, kind, wait| {
        let accepted = format!("broker {node} {accepted}");
        let id = resolve_id(&cluster_api, node)?.into();
        cluster_api
            .started(&response, &accepted, (kind, id), wait)
            .await
    };
    match command {
        BrokerCommand::List => cluster_api.print("/nodes", |all| {
            brokers_table(all, &measured_load(&cluster_api))
        }),
        BrokerCommand::Show { node } => Ok(output.print(&client.get(&path(node, "")?)?, details)?),
        BrokerCommand::Owner(options) => owner::run(&cluster_api, options),
        BrokerCommand::Labels(it) => it.run(&cluster_api, &path(&it.node, "")?),
        BrokerCommand::Caps(it) => it.run(&cluster_api, &path(&it.node, "")?),
        BrokerCommand::Config(it) => it.run(&cluster_api),
        BrokerCommand::Cordon { node } => mark(node, "/cordon", "gets no new replicas"),
        BrokerCommand::Uncordon { node } => {
            mark(node, "/uncordon", "is trusted, and may get new replicas")
        }
        BrokerCommand::Drain { node, wait } => {
            let response = client.post(&path(node, "/drain")?, NO_BODY)?;
            started(response, node, "is draining", IntentKind::Drain, *wait).await
        }
        BrokerCommand::Undrain { node } => mark(node, "/undrain", "is no longer draining"),
        BrokerCommand::Maintenance(Maintenance {
            node,
            minutes,
            wait,
            ..
        }) => {
            let path = path(node, "/maintenance")?;
            match minutes {
                Some(minutes) => {
                    let minutes = (*minutes).into();
                    let response =
                        client.post(&path, &rest_types::brokers::Maintenance { minutes })?;
                    let accepted = format!("is under maintenance for {minutes} minutes");
                    started(response, node, &accepted, IntentKind::Maintenance, *wait).await
                }
                None => {
                    let response = client.delete(&path)?;
                    cluster_api.done(&response, &format!("maintenance of broker {node} ended"))
                }
            }
        }
        BrokerCommand::Weight { node, weight } => {
            let patch = BrokerPatch {
                weight: Some(*weight),
                ..BrokerPatch::default()
            };
            let response = client.patch(&path(node, "")?, &patch)?;
            cluster_api.done(&response, &format!("broker {node} has weight {weight}"))
        }
        BrokerCommand::Remove { node, force: false } => cluster_api.done(
            &client.delete(&path(node, "")?)?,
            &format!("broker {node} removed"),
        ),
        BrokerCommand::Remove { node, force: true } => {
            // The alias may be gone afterwards.
            let node = BrokerName::Id(resolve_id(&cluster_api, node)?);
            let response = client.delete(&path(&node, "?force")?)?;
            started(
                response,
                &node,
                "removed",
                IntentKind::Repair,
                Wait::default(),
            )
            .await
        }
    }
}

fn details(broker: &Response<BrokerView>) -> String {
    let mut shown = broker.with("intents", None);
    // A heartbeat has zeros for what the broker does not measure.
    match broker.load {
        Some(load) if load == Default::default() => shown["load"] = "unknown".into(),
        Some(load) if load.disk_total_bytes == 0 => {
            shown["load"]["disk_total_bytes"] = "unknown".into();
            if load.disk_used_bytes == 0 {
                shown["load"]["disk_used_bytes"] = "unknown".into();
            }
        }
        _ => {}
    }
    facts(&shown) + &intents::lines(&broker.intents)
}

/// The brokers are listed even if their load cannot be read.
fn measured_load(cluster_api: &ClusterApi<'_>) -> Vec<UsageView> {
    match cluster_api.get::<LoadView>("/load?limit=0") {
        Ok(load) => load.nodes,
        // The first release measures no load.
        Err(Error::Http { code, .. }) if code == "route_not_found" => Vec::new(),
        Err(error) => {
            notify(&format!(
                "warning: the load is unknown: {}",
                error.printable()
            ));
            Vec::new()
        }
    }
}

fn brokers_table(all: &Brokers, usages: &[UsageView]) -> String {
    let peak = |id| load::peak(usages.iter().find(|usage| usage.node == id)?);
    let rows: Vec<_> = all
        .nodes
        .iter()
        .map(|broker| (broker, peak(broker.id)))
        .collect();
    listed_with(
        &rows,
        &[
            ("ID", |(broker, _)| cell(&broker.id)),
            ("ALIAS", |(broker, _)| cell(&broker.alias)),
            ("STATE", |(broker, _)| state_cell(broker)),
            ("RACK", |(broker, _)| cell(&broker.labels.rack)),
            ("WEIGHT", |(broker, _)| cell(&broker.weight)),
            ("REPLICAS", |(broker, _)| cell(&broker.replicas)),
            ("LEADERS", |(broker, _)| cell(&broker.leaders)),
            ("ADDRESSES", |(broker, _)| cell(&broker.addresses)),
        ],
        &[
            ("LOAD", |(_, peak)| cell(peak)),
            ("LISTENERS", |(broker, _)| cell(&broker.listeners)),
        ],
    )
}

/// A broker's state and its flags, comma-separated.
fn state_cell(broker: &BrokerView) -> String {
    let state = broker
        .status
        .as_ref()
        .map_or_else(|| cell(&broker.state), cell);
    let is_blocked = |intent: &IntentView| {
        intent.state == IntentState::Blocked && intent.kind != IntentKind::Repair
    };
    let flags = [
        ("fencing-frozen", broker.fencing_frozen),
        ("suspect", broker.suspect.is_some()),
        ("draining", broker.draining && state != "draining"),
        ("blocked", broker.intents.iter().any(is_blocked)),
        ("cordoned", broker.cordoned),
        ("maintenance", broker.maintenance_until_ms.is_some()),
    ];
    let set = flags.iter().filter(|(_, is_set)| *is_set);
    set.fold(state, |text, (flag, _)| format!("{text},{flag}"))
}
