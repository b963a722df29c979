//! Load: the heat map, its settings, group rules, and the history behind the charts.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::wait;
use serde_json::json;

use crate::console::browser::Browser;
use crate::console::fixture::{FLEET, Fixture};

/// Shows the reported load, changes a watermark and a group's rules, and creates an assignment group.
pub fn check_load(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let load = format!("{FLEET}/load");
    let mut skewed = fixture.get(&load)?;
    skewed["nodes"][0]["reports"] = json!("fresh");
    skewed["nodes"][0]["capacity"]["disk"] = json!(1000);
    skewed["nodes"][0]["used"]["disk"] = json!(930);
    skewed["nodes"][0]["watermark"] = json!("high");
    browser.go("load")?;
    browser.intercept(&request("load"), "200", &skewed)?;
    browser.sees(&["93 %", "above high watermark"])?;
    browser.has(".heat-5")?;
    browser.screenshot("load-skewed")?;
    browser.stop_intercepting()?;

    browser.click("Edit")?;
    browser.fill("high_watermark_percent", "95")?;
    browser.click("Save")?;
    browser.closed()?;
    let settings = fixture.get(&load)?["settings"].clone();
    ensure!(settings["high_watermark_percent"] == 95, "{settings}");
    ensure!(settings["enabled"] == true, "{settings}");

    let orders = format!("{FLEET}/groups/orders");
    browser.go("groups?group=orders")?;
    browser.click("Rules")?;
    browser.fill("forbid", "tenant=a, tier=hdd")?;
    browser.click("Save")?;
    browser.closed()?;
    let rules = fixture.get(&orders)?["rules"].clone();
    ensure!(
        rules["forbid"] == json!(["tenant=a", "tier=hdd"]),
        "{rules}"
    );
    browser.sees(&["Forbidden labels"])?;
    fixture.put(&format!("{orders}/rules"), "{}")?;

    let jobs = format!("{FLEET}/groups/jobs");
    browser.click("Close")?;
    browser.click("New assignment group")?;
    browser.fill("name", "jobs")?;
    browser.click("Create")?;
    browser.closed()?;
    browser.sees(&["one owner per partition"])?;
    browser.click("Edit")?;
    browser.fill("shards", "13")?;
    browser.click("Save")?;
    browser.fill("understood", "")?;
    browser.click("Save")?;
    browser.closed()?;
    let group = fixture.get(&jobs)?;
    ensure!(
        group["mode"] == "assignment" && group["shards"] == 13,
        "{group}"
    );
    browser.sees(&["All 13 partitions"])?;
    // Or a refresh could ask for the deleted group.
    browser.click("Close")?;
    browser.has("#page:not(:has(.panel))")?;
    fixture.delete(&jobs)?;
    browser.ensure_no_errors(None)
}

/// Shows the load before and after a plan.
pub fn check_plan_load(browser: &Browser) -> Result<()> {
    let nodes = json!([{
        "node": 1,
        "capacity": { "disk": 100, "bytes_in": 100, "bytes_out": 100, "requests": 100 },
        "before": { "disk": 10, "bytes_in": 20, "bytes_out": 30, "requests": 87 },
        "after": { "disk": 10, "bytes_in": 20, "bytes_out": 30, "requests": 44 },
    }]);
    let plan = json!({
        "id": 999, "state": "done", "moves": [], "moves_left": 0,
        "load": {
            "before_permille": 870, "after_permille": 440, "lower_bound_permille": 430,
            "bytes_moved": 2048, "too_hot": ["orders/7"], "nodes": nodes,
        },
    });
    browser.intercept(&request("plans/999"), "200", &plan)?;
    browser.go("moves?plan=999")?;
    browser.sees(&["from 87 % to 44 %", "2.0 KiB", "is too hot"])?;
    browser.screenshot("plan-load")?;
    browser.go("groups")?;
    browser.sees(&["New assignment group"])?;
    browser.stop_intercepting()
}

/// The console's GET request for a path under the broker cluster.
fn request(path: &str) -> String {
    format!("GET {FLEET}/{path}").replace(':', "%3A")
}

/// A new tab shows the time before it was opened.
pub fn check_history(fixture: &Fixture) -> Result<()> {
    fixture.until("/v1/status/history", |history| {
        history["samples"][0]["age_ms"].as_u64() > Some(60_000)
    })?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("overview")?;
    // Far shorter than the tab would need to collect a minute of samples itself.
    wait::until("a minute of history", Duration::from_secs(20), || {
        let since = browser.text(".chart .since").ok()?;
        since.contains("min").then_some(())
    })?;
    browser.screenshot("overview-history")?;
    browser.ensure_no_errors(None)
}
