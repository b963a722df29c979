//! Recovery of a shard that has lost all in-sync replicas.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::console::browser::Browser;
use crate::console::fixture::{FLEET, Fixture};

/// The shard's replicas: the first is in sync, the second falls behind.
const REPLICAS: [u32; 2] = [5, 6];

/// Forces an unclean election, then restores the brokers.
pub fn check_loss(browser: &Browser, fixture: &mut Fixture) -> Result<()> {
    let [complete, behind] = REPLICAS;
    let path = format!("{FLEET}/shards/fragile/0");
    let policy = json!({ "replicas": 2, "min_isr": 1 });
    let group =
        json!({ "name": "fragile", "shards": 1, "policy": policy, "assignment": [REPLICAS] });
    fixture.post(&format!("{FLEET}/groups"), &group.to_string())?;
    fixture.brokers.kill(behind)?;
    fixture.until(&path, |shard| shard["isr"] == json!([complete]))?;
    fixture.brokers.kill(complete)?;
    fixture.until(&path, |shard| shard["leader"].is_null())?;
    browser.go("overview")?;
    browser.sees(&["are not serving", "2 of 6 down", "without a serving leader"])?;
    browser.screenshot("trouble")?;
    browser.go("brokers")?;
    browser.sees(&["fenced"])?;
    browser.screenshot("brokers-fenced")?;
    browser.go("map?node=5")?;
    browser.sees(&["Start it.", "1 of 2 down"])?;
    browser.has("[data-key='broker 5'] .replicas .bad")?;
    ensure!(!browser.text(".panel .facts")?.contains("Disk"));
    browser.screenshot("map-fenced")?;

    fixture.brokers.start(behind)?;
    let serves = |node: &Value| node["state"] == "serving";
    fixture.until(&format!("{FLEET}/nodes/{behind}"), serves)?;
    browser.go("shards?shard=fragile%2F0")?;
    browser.sees(&["No leader", "Start broker 5"])?;
    browser.screenshot("shard-lost")?;
    browser.click("Last resort")?;
    browser.click(&format!("Unclean election of broker {behind}"))?;
    browser.sees(&["are lost permanently"])?;
    browser.screenshot("shard-recover")?;
    browser.fill("repeated", "fragile/0")?;
    browser.click("Accept data loss")?;
    ensure!(
        fixture.get(&path)?["leader"].is_null(),
        "recovered without accepting the loss"
    );
    browser.fill("accepted", "")?;
    browser.click("Accept data loss")?;
    browser.closed()?;
    let recovered = |shard: &Value| shard["leader"] == behind && shard["recovering"] == false;
    fixture.until(&path, recovered)?;
    browser.go("events")?;
    browser.sees(&["had an unclean election"])?;
    ensure!(browser.text("td .mark.bad")? == "unclean");
    browser.go("audit")?;
    browser.sees(&["accept the loss of records of shard fragile/0"])?;

    fixture.brokers.start(complete)?;
    fixture.until(&format!("{FLEET}/health"), |health| {
        health["unavailable"] == 0 && health["under_replicated"] == 0
    })?;
    browser.ensure_no_errors(None)
}
