//! Every page and the main dialogs with long names, during an outage. Each screenshot checks that nothing scrolls
//! sideways, and that no message shows backticks, the name of a type or a raw float.

use anyhow::{Result, ensure};
use serde_json::json;

use super::browser::Browser;
use super::fixture::{FLEET, Fixture};

/// A name that no browser can break by itself.
const LONG: &str = "payments_settlement_reconciliation_europe_west_production_0123456789";

/// Script: returns the names of all pages in the menu.
const MENU: &str = "
    const links = [...document.querySelectorAll('#menu li a')];
    return links.map((link) => link.hash.match(/[a-z]+/)).join();";

/// Gives the name to one thing of each kind, and returns the id of a lease.
fn populate(fixture: &Fixture) -> Result<String> {
    let lease = fixture.lease()?;
    fixture.post(
        "/v1/clusters",
        &json!({ "kind": "other", "name": LONG }).to_string(),
    )?;
    fixture.brokers.create_group(LONG, 2)?;
    fixture.brokers.probe(LONG)?;
    fixture.commit(LONG, LONG, 0)?;
    let claim = json!({ "owner": { "lease": lease }, "value": LONG });
    for kind in ["names", "locks", "elections"] {
        fixture.put(&format!("{FLEET}/{kind}/{LONG}"), &claim.to_string())?;
    }
    fixture.put(
        &format!("{FLEET}/services/{LONG}/instances/{LONG}"),
        r#"{"address":"127.0.0.1:80"}"#,
    )?;
    fixture.post(&format!("{FLEET}/counters/{LONG}"), r#"{"add":1}"#)?;
    fixture.post(
        &format!("{FLEET}/broadcasts"),
        &json!({ "subject": LONG }).to_string(),
    )?;
    fixture.patch(
        &format!("{FLEET}/config"),
        &format!(r#"{{"values":{{"{LONG}":"{LONG}"}}}}"#),
    )?;
    fixture.patch(&format!("{FLEET}/limits"), r#"{"replace_after_ms":601000}"#)?;
    fixture.put(&format!("/v1/kv/{LONG}/{LONG}?lease={lease}"), LONG)?;
    for kind in ["users", "roles"] {
        fixture.post(&format!("/v1/{kind}"), &json!({ "name": LONG }).to_string())?;
    }
    fixture.put(&format!("/v1/users/{LONG}/roles/{LONG}"), "")?;
    fixture.put(
        &format!("/v1/roles/{LONG}/permissions?access=read&prefix={LONG}"),
        "",
    )?;
    fixture.post(&format!("{FLEET}/restarts"), "")?;
    Ok(lease)
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn every_page_fits_and_reads_well_with_long_names() -> Result<()> {
    let mut fixture = Fixture::small(3, 1)?;
    fixture.brokers.add(4, LONG)?;
    let lease = populate(&fixture)?;
    fixture.brokers.kill(3)?;
    fixture.until(&format!("{FLEET}/nodes/3"), |node| {
        node["status"] == "fenced"
    })?;
    let browser = Browser::open(&fixture.url()?)?;
    let mut visited = Vec::new();
    // The page, its choice, a text that it has once loaded, and a button that opens a dialog.
    for (page, choice, text, button) in [
        ("overview", "", "is not serving", ""),
        ("map", "node=4", LONG, ""),
        ("brokers", "node=4", LONG, "Remove"),
        ("load", "", LONG, ""),
        ("groups", "", LONG, "New topic"),
        ("groups", "group=LONG", "First offset", "Delete"),
        ("shards", "shard=LONG%2F0", "Placement of", ""),
        ("consumers", "", LONG, ""),
        ("consumers", "consumer=LONG", "Offsets in", "Reset"),
        ("moves", "", "New plan", "What if …"),
        ("restarts", "", "Pending", ""),
        ("broadcasts", "", LONG, ""),
        ("settings", "", LONG, "Remove"),
        ("services", "service=LONG", "127.0.0.1:80", "Remove"),
        ("names", "name=LONG", "Fencing token", ""),
        ("locks", "name=LONG", "Fencing token", "Release"),
        ("elections", "name=LONG", "Fencing token", ""),
        ("counters", "", LONG, "Add"),
        ("keys", "prefix=LONG%2F&key=LONG%2FLONG", "Version", "Edit"),
        ("leases", "lease=LEASE", LONG, "Revoke"),
        ("users", "", LONG, "Grant role"),
        ("audit", "", LONG, ""),
        ("events", "", LONG, ""),
        ("routes", "route=get_group", "Send", ""),
    ] {
        let choice = choice.replace("LONG", LONG).replace("LEASE", &lease);
        let name = format!("long-{}-{page}", visited.len());
        browser.go(&format!("{page}?cluster=example%3Atest&{choice}"))?;
        browser.has(&format!("#menu [aria-current=page][href^='#/{page}']"))?;
        browser.until(&name, || {
            browser.text("#page").ok()?.contains(text).then_some(())
        })?;
        browser
            .read("document.querySelectorAll('.fold').forEach((fold) => { fold.open = true; });")?;
        browser.screenshot(&name)?;
        if !button.is_empty() {
            browser.click(button)?;
            browser.screenshot(&format!("{name}-dialog"))?;
            browser.click("Cancel")?;
            browser.closed()?;
        }
        visited.push(page.to_owned());
    }
    for page in browser.read(MENU)?.split(',') {
        ensure!(
            visited.iter().any(|name| name == page),
            "{page} has no screenshot"
        );
    }

    browser.go("settings?cluster=example%3Atest")?;
    browser.click_near("Move limits", "Edit")?;
    browser.fill("node_in", "99999999999")?;
    browser.click("Save")?;
    browser.sees(&["99,999,999,999 is not a whole number from 0 to"])?;
    browser.screenshot("long-refusal")
}
