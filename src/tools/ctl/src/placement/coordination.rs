//! `placement-ctl name`, `lock`, `election`, `service`, `broadcast` and `restart`.

mod answers;
pub mod arguments;

use placement_model::unlogged::intents::IntentKind;
use rest_types::claims::{ClaimView, Released};
use rest_types::fleet::{BroadcastView, Message, RestartView, Start, Started, Stop};
use rest_types::services::{CheckBody, InstanceView, Nothing, ServiceView, Setting};

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::ClusterApi;
use crate::api_paths::segment;
use crate::http::pages::List;
use crate::http::response::Response;
use crate::tables::{Column, cell};
use arguments::*;

/// Runs a coordination command.
pub async fn run(
    client: &Client,
    output: &Output,
    command: &CoordinationCommand,
) -> Result<(), Error> {
    let claims = |claim: &Claim, list| claims(client, output, claim, list);
    match command {
        CoordinationCommand::Name(claim) => claims(claim, "names"),
        CoordinationCommand::Lock(claim) => claims(claim, "locks"),
        CoordinationCommand::Election(claim) => claims(claim, "elections"),
        CoordinationCommand::Service(service) => services(client, output, service),
        CoordinationCommand::Broadcast(broadcast) => broadcasts(client, output, broadcast).await,
        CoordinationCommand::Restart(restart) => restarts(client, output, restart).await,
    }
}

fn claims(
    client: &Client,
    output: &Output,
    Claim { command }: &Claim,
    list: &str,
) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    match command {
        ClaimCommand::List { prefix } => {
            let path = format!("/{list}?prefix={}", segment(prefix));
            let columns: &[Column<ClaimView>] = &[
                ("NAME", |claim| cell(&claim.name)),
                ("OWNER", |claim| {
                    cell(&claim.holder.as_ref().map(|holder| &holder.owner))
                }),
                ("HOLDER", |claim| {
                    cell(&claim.holder.as_ref().map(|holder| &holder.id))
                }),
                ("VALUE", |claim| {
                    cell(&claim.holder.as_ref().map(|holder| &holder.value))
                }),
                ("TOKEN", |claim| cell(&claim.token)),
            ];
            cluster_api.print_list(List::new(&path, list, columns))
        }
        ClaimCommand::Show { name } => {
            cluster_api.show::<ClaimView>(&format!("/{list}/{}", segment(name)))
        }
        ClaimCommand::Release { name } => {
            let path = format!("{}/{list}/{}", cluster_api.path, segment(name));
            let response: Response<Released> = client.delete(&path)?;
            let message = if response.released {
                format!("{name} released")
            } else {
                format!("{name} changed holder in the meantime and was not released")
            };
            Ok(output.message(&response, &message)?)
        }
    }
}

fn services(client: &Client, output: &Output, Service { command }: &Service) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    match command {
        ServiceCommand::List => {
            let columns: &[Column<ServiceView>] = &[
                ("SERVICE", |service| cell(&service.name)),
                ("INSTANCES", |service| cell(&service.instances)),
                ("HEALTHY", |service| cell(&service.healthy)),
                ("USE ALL", |service| cell(&service.protecting)),
                ("CHECK", |service| {
                    cell(&service.check.as_ref().map(|check| &check.probe))
                }),
            ];
            cluster_api.print_list(List::new("/services", "services", columns))
        }
        ServiceCommand::Show { service } => {
            cluster_api.show::<ServiceView>(&format!("/services/{}", segment(service)))
        }
        ServiceCommand::Instances { service, usable } => {
            let path = format!("/services/{}/instances?usable={usable}", segment(service));
            let columns: &[Column<InstanceView>] = &[
                ("ID", |instance| cell(&instance.id)),
                ("ADDRESS", |instance| cell(&instance.address)),
                ("WEIGHT", |instance| cell(&instance.weight)),
                ("HEALTH", |instance| cell(&instance.health)),
                ("SEEN", |instance| cell(&instance.seen)),
                ("OWNER", |instance| cell(&instance.owner)),
            ];
            cluster_api.print_list(List::new(&path, "instances", columns))
        }
        ServiceCommand::Check(options) => {
            let path = format!(
                "{}/services/{}",
                cluster_api.path,
                segment(&options.service)
            );
            let response = client.put(&path, &check_settings(options))?;
            cluster_api.done(&response, &format!("checks of {} set", options.service))
        }
    }
}

