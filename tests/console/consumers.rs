//! The page of consumer groups.

use anyhow::Result;
use placement_client::Client;
use placement_client::cluster::cluster;
use serde_json::json;

use super::browser::Browser;
use super::fixture::{FLEET, Fixture};

#[test]
#[ignore = "needs Chromium: make console-test"]
fn consumer_group_is_reset_and_its_member_evicted() -> Result<()> {
    let fixture = Fixture::start()?;
    let runtime = tokio::runtime::Runtime::new()?;
    let _consumer = runtime.block_on(async {
        Client::new(fixture.center.urls())?
            .consume(cluster("example", "test"), "orders", "billing")
            .await
    })?;
    fixture.brokers.probe("orders")?;
    let path = format!("{FLEET}/groups/orders/consumers/billing");
    fixture.until(&path, |shown| shown["lag_history"][3].is_u64())?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("consumers")?;
    browser.click("billing")?;
    browser.sees(&["Lag over time", "5 min", "orders/"])?;
    browser.screenshot("consumers")?;
    browser.click("Evict")?;
    browser.click("Evict member")?;
    fixture.until(&path, |shown| shown["members"] == json!([]))?;
    browser.go("overview")?;
    browser.sees(&["lag and no member: billing of orders", "Broker traffic"])?;
    browser.screenshot("overview-lag")?;
    browser.go("consumers?topic=orders&consumer=billing")?;
    browser.click("Reset")?;
    browser.fill("target", "latest")?;
    browser.click("Reset offsets")?;
    fixture.until(&path, |shown| {
        shown["shards"][0]["offset"].as_u64() > Some(0)
    })?;
    browser.ensure_no_errors(None)
}
