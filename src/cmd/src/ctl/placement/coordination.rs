//! `placement-ctl name`, `lock`, `election`, `service`, `broadcast` and `restart`.

pub mod arguments;

use serde_json::{Value, json};

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::{Place, listed, segment};
use arguments::*;

/// Performs one of the commands.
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
    let place = Place::find(client, output, None)?;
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
            Ok(output.print(&place.pages(&path, list, 0)?, print)?)
        }
        ClaimCommand::Show { name } => place.show(&format!("/{list}/{}", segment(name))),
        ClaimCommand::Release { name } => {
            let path = format!("{}/{list}/{}", place.path, segment(name));
            let answer: Value = client.delete(&path)?;
            let told = match answer["released"] == true {
                true => format!("{name} taken away"),
                false => format!("{name} has changed hands meanwhile: nothing was done"),
            };
            place.done(&answer, &told)
        }
    }
}

fn services(client: &Client, output: &Output, Service { command }: &Service) -> Result<(), Error> {
    let place = Place::find(client, output, None)?;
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
            Ok(output.print(&place.pages("/services", "services", 0)?, print)?)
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
            Ok(output.print(&place.pages(&path, "instances", 0)?, print)?)
        }
        ServiceCommand::Check(options) => {
            let path = format!("{}/services/{}", place.path, segment(&options.service));
            let answer = client.put(&path, Some(&setting(options)))?;
            place.done(&answer, &format!("checks of {} set", options.service))
        }
    }
}

/// What is to be set, as the HTTP API wants it.
fn setting(options: &CheckOptions) -> Value {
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
    let place = Place::find(client, output, None)?;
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
            Ok(output.print(&place.pages("/broadcasts", "broadcasts", 0)?, print)?)
        }
        BroadcastCommand::Send {
            subject,
            payload,
            within,
        } => {
            let body =
                json!({ "subject": subject, "payload": payload, "timeout_ms": within * 1000 });
            let sent: Value = client.post(&format!("{}/broadcasts", place.path), Some(&body))?;
            place.done(&sent, &format!("broadcast {} sent", sent["id"]))
        }
    }
}

async fn restarts(
    client: &Client,
    output: &Output,
    Restart { command }: &Restart,
) -> Result<(), Error> {
    let place = Place::find(client, output, None)?;
    match command {
        RestartCommand::List => {
            let columns = [
                ("ID", "/id"),
                ("STATE", "/state"),
                ("NODE", "/node"),
                ("DONE", "/done"),
                ("WAITING", "/waiting"),
                ("REASON", "/reason"),
            ];
            let print = |all: &Value| listed(&all["restarts"], &columns);
            Ok(output.print(&place.pages("/restarts", "restarts", 0)?, print)?)
        }
        RestartCommand::Start { nodes, wait } => {
            let body = json!({ "nodes": nodes });
            let begun: Value = client.post(&format!("{}/restarts", place.path), Some(&body))?;
            let id = begun["id"].clone();
            let accepted = format!("restart {id} began");
            place
                .started((begun, &accepted), ("rolling_restart", &id), *wait)
                .await
        }
        RestartCommand::Stop { restart, reason } => {
            let path = format!("{}/restarts/{restart}/stop", place.path);
            let answer = client.post(&path, Some(&json!({ "reason": reason })))?;
            place.done(&answer, &format!("restart {restart} stopped"))
        }
    }
}
