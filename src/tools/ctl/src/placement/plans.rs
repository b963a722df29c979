//! `placement-ctl plan`, `rebalance` and `operator`: planned and running moves.

use placement_model::counted;
use placement_model::entity::{Domain, PlanId, PlanState};
use placement_model::unlogged::intents::IntentKind;
use rest_types::moves::{
    Cancellation, OperatorView, Operators, PlanSummary, PlanView, Plans, Reverted,
};
use rest_types::planning::{CreatedPlan, Outcome, PlanRequest};

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::arguments::plans::{Operator, OperatorCommand, Plan, PlanCommand, Rebalance};
use super::intents::Wait;
use super::{ClusterApi, load};
use crate::http::NO_BODY;
use crate::http::response::Response;
use crate::tables::{Column, cell, listed, listed_with};

/// Runs an `operator` subcommand.
pub fn operators(
    client: &Client,
    output: &Output,
    Operator { command }: &Operator,
) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    match command {
        OperatorCommand::List { running } => {
            let columns: &[Column<OperatorView>] = &[
                ("ID", |operator| cell(&operator.id)),
                ("SHARD", |operator| cell(&operator.shard)),
                ("KIND", |operator| cell(&operator.kind)),
                ("FROM", |operator| cell(&operator.from)),
                ("TO", |operator| cell(&operator.to)),
                ("STATE", |operator| cell(&operator.state)),
                ("NEXT STEP", |operator| cell(&operator.steps.first())),
                ("REASON", |operator| cell(&operator.reason)),
            ];
            cluster_api.print(
                &format!("/operators?running={running}"),
                |all: &Operators| listed(&all.operators, columns),
            )
        }
        OperatorCommand::Show { operator } => {
            cluster_api.show::<OperatorView>(&format!("/operators/{operator}"))
        }
        OperatorCommand::Cancel { operator, reason } => {
            let path = format!("{}/operators/{operator}/cancel", cluster_api.path);
            let response = client.post(
                &path,
                &Cancellation {
                    reason: reason.clone(),
                },
            )?;
            cluster_api.done(&response, &format!("operator {operator} cancelled"))
        }
    }
}

/// Runs a `plan` subcommand.
pub async fn plans(client: &Client, output: &Output, Plan { command }: &Plan) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    match command {
        PlanCommand::Make { spread } => {
            Ok(output.print(&make(&cluster_api, *spread)?, |plan| plan_summary(plan))?)
        }
        PlanCommand::List => cluster_api.print("/plans", plans_table),
        PlanCommand::Show { plan } => cluster_api.print(&format!("/plans/{plan}"), plan_details),
        PlanCommand::Approve { plan, wait } => approve(&cluster_api, *plan, *wait).await,
        PlanCommand::Cancel { plan } => {
            let response = client.post(
                &format!("{}/plans/{plan}/cancel", cluster_api.path),
                NO_BODY,
            )?;
            cluster_api.done(&response, &format!("plan {plan} cancelled"))
        }
        PlanCommand::Revert { plan } => {
            let path = format!("{}/plans/{plan}/revert", cluster_api.path);
            let response: Response<Reverted> = client.post(&path, NO_BODY)?;
            let text_of = format!(
                "plan {0} reverts it; to run it: placement-ctl plan approve {0}",
                cell(&response.id)
            );
            Ok(output.message(&response, &text_of)?)
        }
    }
}

fn plans_table(all: &Plans) -> String {
    listed_with(
        &all.plans,
        &[
            ("ID", |plan| cell(&plan.id)),
            ("STATE", |plan| cell(&plan.state)),
            ("MOVES LEFT", |plan| cell(&plan.moves_left)),
            ("AT LEAST", |plan| cell(&plan.lower_bound)),
        ],
        &[("BY LOAD", |plan| cell(&plan.by_load))],
    )
}

