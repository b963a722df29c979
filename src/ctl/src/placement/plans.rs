//! `placement-ctl plan`, `rebalance` and `operator`: planned and running moves.

use clap::Args;
use serde_json::{Value, json};

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::arguments::{Operator, OperatorCommand, Plan, PlanCommand, Spread};
use super::groups::word;
use super::intents::Wait;
use super::{ClusterApi, cell, entries, listed, listed_with, load};

/// Runs an `operator` subcommand.
pub fn operators(
    client: &Client,
    output: &Output,
    Operator { command }: &Operator,
) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    match command {
        OperatorCommand::List { running } => {
            let operators = cluster_api.get(&format!("/operators?running={running}"))?;
            output.print(&operators, |operators| {
                let columns = [
                    ("ID", "/id"),
                    ("SHARD", "/shard"),
                    ("KIND", "/kind"),
                    ("FROM", "/from"),
                    ("TO", "/to"),
                    ("STATE", "/state"),
                    ("NEXT STEP", "/steps/0"),
                    ("REASON", "/reason"),
                ];
                listed(&operators["operators"], &columns)
            })?;
            Ok(())
        }
        OperatorCommand::Show { operator } => cluster_api.show(&format!("/operators/{operator}")),
        OperatorCommand::Cancel { operator, reason } => {
            let path = format!("{}/operators/{operator}/cancel", cluster_api.path);
            let response = client.post(&path, Some(&json!({ "reason": reason })))?;
            cluster_api.done(&response, &format!("operator {operator} cancelled"))
        }
    }
}

/// Runs a `plan` subcommand.
pub async fn plans(client: &Client, output: &Output, Plan { command }: &Plan) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    match command {
        PlanCommand::Make { spread } => {
            let body = json!({ "spread": word(*spread) });
            let created = client.post(&format!("{}/plans", cluster_api.path), Some(&body))?;
            Ok(output.print(&created, plan_summary)?)
        }
        PlanCommand::List => {
            output.print(&cluster_api.get("/plans")?, |plans| {
                let columns = [
                    ("ID", "/id"),
                    ("STATE", "/state"),
                    ("MOVES LEFT", "/moves_left"),
                    ("AT LEAST", "/lower_bound"),
                ];
                listed_with(&plans["plans"], &columns, &[("BY LOAD", "/by_load")])
            })?;
            Ok(())
        }
        PlanCommand::Show { plan } => {
            output.print(&cluster_api.get(&format!("/plans/{plan}"))?, |plan| {
                let moves = [("SHARD", "/shard"), ("FROM", "/from"), ("TO", "/to")];
                let state = cell(&plan["state"]);
                let left = cell(&plan["moves_left"]);
                let mut lines = vec![format!("{state}, {left} moves left")];
                lines.extend(load::effect(plan));
                lines.push(listed(&plan["moves"], &moves));
                lines.join("\n")
            })?;
            Ok(())
        }
        PlanCommand::Approve { plan, wait } => approve(&cluster_api, &json!(plan), *wait).await,
        PlanCommand::Cancel { plan } => {
            let response =
                client.post(&format!("{}/plans/{plan}/cancel", cluster_api.path), None)?;
            cluster_api.done(&response, &format!("plan {plan} cancelled"))
        }
        PlanCommand::Revert { plan } => {
            let path = format!("{}/plans/{plan}/revert", cluster_api.path);
            let response: Value = client.post(&path, None)?;
            let text_of = format!(
                "plan {0} reverts it; to run it: placement-ctl plan approve {0}",
                cell(&response["id"])
            );
            cluster_api.done(&response, &text_of)
        }
    }
}

async fn approve(cluster_api: &ClusterApi<'_>, plan: &Value, wait: Wait) -> Result<(), Error> {
    let response = cluster_api
        .client
        .post(&format!("{}/plans/{plan}/approve", cluster_api.path), None)?;
    let accepted = format!("plan {plan} approved");
    cluster_api
        .started(response, &accepted, ("rebalance", plan), wait)
        .await
}

/// `rebalance`
#[derive(Debug, Args)]
pub struct Rebalance {
    /// Plan for the groups that are spread over this failure domain
    #[arg(long, value_enum, value_name = "WHAT", default_value = "rack")]
    spread: Spread,
    /// Only create the plan, like `plan make`
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
    #[command(flatten)]
    wait: Wait,
}

/// Creates and approves a plan, or reports the one that is already running.
pub async fn rebalance(client: &Client, output: &Output, flags: &Rebalance) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    let all = cluster_api.get("/plans")?;
    let is_under_way = |plan: &&Value| plan["state"] == "approved" || plan["state"] == "automatic";
    if let Some(plan) = entries(&all["plans"]).iter().find(is_under_way) {
        let accepted = format!("plan {} is under way", plan["id"]);
        let options = ("rebalance", &plan["id"]);
        return cluster_api
            .started(plan.clone(), &accepted, options, flags.wait)
            .await;
    }
    let body = json!({ "spread": word(flags.spread) });
    let created: Value = client.post(&format!("{}/plans", cluster_api.path), Some(&body))?;
    match flags.dry_run || created["id"].is_null() {
        true => Ok(output.print(&created, plan_summary)?),
        false => approve(&cluster_api, &created["id"], flags.wait).await,
    }
}

/// Summarizes a new plan, or says that none is needed.
fn plan_summary(created: &Value) -> String {
    let text_of = |field: &str| cell(&created[field]);
    let left = created["left"].as_u64().unwrap_or_default();
    let (moves, copies, bound) = (text_of("moves"), text_of("copies"), text_of("lower_bound"));
    let by_load = !created["load"].is_null();
    let mut lines = match created["id"].as_u64() {
        Some(id) => vec![
            match by_load {
                true => format!("plan {id}: {moves} moves, {copies} of them copy a replica"),
                false => format!(
                    "plan {id}: {moves} moves, {copies} of them copy a replica (lower bound: {bound})"
                ),
            },
            format!("to run it: placement-ctl plan approve {id}"),
        ],
        None => vec!["nothing has to be moved".to_owned()],
    };
    if left > 0 {
        let plan = text_of("id");
        lines[0] = format!(
            "plan {plan}: {moves} of the required moves; {copies} replicas move in total (lower bound: {bound})"
        );
        lines.push(format!(
            "make another plan for the other {left} when this one is done"
        ));
    }
    lines.splice(1..1, load::effect(created));
    lines.extend(obstacles(created));
    lines.join("\n")
}

/// One line for each constraint that the planner could not satisfy.
pub(super) fn obstacles(outcome: &Value) -> impl Iterator<Item = String> {
    entries(&outcome["blocked"]).iter().map(|blocked| {
        let (shards, example) = (cell(&blocked["shards"]), cell(&blocked["example"]));
        let reason = cell(&blocked["reason"]);
        format!("{shards} shards cannot be repaired, such as {example}: {reason}")
    })
}