/// The request body for a service's check settings.
fn check_settings(options: &CheckOptions) -> Setting {
    let probe = &options.probe;
    let check = CheckBody {
        tcp: probe.tcp.then_some(Nothing {}),
        http: probe.http.clone(),
        grpc: probe.grpc.clone(),
        interval_ms: options.interval * 1000,
        ..CheckBody::default()
    };
    let has_probe = probe.tcp || probe.http.is_some() || probe.grpc.is_some();
    Setting {
        check: has_probe.then_some(check),
        protect_percent: options.protect,
    }
}

async fn broadcasts(
    client: &Client,
    output: &Output,
    Broadcast { command }: &Broadcast,
) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    match command {
        BroadcastCommand::List => {
            let columns: &[Column<BroadcastView>] = &[
                ("ID", |broadcast| cell(&broadcast.id)),
                ("SUBJECT", |broadcast| cell(&broadcast.subject)),
                ("CLOSED", |broadcast| cell(&broadcast.closed)),
                ("APPLIED", |broadcast| cell(&broadcast.applied)),
                ("PENDING", |broadcast| cell(&broadcast.pending)),
                ("FAILED", |broadcast| cell(&broadcast.failed)),
            ];
            cluster_api.print_list(List::new("/broadcasts", "broadcasts", columns))
        }
        BroadcastCommand::Show { broadcast } => {
            cluster_api.show::<BroadcastView>(&format!("/broadcasts/{broadcast}"))
        }
        BroadcastCommand::Send {
            subject,
            payload,
            within,
        }
        | BroadcastCommand::Ask {
            subject,
            payload,
            within,
        } => {
            let body = Message {
                subject: subject.clone(),
                payload: payload.clone(),
                timeout_ms: within * 1000,
            };
            let sent: Response<Started> = cluster_api.post("/broadcasts", &body)?;
            if matches!(command, BroadcastCommand::Ask { .. }) {
                return answers::print(&cluster_api, sent.id, *within).await;
            }
            Ok(output.message(&sent, &format!("broadcast {} sent", sent.id))?)
        }
    }
}

async fn restarts(
    client: &Client,
    output: &Output,
    Restart { command }: &Restart,
) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    match command {
        RestartCommand::List => {
            let columns: &[Column<RestartView>] = &[
                ("ID", |restart| cell(&restart.id)),
                ("STATE", |restart| match restart.blocked_by {
                    Some(_) => "blocked".to_owned(),
                    None => cell(&restart.state),
                }),
                ("BROKER", |restart| {
                    cell(&restart.node.or(restart.interrupted.map(u64::from)))
                }),
                ("DONE", |restart| cell(&restart.done)),
                ("WAITING", |restart| cell(&restart.waiting)),
                ("REASON", |restart| {
                    let reasons = [&restart.reason, &restart.blocked_by, &restart.left_out];
                    cell(&reasons.into_iter().flatten().next())
                }),
            ];
            cluster_api.print_list(List::new("/restarts", "restarts", columns))
        }
        RestartCommand::Show { restart } => cluster_api.print(
            &format!("/restarts/{restart}"),
            |restart: &serde_json::Value| {
                let mut shown = restart.clone();
                if restart["blocked_by"].is_string() {
                    shown["state"] = "blocked".into();
                }
                crate::tables::facts(&shown)
            },
        ),
        RestartCommand::Start {
            nodes,
            force,
            soak,
            broker_timeout,
            wait,
        } => {
            let body = Start {
                nodes: nodes.clone(),
                force: *force,
                soak_ms: *soak,
                node_timeout_ms: broker_timeout.unwrap_or_default(),
            };
            let restart: Response<Started> = cluster_api.post("/restarts", &body)?;
            let accepted = format!("restart {} started", restart.id);
            cluster_api
                .started(
                    &restart,
                    &accepted,
                    (IntentKind::RollingRestart, restart.id),
                    *wait,
                )
                .await
        }
        RestartCommand::Stop { restart, reason } => {
            let path = format!("{}/restarts/{restart}/stop", cluster_api.path);
            let response = client.post(
                &path,
                &Stop {
                    reason: reason.clone(),
                },
            )?;
            cluster_api.done(&response, &format!("restart {restart} stopped"))
        }
    }
}
