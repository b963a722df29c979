//! Broker actions, leadership transfers and replica moves.

use std::time::Duration;

use anyhow::Result;
use serde_json::Value;

use crate::console::browser::Browser;
use crate::console::fixture::{FLEET, Fixture};
use crate::console::idle::IdleBrokers;

/// Brokers, shards and plans.
pub fn check_brokers(browser: &Browser, fixture: &Fixture) -> Result<()> {
    // Keep automatic rebalancing from interfering.
    browser.go("moves")?;
    browser.confirm("", "Balance manually", "Switch to manual")?;
    fixture.until(FLEET, |cluster| cluster["balance"] == "manual")?;
    broker_actions(browser, fixture)?;
    leaders(browser, fixture)?;
    plans(browser, fixture)
}

/// Cordon, maintenance, drain and weight.
fn broker_actions(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let node = format!("{FLEET}/nodes/4");
    browser.go("brokers?node=4")?;
    browser.confirm("", "Cordon", "Cordon")?;
    fixture.until(&node, |node| node["cordoned"] == true)?;
    browser.confirm("", "Uncordon", "Uncordon")?;
    fixture.until(&node, |node| node["cordoned"] == false)?;
    browser.click("Maintenance")?;
    browser.fill("minutes", "7")?;
    browser.click("Start")?;
    fixture.until(&node, |node| !node["maintenance_until_ms"].is_null())?;
    browser.confirm("", "End maintenance", "End now")?;
    fixture.until(&node, |node| node["maintenance_until_ms"].is_null())?;
    browser.confirm("", "Drain", "Drain")?;
    fixture.until(&node, |node| node["replicas"] == 0)?;
    browser.go("moves?running=no")?;
    browser.sees(&["drain", "4 →", "done"])?;
    browser.screenshot("drained")?;
    browser.go("brokers?node=4")?;
    browser.confirm("", "Stop draining", "Stop draining")?;
    fixture.until(&node, |node| node["draining"] == false)?;
    browser.click("Weight")?;
    browser.fill("weight", "200")?;
    browser.click("Set")?;
    fixture.until(&node, |node| node["weight"] == 200)?;
    browser.ensure_no_errors(None)
}

/// Transfers shard leadership and Raft leadership.
fn leaders(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let path = format!("{FLEET}/shards/orders/7");
    let before = fixture.get(&path)?["leader"].clone();
    browser.go("shards?shard=orders%2F7")?;
    browser.confirm("could take over the lead", "Make leader", "Transfer")?;
    fixture.until(&path, |shard| shard["leader"] != before)?;
    let before = fixture.get("/v1/leader")?["leader"].clone();
    browser.go("overview")?;
    browser.confirm("", "Transfer leadership", "Transfer")?;
    fixture.until("/v1/leader", |view| {
        view["leader"] != before && view["leader"].is_u64()
    })?;
    browser.ensure_no_errors(None)
}

/// Cancels one plan, then executes and reverts another.
fn plans(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let plans = format!("{FLEET}/plans");
    let newest = |plans: &Value, state: &str| plans["plans"][0]["state"] == state;
    browser.go("moves")?;
    browser.confirm("", "What if …", "Compute")?;
    browser.sees(&["Simulation result", "The busiest broker"])?;
    browser.screenshot("what-if")?;
    browser.click("Close")?;
    browser.confirm("", "New plan", "Compute")?;
    browser.sees(&["Highest load (% of fair share)", "Replicas"])?;
    browser.screenshot("plan")?;
    browser.confirm("", "Cancel", "Cancel plan")?;
    fixture.until(&plans, |plans| newest(plans, "cancelled"))?;
    browser.confirm("", "New plan", "Compute")?;
    browser.confirm("", "Approve", "Approve plan")?;
    fixture.until(&plans, |plans| newest(plans, "done"))?;
    // Automatic plans may exist from earlier.
    let done = format!("Plan {}", fixture.get(&plans)?["plans"][0]["id"]);
    browser.confirm(&done, "Revert", "Create plan")?;
    fixture.until(&plans, |plans| newest(plans, "proposed"))?;
    browser.confirm("", "Cancel", "Cancel plan")?;
    fixture.until(&plans, |plans| newest(plans, "cancelled"))?;
    browser.ensure_no_errors(None)
}

/// Cancels a move to a broker that never catches up.
pub fn check_moves(browser: &Browser, fixture: &Fixture) -> Result<()> {
    const CLUSTER: &str = "/v1/clusters/idle:spare";
    let _idle = IdleBrokers::start(&fixture.grpc()?, 4, Duration::from_millis(500))?;
    let nodes = format!("{CLUSTER}/nodes");
    let serves = |node: &Value| node["state"] == "serving";
    fixture.until(&nodes, |response| {
        response["nodes"]
            .as_array()
            .is_some_and(|nodes| nodes.iter().all(serves))
    })?;
    fixture.post(
        &format!("{CLUSTER}/groups"),
        r#"{"name": "parked", "shards": 1}"#,
    )?;
    let shard = fixture.get(&format!("{CLUSTER}/shards/parked/0"))?;
    fixture.post(&format!("{nodes}/{}/drain", shard["replicas"][0]), "")?;
    let operators = format!("{CLUSTER}/operators?running");
    fixture.until(&operators, |response| {
        response["operators"][0]["state"] == "running"
    })?;
    let operator = fixture.get(&operators)?["operators"][0]["id"].clone();
    browser.go("moves?cluster=idle%3Aspare")?;
    browser.sees(&["parked/0", "catch up"])?;
    browser.screenshot("moving")?;
    browser.click_near("parked/0", "Cancel")?;
    browser.fill("reason", "it never ends")?;
    browser.click("Cancel operator")?;
    browser.closed()?;
    fixture.until(&format!("{CLUSTER}/operators/{operator}"), |operator| {
        operator["state"] == "cancelled"
    })?;
    browser.ensure_no_errors(None)
}
