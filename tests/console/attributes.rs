//! Labels and deadlines of keys, and offsets that are stored without a membership.

use anyhow::{Result, ensure};
use serde_json::json;

use super::browser::Browser;
use super::fixture::{FLEET, Fixture};

#[test]
#[ignore = "needs Chromium: make console-test"]
fn labels_and_deadlines_are_set_found_and_kept_by_an_edit() -> Result<()> {
    let fixture = Fixture::start()?;
    fixture.write("plain", "")?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("keys")?;
    browser.click("New key")?;
    browser.fill("key", "session")?;
    browser.fill("value", "first")?;
    browser.fill("labels", "user=<b>a&n=n</b>\nbroker=7\n")?;
    browser.fill("expire_after", "-5s")?;
    browser.click("Create")?;
    browser.sees(&["expire_after is"])?;
    browser.fill("expire_after", "1h")?;
    browser.screenshot("key-new")?;
    browser.click("Create")?;
    browser.closed()?;
    let created = fixture.get("/v1/kv/session")?;
    ensure!(created["labels"] == json!({ "user": "<b>a&n=n</b>", "broker": "7" }));
    ensure!(created["expires_at_ms"].is_u64());
    browser.sees(&["user=<b>a&n=n</b>", "expires "])?;
    browser.screenshot("key-labeled")?;

    browser.click("Edit")?;
    browser.fill("value", "second")?;
    browser.click("Save")?;
    browser.closed()?;
    let edited = fixture.get("/v1/kv/session")?;
    ensure!(edited["value"] == "second");
    for kept in ["labels", "expires_at_ms"] {
        ensure!(edited[kept] == created[kept], "{edited}");
    }

    browser.sees(&["second"])?;
    browser.click("Deadline")?;
    browser.fill("due_after", "0s")?;
    browser.click("Save")?;
    browser.closed()?;
    fixture.until("/v1/kv/session", |key| key["labels"]["due"] == "true")?;
    browser.go("keys?label=due%3Dtrue")?;
    browser.sees(&["session", "due=true"])?;
    ensure!(!browser.text("main")?.contains("plain"));
    browser.ensure_no_errors(Some("400"))
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn offsets_are_imported_whole_or_not_at_all() -> Result<()> {
    let fixture = Fixture::start()?;
    let path = format!("{FLEET}/groups/orders/consumers/billing");
    let browser = Browser::open(&fixture.url()?)?;
    fixture.until(
        &format!("{FLEET}/shards?group=orders&offsets=true"),
        |listed| listed["shards"][0]["end_offset"] == 0,
    )?;
    browser.go("consumers")?;
    browser.click("Import offsets")?;
    browser.fill("name", "billing")?;
    browser.fill("offsets", "orders,0,4\norders,1,-2")?;
    browser.click("Store offsets")?;
    browser.sees(&["Line 2 is not"])?;
    ensure!(fixture.get(&path)?["shards"].is_null());
    browser.fill(
        "offsets",
        "Topic,Partition,Offset\norders,0,4\n\n\"orders\", 1, 2\n",
    )?;
    browser.click("Store offsets")?;
    browser.sees(&["beyond the end", "orders/0 (which ends at 0)"])?;
    ensure!(fixture.get(&path)?["shards"].is_null());
    browser.fill("understood", "")?;
    browser.click("Store offsets")?;
    browser.closed()?;
    let shards = &fixture.get(&path)?["shards"];
    ensure!(shards[0]["offset"] == 4 && shards[1]["offset"] == 2);
    browser.sees(&["stored without a membership"])?;
    browser.screenshot("consumers-external")?;
    browser.ensure_no_errors(None)
}
