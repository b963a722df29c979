//! Work that an operator must be able to finish in the console.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;

use super::browser::Browser;
use super::edge_cases::{make_root, with_one_member};
use super::fixture::{FLEET, Fixture};
use super::peers;

#[test]
#[ignore = "needs Chromium: make console-test"]
fn large_value_is_read_downloaded_and_edited() -> Result<()> {
    with_one_member(|browser, fixture| {
        let value = format!("{}the end", "a line of the value\n".repeat(4000));
        fixture.write("conf/large.txt", &value)?;
        browser.go("keys?key=conf%2Flarge.txt")?;
        browser.click("Show all")?;
        browser.sees(&["the end"])?;
        ensure!(fs::read_to_string(browser.download("Download", "large.txt")?)? == value);
        browser.confirm("", "Edit", "Save")?;
        let saved = fixture.get("/v1/kv/conf/large.txt")?;
        ensure!(saved["version"] == 2 && saved["value"] == value);
        Ok(())
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn conflict_shows_the_other_value_and_keeps_the_draft() -> Result<()> {
    with_one_member(|browser, fixture| {
        fixture.write("color", "blue")?;
        browser.go("keys?key=color")?;
        browser.click("Edit")?;
        browser.fill("value", "my green")?;
        fixture.write("color", "their red")?;
        browser.click("Save")?;
        browser.sees(&["The value now", "their red"])?;
        browser.screenshot("key-conflict")?;
        browser.click("Save")?;
        browser.fill("understood", "")?;
        ensure!(fixture.get("/v1/kv/color")?["value"] == "their red");
        browser.click("Save")?;
        browser.closed()?;
        ensure!(fixture.get("/v1/kv/color")?["value"] == "my green");

        let config = "/v1/clusters/a:b/config";
        browser.go("settings")?;
        browser.click("New setting")?;
        browser.fill("setting", "color")?;
        browser.fill("value", "my green")?;
        fixture.patch(config, r#"{"values":{"color":"their red"}}"#)?;
        browser.click("Save")?;
        browser.sees(&["The value now", "their red"])?;
        browser.click("Save")?;
        browser.closed()?;
        ensure!(fixture.get(config)?["values"]["color"] == "my green");
        Ok(())
    })
}
