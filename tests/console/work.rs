//! Work that an operator must be able to finish in the console.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::browser::Browser;
use super::edge_cases::{make_root, with_one_member};
use super::fixture::{FLEET, Fixture};
use super::idle::IdleBrokers;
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

#[test]
#[ignore = "needs Chromium: make console-test"]
fn lock_shows_its_process_and_its_lease_shows_the_lock() -> Result<()> {
    with_one_member(|browser, fixture| {
        fixture.post("/v1/clusters", r#"{"kind":"example","name":"test"}"#)?;
        let lease = fixture.lease()?;
        peers::lock(fixture, "nightly", &lease)?;
        browser.go("locks?cluster=example%3Atest")?;
        browser.sees(&["web-7, process 4242"])?;
        browser.click(&format!("Lease {lease}"))?;
        browser.sees(&["lock nightly", "example:test"])?;
        browser.click("Revoke")?;
        browser.sees(&["It holds or waits for lock nightly"])?;
        browser.ensure_no_errors(None)
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn user_finds_its_prefixes_and_opens_its_lease() -> Result<()> {
    with_one_member(|browser, fixture| {
        make_root(fixture, "secret")?;
        fixture.post("/v1/users", r#"{"name":"ann","password":"secret"}"#)?;
        fixture.post("/v1/roles", r#"{"name":"app"}"#)?;
        fixture.put("/v1/roles/app/permissions?access=readwrite&prefix=app/", "")?;
        fixture.put("/v1/users/ann/roles/app", "")?;
        let lease = fixture.lease()?;
        fixture.put(&format!("/v1/kv/app/session?lease={lease}"), "1")?;
        fixture.put("/v1/access", r#"{"restricted":true}"#)?;
        browser.fill("name", "ann")?;
        browser.fill("password", "secret")?;
        browser.click("Sign in")?;
        browser.closed()?;
        browser.go("users")?;
        browser.sees(&["Your access", "read and write app/*"])?;
        browser.go("keys")?;
        browser.sees(&["You may not read all of these keys"])?;
        browser.screenshot("own-access")?;
        browser.click("Browse")?;
        browser.click("app/session")?;
        browser.click(&format!("Lease {lease}"))?;
        browser.sees(&["Remaining", "app/session", "Only root may list"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn overview_forecasts_a_failure_and_consumer_groups_sort_by_lag() -> Result<()> {
    let fixture = Fixture::small(3, 2)?;
    fixture.brokers.probe("orders")?;
    for (name, offset) in [("archive", 1), ("billing", 0)] {
        fixture.commit(name, "orders", offset)?;
    }
    let browser = Browser::open(&fixture.url()?)?;
    browser.sees(&["If one more broker fails, the others take over"])?;
    fixture.patch(
        &format!("{FLEET}/groups/orders"),
        r#"{"policy":{"min_isr":3}}"#,
    )?;
    browser.sees(&["up to 2 of 2 partitions can stop taking writes"])?;
    browser.go("consumers")?;
    browser.click("Lag in records")?;
    browser.has("th[aria-sort=ascending]")?;
    browser.click("Lag in records")?;
    browser.has("th[aria-sort=descending]")?;
    browser.has("[data-key='row billing'] + [data-key='row archive']")?;
    browser.ensure_no_errors(None)
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn new_plan_opens_on_screen_and_outlasts_a_reload() -> Result<()> {
    let mut fixture = Fixture::small(3, 12)?;
    fixture.brokers.add(4, "r4")?;
    fixture.until(&format!("{FLEET}/nodes/4"), |node| {
        node["status"] == "serving"
    })?;
    for _ in 0..5 {
        fixture.post(&format!("{FLEET}/plans"), "")?;
    }
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("moves")?;
    browser.confirm("", "New plan", "Compute")?;
    browser.has("#page > .panel:first-child h2:focus")?;
    browser.has("[aria-label=Plans]:not(:has(button.primary))")?;
    browser.reload()?;
    browser.sees(&["Predicted effect", "Approve"])?;
    browser.screenshot("plan-new")?;
    browser.ensure_no_errors(None)
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn brokers_of_one_alias_with_many_replicas_are_named_apart() -> Result<()> {
    with_one_member(|browser, fixture| {
        let cluster = "/v1/clusters/idle:spare";
        let _brokers = IdleBrokers::named(&fixture.grpc()?, 6, "web", Duration::from_millis(500))?;
        fixture.until(&format!("{cluster}/health"), |health| {
            health["nodes_not_serving"][0].is_null()
        })?;
        fixture.post(
            &format!("{cluster}/groups"),
            r#"{"name":"wide","shards":1500}"#,
        )?;
        for page in ["map", "brokers", "shards"] {
            browser.go(&format!("{page}?cluster=idle%3Aspare"))?;
            browser.has(&format!("#menu [aria-current=page][href*={page}]"))?;
            browser.sees(&["web #1", "web #6"])?;
            browser.screenshot(&format!("one-alias-{page}"))?;
        }
        browser.ensure_no_errors(None)
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn names_of_dots_are_opened_and_deleted() -> Result<()> {
    let fixture = Fixture::small(3, 1)?;
    let browser = Browser::open(&fixture.url()?)?;
    for name in [".", ".."] {
        fixture.brokers.create_group(name, 1)?;
        browser.go(&format!("groups?group={name}"))?;
        browser.click("Delete")?;
        browser.fill("repeated", name)?;
        browser.click("Delete topic")?;
        browser.closed()?;
        browser.sees(&["New topic"])?;
        ensure!(fixture.get(&format!("{FLEET}/groups"))?["groups"][1].is_null());

        fixture.write(name, "dotted value")?;
        browser.go(&format!("keys?key={name}"))?;
        browser.confirm("dotted value", "Delete", "Delete")?;
        browser.sees(&["There are no keys"])?;

        fixture.post("/v1/users", &json!({ "name": name }).to_string())?;
        browser.go("users")?;
        browser.confirm("certificate only", "Delete", "Delete")?;
        browser.sees(&["There are no users"])?;
    }
    Ok(())
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn logins_need_a_user_named_root_and_a_password_typed_twice() -> Result<()> {
    with_one_member(|browser, fixture| {
        fixture.post("/v1/users", r#"{"name":"admin","password":"secret"}"#)?;
        fixture.put("/v1/users/admin/roles/root", "")?;
        browser.go("users")?;
        browser.sees(&["a user named root"])?;
        browser.has(".notice button:disabled")?;
        browser.click("Add a user")?;
        browser.fill("name", "root")?;
        browser.fill("password", "secret")?;
        browser.fill("again", "secert")?;
        browser.click("Add")?;
        browser.sees(&["The two passwords differ"])?;
        ensure!(fixture.get("/v1/users")?["users"][1].is_null());
        browser.fill("again", "secret")?;
        browser.click("Add")?;
        browser.closed()?;
        ensure!(fixture.get("/v1/users/root")?["has_password"] == true);
        Ok(())
    })
}
