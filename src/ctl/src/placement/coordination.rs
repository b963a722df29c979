//! `placement-ctl name`, `lock`, `election`, `service`, `broadcast` and `restart`.

pub mod arguments;

use serde_json::{Value, json};

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::{ClusterApi, listed, segment};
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
        CoordinationCommand::Broadcast(broadcast) => broadcasts(client, output, broadcast),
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
            let columns = [
                ("NAME", "/name"),
                ("OWNER", "/holder/owner"),
                ("HOLDER", "/holder/id"),
                ("VALUE", "/holder/value"),
                ("TOKEN", "/token"),
            ];
            let print = |all: &Value| listed(&all[list], &columns);
            Ok(output.print(&cluster_api.pages(&path, list, 0)?, print)?)
        }
        ClaimCommand::Show { name } => cluster_api.show(&format!("/{list}/{}", segment(name))),
        ClaimCommand::Release { name } => {
            let path = format!("{}/{list}/{}", cluster_api.path, segment(name));
            let response: Value = client.delete(&path)?;
            let message = match response["released"] == true {
                true => format!("{name} released"),
                false => format!("{name} changed holder in the meantime and was not released"),
            };
            cluster_api.done(&response, &message)
        }
    }
}

fn services(client: &Client, output: &Output, Service { command }: &Service) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    match command {
        ServiceCommand::List => {
            let columns = [
                ("SERVICE", "/name"),
                ("INSTANCES", "/instances"),
                ("HEALTHY", "/healthy"),
                ("USE ALL", "/protecting"),
                ("CHECK", "/check/probe"),
            ];
            let print = |all: &Value| listed(&all["services"], &columns);
            Ok(output.print(&cluster_api.pages("/services", "services", 0)?, print)?)
        }
        ServiceCommand::Show { service } => {
            cluster_api.show(&format!("/services/{}", segment(service)))
        }
        ServiceCommand::Instances { service, usable } => {
            let path = format!("/services/{}/instances?usable={usable}", segment(service));
            let columns = [
                ("ID", "/id"),
                ("ADDRESS", "/address"),
                ("WEIGHT", "/weight"),
                ("HEALTH", "/health"),
                ("SEEN", "/seen"),
                ("OWNER", "/owner"),
            ];
            let print = |all: &Value| listed(&all["instances"], &columns);
            Ok(output.print(&cluster_api.pages(&path, "instances", 0)?, print)?)
        }
        ServiceCommand::Check(options) => {
            let path = format!(
                "{}/services/{}",
                cluster_api.path,
                segment(&options.service)
            );
            let response = client.put(&path, Some(&check_settings(options)))?;
            cluster_api.done(&response, &format!("checks of {} set", options.service))
        }
    }
}

/// The request body for a service's check settings.
fn check_settings(options: &CheckOptions) -> Value {
    let CheckOptions {
        probe,
        interval,
        protect,
        ..
    } = options;
    let interval = interval * 1000;
    let check = match probe {
        ProbeOptions { tcp: true, .. } => json!({ "tcp": {}, "interval_ms": interval }),
        ProbeOptions {
            http: Some(path), ..
        } => json!({ "http": path, "interval_ms": interval }),
        ProbeOptions {
            grpc: Some(name), ..
        } => json!({ "grpc": name, "interval_ms": interval }),
        _ => Value::Null,
    };
    json!({ "check": check, "protect_percent": protect })
}

fn broadcasts(
    client: &Client,
    output: &Output,
    Broadcast { command }: &Broadcast,
) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    match command {
        BroadcastCommand::List => {
            let columns = [
                ("ID", "/id"),
                ("SUBJECT", "/subject"),
                ("CLOSED", "/closed"),
                ("APPLIED", "/applied"),
                ("PENDING", "/pending"),
                ("FAILED", "/failed"),
            ];
            let print = |all: &Value| listed(&all["broadcasts"], &columns);
            Ok(output.print(&cluster_api.pages("/broadcasts", "broadcasts", 0)?, print)?)
        }
        BroadcastCommand::Show { broadcast } => {
            cluster_api.show(&format!("/broadcasts/{broadcast}"))
        }
        BroadcastCommand::Send {
            subject,
            payload,
            within,
        } => {
            let body =
                json!({ "subject": subject, "payload": payload, "timeout_ms": within * 1000 });
            let sent: Value =
                client.post(&format!("{}/broadcasts", cluster_api.path), Some(&body))?;
            cluster_api.done(&sent, &format!("broadcast {} sent", sent["id"]))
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
            let columns = [
                ("ID", "/id"),
                ("STATE", "/state"),
                ("BROKER", "/node"),
                ("DONE", "/done"),
                ("WAITING", "/waiting"),
                ("REASON", "/reason"),
            ];
            let print = |all: &Value| listed(&all["restarts"], &columns);
            Ok(output.print(&cluster_api.pages("/restarts", "restarts", 0)?, print)?)
        }
        RestartCommand::Show { restart } => cluster_api.show(&format!("/restarts/{restart}")),
        RestartCommand::Start { nodes, wait } => {
            let body = json!({ "nodes": nodes });
            let restart_started: Value =
                client.post(&format!("{}/restarts", cluster_api.path), Some(&body))?;
            let id = restart_started["id"].clone();
            let accepted = format!("restart {id} started");
            cluster_api
                .started(restart_started, &accepted, ("rolling_restart", &id), *wait)
                .await
        }
        RestartCommand::Stop { restart, reason } => {
            let path = format!("{}/restarts/{restart}/stop", cluster_api.path);
            let response = client.post(&path, Some(&json!({ "reason": reason })))?;
            cluster_api.done(&response, &format!("restart {restart} stopped"))
        }
    }
}
