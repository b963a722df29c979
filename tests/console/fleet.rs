//! Copies, the names of brokers, and who is signed in.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::edge_cases::{FLEET, with_one_member};
use super::idle::IdleBrokers;

#[test]
#[ignore = "needs Chromium: make console-test"]
fn copies_are_throttled_and_paused() -> Result<()> {
    with_one_member(|browser, fixture| {
        browser.go("moves")?;
        browser.click("Copy rate")?;
        browser.fill("rate", "0.5")?;
        browser.click("Save")?;
        browser.sees(&["At most 512 KiB/s"])?;
        let config = fixture.get(&format!("{FLEET}/config"))?;
        ensure!(
            config["values"]["placement.copy_rate"] == "524288",
            "{config}"
        );
        browser.confirm("", "Pause moves", "Pause")?;
        ensure!(fixture.get(FLEET)?["moves_paused"] == true);
        browser.confirm("", "Resume moves", "Resume")?;
        ensure!(fixture.get(FLEET)?["moves_paused"] == false);
        browser.ensure_no_errors(None)
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn progress_is_drawn_only_when_reported() -> Result<()> {
    with_one_member(|browser, _| {
        browser.go("moves")?;
        for (bytes, text, selector) in [
            (Some(2048), "2.0 KiB to go", ".intent progress[value='50']"),
            (
                None,
                "No progress has been reported",
                ".intent:not(:has(progress))",
            ),
        ] {
            let intents = json!({ "intents": [{
                "kind": "drain", "title": "drain broker 1", "state": "progressing", "remaining": 1, "unit": "replicas",
                "copy": {
                    "copied_bytes": bytes, "remaining_bytes": bytes,
                    "bytes_per_second": null, "seconds_left": null, "not_enforced_by": [2],
                },
            }] });
            browser.intercept("GET /v1/clusters/a%3Ab/intents", "200", &intents)?;
            browser.sees(&["1 replica left", "not enforced by broker 2", text])?;
            browser.has(selector)?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn events_name_brokers_by_alias() -> Result<()> {
    with_one_member(|browser, fixture| {
        let nodes = json!({ "nodes": [{ "id": 1, "alias": "cache-1" }] });
        browser.intercept("GET /v1/clusters/idle%3Aspare/nodes", "200", &nodes)?;
        let _brokers = IdleBrokers::start(&fixture.grpc()?, 2, Duration::from_millis(500))?;
        browser.go("events")?;
        browser.sees(&["broker cache-1 registered", "broker 2 registered"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn user_with_a_certificate_is_not_asked_to_sign_in() -> Result<()> {
    with_one_member(|browser, _| {
        browser.sees(&["Authentication is disabled"])?;
        // As with a client certificate: access is restricted, and requests succeed.
        browser.intercept("GET /v1/access", "200", &json!({ "restricted": true }))?;
        browser.go("keys")?;
        browser.sees(&["Signed in by certificate"])
    })
}
