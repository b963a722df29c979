//! Shard groups.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::console::browser::Browser;
use crate::console::fixture::{FLEET, Fixture};

/// Creates, updates and deletes a group.
pub fn check_groups(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let parcels = format!("{FLEET}/groups/parcels");
    browser.go("groups")?;
    browser.click("New topic")?;
    for (name, value) in [("name", "parcels"), ("shards", "4"), ("replicas", "2")] {
        browser.fill(name, value)?;
    }
    browser.fill("spread", "zone")?;
    browser.screenshot("group-new")?;
    browser.click("Create")?;
    browser.sees(&["needs every replica"])?;
    browser.click("Create")?;
    browser.closed()?;
    let made = fixture.get(&parcels)?;
    ensure!(made["shards"] == 4, "{made}");
    ensure!(made["policy"]["min_isr"] == 2, "more than half: {made}");
    ensure!(made["policy"]["spread"] == "zone", "{made}");

    browser.click("Edit")?;
    for (name, value) in [("shards", "6"), ("priority", "7")] {
        browser.fill(name, value)?;
    }
    browser.click("Save")?;
    browser.fill("understood", "")?;
    browser.click("Save")?;
    browser.closed()?;
    let changed = fixture.get(&parcels)?;
    ensure!(changed["shards"] == 6, "{changed}");
    ensure!(changed["policy"]["priority"] == 7, "{changed}");
    ensure!(changed["policy"]["spread"] == "zone", "{changed}");

    browser.click("Delete")?;
    browser.click("Delete topic")?;
    ensure!(
        fixture.get(&parcels)?["shards"] == 6,
        "deleted without confirmation"
    );
    browser.fill("repeated", "parcels")?;
    browser.click("Delete topic")?;
    browser.closed()?;
    ensure!(fixture.get(&parcels)?["code"] == json!("not_found"));
    // A refresh of the page may have asked for the group in between.
    browser.ensure_no_errors(Some("parcels"))
}
