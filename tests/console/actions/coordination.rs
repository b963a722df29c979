//! Locks, names, elections, counters, services, broadcasts and rolling restarts.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::console::browser::Browser;
use crate::console::fixture::{FLEET, Fixture};
use crate::console::peers;

/// Exercises every coordination page.
pub fn check_coordination(browser: &Browser, fixture: &Fixture) -> Result<()> {
    claims(browser, fixture)?;
    counters(browser, fixture)?;
    services(browser, fixture)?;
    broadcasts(browser, fixture)?;
    restarts(browser, fixture)?;
    browser.ensure_no_errors(None)
}

/// A force-released claim becomes free or passes to the next waiter.
fn claims(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let lock = format!("{FLEET}/locks/jobs%2Fnightly");
    let waiting = fixture.wait_for("locks", "jobs/nightly", 2)?;
    fixture.until(&lock, |lock| lock["waiting"][0]["owner"]["node"] == 2)?;
    browser.go("locks?name=jobs%2Fnightly")?;
    browser.sees(&["Fencing token", "Position", "Broker 2"])?;
    browser.screenshot("lock")?;
    browser.confirm("jobs/nightly", "Release", "Force release")?;
    fixture.until(&lock, |lock| lock["holder"]["owner"]["node"] == 2)?;
    ensure!(
        waiting.join().is_ok_and(|got| got),
        "broker 2 did not get the lock"
    );
    // Force release applies only to the holder shown, so wait for the page to update.
    browser.has("[data-key='row jobs/nightly'] [href*='node=2']")?;
    for (page, name) in [
        ("locks", "jobs/nightly"),
        ("names", "scheduler"),
        ("elections", "controller"),
    ] {
        browser.go(page)?;
        browser.confirm(name, "Release", "Force release")?;
        let path = format!("{FLEET}/{page}/{}", name.replace('/', "%2F"));
        ensure!(fixture.get(&path)?["code"] == "not_found", "{page}");
    }
    Ok(())
}

fn counters(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let counter = format!("{FLEET}/counters/parcels");
    browser.go("counters")?;
    browser.sees(&["start-up", "Instances"])?;
    browser.click("New counter")?;
    browser.fill("counter", "parcels")?;
    browser.fill("add", "40")?;
    browser.click("Add")?;
    browser.closed()?;
    ensure!(fixture.get(&counter)?["value"] == 40);
    browser.click_near("parcels", "Add")?;
    browser.fill("add", "-2")?;
    browser.click("Add")?;
    browser.closed()?;
    ensure!(fixture.get(&counter)?["value"] == 38);
    Ok(())
}

/// Adds, reweights, health-checks and removes service instances.
fn services(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let service = format!("{FLEET}/services/payments");
    let instances = format!("{service}/instances");
    let find = |response: &Value, id: &str| {
        let all = response["instances"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        all.into_iter().find(|instance| instance["id"] == id)
    };
    browser.go("services?service=payments")?;
    browser.click("Add an instance")?;
    browser.fill("id", "p3")?;
    let url = fixture.url()?;
    browser.fill("address", url.trim_start_matches("http://"))?;
    browser.click("Add")?;
    browser.closed()?;
    let before = find(&fixture.get(&instances)?, "p2").unwrap_or_default();
    for instance in ["p2", "p3"] {
        browser.click_near(instance, "Weight")?;
        browser.fill("weight", "50")?;
        browser.click("Set")?;
        browser.closed()?;
        let weighed = find(&fixture.get(&instances)?, instance).unwrap_or_default();
        ensure!(weighed["weight"] == 50, "{weighed}");
        let is_same = instance == "p3" || weighed["epoch"] == before["epoch"];
        ensure!(is_same, "it is another one now: {weighed}, not {before}");
    }

    browser.click("Health check")?;
    for (name, value) in [("kind", "http"), ("what", "/livez"), ("seconds", "2")] {
        browser.fill(name, value)?;
    }
    browser.click("Set")?;
    browser.closed()?;
    let found = fixture.get(&service)?;
    ensure!(found["check"]["probe"]["http"] == "/livez", "{found}");
    fixture.until(&instances, |response| {
        let health = |id| find(response, id).map(|instance| instance["health"].clone());
        (health("p1"), health("p3")) == (Some(json!("unhealthy")), Some(json!("healthy")))
    })?;
    browser.sees(&["unhealthy", "Connection refused", "HTTP /livez, every 2 s"])?;
    browser.screenshot("service-checked")?;
    browser.confirm("p2", "Remove", "Remove instance")?;
    ensure!(find(&fixture.get(&instances)?, "p2").is_none());
    Ok(())
}

/// Sends a broadcast. One broker applies it, one fails, and the others do not respond.
fn broadcasts(browser: &Browser, fixture: &Fixture) -> Result<()> {
    browser.go("broadcasts")?;
    browser.click("New broadcast")?;
    browser.fill("subject", "reload")?;
    browser.fill("payload", "certificates")?;
    browser.click("Send")?;
    browser.closed()?;
    let response = fixture.get(&format!("{FLEET}/broadcasts"))?;
    let response = &response["broadcasts"][0];
    ensure!(response["subject"] == "reload", "{response}");
    ensure!(response["payload"] == "certificates", "{response}");
    let id = response["id"].as_u64().unwrap_or_default();
    peers::acknowledge(fixture, id, 1, "")?;
    peers::acknowledge(fixture, id, 2, "no such file")?;
    browser.sees(&["applied", "no such file", "no response yet"])?;
    browser.screenshot("broadcast")
}

fn restarts(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let newest = |response: &Value| response["restarts"][0].clone();
    let restarts = format!("{FLEET}/restarts");
    browser.go("restarts")?;
    browser.click("Restart brokers")?;
    browser.fill("nodes", "6, 5")?;
    browser.fill("minutes", "3")?;
    browser.click("Start")?;
    browser.closed()?;
    let started = newest(&fixture.get(&restarts)?);
    ensure!(started["state"] == "running", "{started}");
    ensure!(
        started["node"] == 6 && started["waiting"] == json!([5]),
        "{started}"
    );
    ensure!(started["node_timeout_ms"] == 180_000, "{started}");
    browser.sees(&["Current broker", "0 of 2 brokers"])?;
    browser.screenshot("restart")?;
    browser.click("Stop")?;
    browser.fill("reason", "not today")?;
    browser.click("Stop restart")?;
    browser.closed()?;
    fixture.until(&restarts, |response| {
        let newest = newest(response);
        newest["state"] == "stopped" && newest["reason"] == "not today"
    })
}
