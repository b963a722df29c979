//! Load: the heat map, its settings, group rules, and the history behind the charts.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::wait;
use serde_json::json;

use crate::browser::Browser;
use crate::fixture::{FLEET, Fixture};

/// Shows the reported load, changes a watermark and a group's rules, and creates an assignment group.
pub fn check_load(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let load = format!("{FLEET}/load");
    let mut skewed = fixture.get(&load)?;
    skewed["nodes"][0]["reports"] = json!("fresh");
    skewed["nodes"][0]["capacity"]["disk"] = json!(1000);
    skewed["nodes"][0]["used"]["disk"] = json!(930);
    skewed["nodes"][0]["watermark"] = json!("high");
    browser.go("load")?;
    browser.intercept(
        &format!("GET {FLEET}/load").replace(':', "%3A"),
        "200",
        &skewed,
    )?;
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
    browser.click("New assignment group")?;
    browser.fill("name", "jobs")?;
    browser.click("Create")?;
    browser.closed()?;
    browser.sees(&["one owner per shard"])?;
    browser.click("Edit")?;
    browser.fill("shards", "13")?;
    browser.click("Save")?;
    browser.closed()?;
    let group = fixture.get(&jobs)?;
    ensure!(
        group["mode"] == "assignment" && group["shards"] == 13,
        "{group}"
    );
    fixture.delete(&jobs)?;
    browser.ensure_no_errors(None)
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
