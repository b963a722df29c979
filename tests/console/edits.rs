//! An edit changes only what was edited.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::browser::Browser;
use super::edge_cases::{FLEET, with_one_member};

/// Fills one field of the open dialog and submits it.
fn submit(browser: &Browser, field: &str, value: &str, button: &str) -> Result<()> {
    browser.fill(field, value)?;
    browser.click(button)?;
    browser.closed()
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn key_keeps_its_lease_and_shows_its_versions() -> Result<()> {
    with_one_member(|browser, fixture| {
        let lease = fixture.lease()?;
        fixture.put(&format!("/v1/kv/session?lease={lease}"), "a\nold\nz")?;
        browser.go("keys?key=session")?;
        browser.click("Edit")?;
        submit(browser, "value", "a\nnew\nz", "Save")?;
        let key = fixture.get("/v1/kv/session")?;
        ensure!(key["lease"] == lease && key["version"] == 2, "{key}");
        browser.click("Versions")?;
        browser.sees(&[&format!("Lease {lease}"), "Version 1"])?;
        ensure!(browser.text(".diff del")? == "- old" && browser.text(".diff ins")? == "+ new");
        browser.screenshot("key-versions")
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn untouched_values_keep_their_bytes() -> Result<()> {
    with_one_member(|browser, fixture| {
        for (number, value) in ["\u{feff}a\r\n", "\n\0a\u{1}", "a\rb"]
            .into_iter()
            .enumerate()
        {
            fixture.write(&format!("k{number}"), value)?;
            browser.go(&format!("keys?key=k{number}"))?;
            browser.confirm(&format!("k{number}"), "Edit", "Save")?;
            let key = fixture.get(&format!("/v1/kv/k{number}"))?;
            ensure!(key["value"] == value && key["version"] == 2, "{key}");
        }
        Ok(())
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn limits_keep_a_concurrent_change() -> Result<()> {
    with_one_member(|browser, fixture| {
        browser.go("settings")?;
        browser.click_near("Move limits", "Edit")?;
        let mut limits = fixture.get(FLEET)?["limits"].clone();
        limits["rack_in"] = json!(77);
        fixture.put(&format!("{FLEET}/limits"), &limits.to_string())?;
        submit(browser, "node_in", "5", "Save")?;
        limits["node_in"] = json!(5);
        let saved = fixture.get(FLEET)?;
        ensure!(saved["limits"] == limits, "{saved}");
        Ok(())
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn load_settings_keep_a_concurrent_change() -> Result<()> {
    with_one_member(|browser, fixture| {
        browser.go("load")?;
        browser.click("Edit")?;
        fixture.patch(&format!("{FLEET}/load/settings"), r#"{"enabled":false}"#)?;
        submit(browser, "tolerance_percent", "33", "Save")?;
        let saved = &fixture.get(&format!("{FLEET}/load"))?["settings"];
        ensure!(
            saved["enabled"] == false && saved["tolerance_percent"] == 33,
            "{saved}"
        );
        Ok(())
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn service_keeps_a_concurrent_change() -> Result<()> {
    with_one_member(|browser, fixture| {
        let service = format!("{FLEET}/services/web");
        let put =
            |path: &str, body: Value| fixture.put(&format!("{service}{path}"), &body.to_string());
        let address = fixture.url()?.replace("http://", "");
        put("/instances/w1", json!({ "address": address }))?;
        browser.go("services?service=web")?;
        browser.click("Weight")?;
        put(
            "/instances/w1",
            json!({ "address": address, "metadata": { "v": "2" } }),
        )?;
        submit(browser, "weight", "7", "Set")?;
        let saved = &fixture.get(&format!("{service}/instances"))?["instances"][0];
        ensure!(
            saved["weight"] == 7 && saved["metadata"]["v"] == "2",
            "{saved}"
        );

        browser.click("Add an instance")?;
        browser.fill("id", "w1")?;
        browser.click("Add")?;
        browser.sees(&["web already has an instance w1"])?;
        submit(browser, "service", "other", "Add")?;
        // The console opens the new service a moment after the dialog has closed.
        browser.until("the new service", || {
            (browser.text(".panel h2").ok()? == "other").then_some(())
        })?;

        browser.go("services?service=web")?;
        browser.sees(&["v 2"])?;
        browser.click("Health check")?;
        put("", json!({ "check": { "tcp": {}, "interval_ms": 2010 } }))?;
        submit(browser, "percent", "30", "Set")?;
        let saved = fixture.get(&service)?;
        ensure!(
            saved["protect_percent"] == 30 && saved["check"]["interval_ms"] == 2010,
            "{saved}"
        );
        Ok(())
    })
}
