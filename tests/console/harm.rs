//! A change does what its dialog has shown, to the thing that it has shown, and harm needs a confirmation.

use anyhow::{Result, ensure};
use serde_json::json;

use super::browser::Browser;
use super::edge_cases::with_one_member;
use super::fixture::{FLEET, Fixture};

#[test]
#[ignore = "needs Chromium: make console-test"]
fn reset_goes_to_the_previewed_offsets() -> Result<()> {
    let fixture = Fixture::small(3, 1)?;
    let path = format!("{FLEET}/groups/orders/consumers/billing");
    fixture.brokers.probe("orders")?;
    fixture.commit("orders", 0)?;
    fixture.until(&path, |shown| shown["shards"][0]["end"] == 1)?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("consumers?consumer=billing")?;
    browser.click("Reset")?;
    browser.fill("target", "latest")?;
    browser.sees(&["Skips 1 record"])?;
    fixture.brokers.probe("orders")?;
    fixture.until(&path, |shown| shown["shards"][0]["end"] == 2)?;
    browser.click("Reset offsets")?;
    browser.closed()?;
    let shown = fixture.get(&path)?;
    ensure!(shown["shards"][0]["offset"] == 1, "{shown}");
    browser.ensure_no_errors(None)
}