fn plan_details(view: &PlanView) -> String {
    let PlanView {
        plan, moves, load, ..
    } = view;
    let mut lines = vec![format!(
        "{}, {} left",
        cell(&plan.state),
        counted(plan.moves_left, "move")
    )];
    lines.extend(load.as_ref().map(load::effect));
    lines.push(listed(
        moves,
        &[
            ("SHARD", |planned| cell(&planned.shard)),
            ("FROM", |planned| cell(&planned.from)),
            ("TO", |planned| cell(&planned.to)),
        ],
    ));
    lines.join("\n")
}

fn make(cluster_api: &ClusterApi<'_>, spread: Domain) -> Result<Response<CreatedPlan>, Error> {
    cluster_api.post("/plans", &PlanRequest { spread })
}

async fn approve(cluster_api: &ClusterApi<'_>, plan: u64, wait: Wait) -> Result<(), Error> {
    let response: Response = cluster_api.post(&format!("/plans/{plan}/approve"), NO_BODY)?;
    let accepted = format!("plan {plan} approved");
    cluster_api
        .started(&response, &accepted, (IntentKind::Rebalance, plan), wait)
        .await
}

/// Creates and approves a plan, or reports the one that is already running.
pub async fn rebalance(client: &Client, output: &Output, flags: &Rebalance) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    let all: Vec<Response<PlanSummary>> = cluster_api.get::<Response>("/plans")?.part("plans")?;
    let is_under_way = |plan: &PlanSummary| {
        plan.state == PlanState::Approved || plan.state == PlanState::Automatic
    };
    if let Some(plan) = all.iter().find(|plan| is_under_way(plan)) {
        let accepted = format!("plan {} is under way", plan.id.0);
        let options = (IntentKind::Rebalance, plan.id.0);
        return cluster_api
            .started(plan, &accepted, options, flags.wait)
            .await;
    }
    let created = make(&cluster_api, flags.spread)?;
    match created.id {
        Some(PlanId(id)) if !flags.dry_run => approve(&cluster_api, id, flags.wait).await,
        _ => Ok(output.print(&created, |plan| plan_summary(plan))?),
    }
}

/// Summarizes a new plan, or says that none is needed.
fn plan_summary(created: &CreatedPlan) -> String {
    let CreatedPlan {
        outcome,
        moves,
        left,
        ..
    } = created;
    let copies = outcome.copies;
    let bound = outcome.lower_bound;
    let all = counted(moves, "move");
    let verb = if copies == 1 { "copies" } else { "copy" };
    let mut lines = match created.id {
        Some(PlanId(id)) => vec![
            if outcome.load.is_some() {
                format!("plan {id}: {all}, {copies} of them {verb} a replica")
            } else {
                format!(
                    "plan {id}: {all}, {copies} of them {verb} a replica (lower bound: {bound})"
                )
            },
            crate::selection::in_message(&format!("to run it: placement-ctl plan approve {id}")),
        ],
        None => vec!["nothing has to be moved".to_owned()],
    };
    if *left > 0 {
        let plan = cell(&created.id);
        lines[0] = format!(
            "plan {plan}: {moves} of the required moves; {copies} replicas move in total (lower bound: {bound})"
        );
        lines.push(format!(
            "make another plan for the other {left} when this one is done"
        ));
    }
    lines.splice(1..1, outcome.load.as_ref().map(load::effect));
    lines.extend(obstacles(outcome));
    lines.join("\n")
}

/// One line for each constraint that the planner could not satisfy.
pub(super) fn obstacles(outcome: &Outcome) -> impl Iterator<Item = String> {
    outcome.blocked.iter().map(|blocked| {
        let shards = counted(blocked.shards, "shard");
        let example = cell(&blocked.example);
        let reason = cell(&blocked.reason);
        let problem = if blocked.replicated {
            format!("no replica is missing, but {shards} cannot be spread better")
        } else {
            format!("{shards} cannot be repaired")
        };
        format!("{problem}, such as {example}: {reason}")
    })
}
