//! `placement-ctl plan` and `operator`: what is to be moved, and what is moving.

use clap::Args;
use serde_json::{Value, json};

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::arguments::{Operator, OperatorCommand, Plan, PlanCommand, Spread};
use super::groups::word;
use super::intents::Wait;
use super::{Place, cell, entries, listed};

/// Performs one of the commands on operators.
pub fn operators(
    client: &Client,
    output: &Output,
    Operator { command }: &Operator,
) -> Result<(), Error> {
    let place = Place::find(client, output, None)?;
    match command {
        OperatorCommand::List { running } => {
            let operators = place.get(&format!("/operators?running={running}"))?;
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
        OperatorCommand::Cancel { operator, reason } => {
            let path = format!("{}/operators/{operator}/cancel", place.path);
            let answer = client.post(&path, Some(&json!({ "reason": reason })))?;
            place.done(&answer, &format!("operator {operator} cancelled"))
        }
    }
}

/// Performs one of the commands on plans.
pub async fn plans(client: &Client, output: &Output, Plan { command }: &Plan) -> Result<(), Error> {
    let place = Place::find(client, output, None)?;
    match command {
        PlanCommand::Make { spread } => {
            let body = json!({ "spread": word(*spread) });
            let made = client.post(&format!("{}/plans", place.path), Some(&body))?;
            Ok(output.print(&made, made_plan)?)
        }
        PlanCommand::List => {
            output.print(&place.get("/plans")?, |plans| {
                let columns = [
                    ("ID", "/id"),
                    ("STATE", "/state"),
                    ("MOVES LEFT", "/moves_left"),
                    ("AT LEAST", "/lower_bound"),
                ];
                listed(&plans["plans"], &columns)
            })?;
            Ok(())
        }
        PlanCommand::Show { plan } => {
            output.print(&place.get(&format!("/plans/{plan}"))?, |plan| {
                let moves = [("SHARD", "/shard"), ("FROM", "/from"), ("TO", "/to")];
                let state = cell(&plan["state"]);
                let left = cell(&plan["moves_left"]);
                format!(
                    "{state}, {left} moves left\n{}",
                    listed(&plan["moves"], &moves)
                )
            })?;
            Ok(())
        }
        PlanCommand::Approve { plan, wait } => approve(&place, &json!(plan), *wait).await,
        PlanCommand::Cancel { plan } => {
            let answer = client.post(&format!("{}/plans/{plan}/cancel", place.path), None)?;
            place.done(&answer, &format!("plan {plan} cancelled"))
        }
        PlanCommand::Revert { plan } => {
            let path = format!("{}/plans/{plan}/revert", place.path);
            let answer: Value = client.post(&path, None)?;
            let told = format!(
                "plan {0} leads back; placement-ctl plan approve {0} has it carried out",
                cell(&answer["id"])
            );
            place.done(&answer, &told)
        }
    }
}

async fn approve(place: &Place<'_>, plan: &Value, wait: Wait) -> Result<(), Error> {
    let answer = place
        .client
        .post(&format!("{}/plans/{plan}/approve", place.path), None)?;
    let accepted = format!("plan {plan} approved");
    place
        .started((answer, &accepted), ("rebalance", plan), wait)
        .await
}

/// `rebalance`
#[derive(Debug, Args)]
pub struct Rebalance {
    /// Plan for the groups that are spread over this
    #[arg(long, value_enum, value_name = "WHAT", default_value = "rack")]
    spread: Spread,
    /// Only make the plan, as `plan make` does
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
    #[command(flatten)]
    wait: Wait,
}

/// Makes a plan and approves it, or reports the plan that is under way.
pub async fn rebalance(client: &Client, output: &Output, flags: &Rebalance) -> Result<(), Error> {
    let place = Place::find(client, output, None)?;
    let all = place.get("/plans")?;
    let is_under_way = |plan: &&Value| plan["state"] == "approved" || plan["state"] == "automatic";
    if let Some(plan) = entries(&all["plans"]).iter().find(is_under_way) {
        let accepted = format!("plan {} is under way", plan["id"]);
        let wanted = ("rebalance", &plan["id"]);
        return place
            .started((plan.clone(), &accepted), wanted, flags.wait)
            .await;
    }
    let body = json!({ "spread": word(flags.spread) });
    let made: Value = client.post(&format!("{}/plans", place.path), Some(&body))?;
    match flags.dry_run || made["id"].is_null() {
        true => Ok(output.print(&made, made_plan)?),
        false => approve(&place, &made["id"], flags.wait).await,
    }
}

/// What a new plan is good for, or that none is needed.
fn made_plan(made: &Value) -> String {
    let told = |field: &str| cell(&made[field]);
    let left = made["left"].as_u64().unwrap_or_default();
    let (moves, copies, bound) = (told("moves"), told("copies"), told("lower_bound"));
    let mut lines = match made["id"].as_u64() {
        Some(id) => vec![
            format!(
                "plan {id}: {moves} moves, {copies} of them copies; no plan does with fewer than {bound}"
            ),
            format!("placement-ctl plan approve {id} has it carried out"),
        ],
        None => vec!["nothing has to be moved".to_owned()],
    };
    if left > 0 {
        let plan = told("id");
        lines[0] = format!(
            "plan {plan}: {moves} of the moves that are needed; {copies} copies move in all, {bound} at least"
        );
        lines.push(format!(
            "make another plan for the other {left} when this one is done"
        ));
    }
    lines.extend(obstacles(made));
    lines.join("\n")
}

/// What the planner could not put right.
pub(super) fn obstacles(outcome: &Value) -> impl Iterator<Item = String> {
    entries(&outcome["blocked"]).iter().map(|blocked| {
        let (shards, example) = (cell(&blocked["shards"]), cell(&blocked["example"]));
        let reason = cell(&blocked["reason"]);
        format!("{shards} shards cannot be put right, such as {example}: {reason}")
    })
}
