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
    fixture.commit("billing", "orders", 0)?;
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

#[test]
#[ignore = "needs Chromium: make console-test"]
fn retention_is_explained_and_confirmed_before_it_deletes_records() -> Result<()> {
    let fixture = Fixture::small(3, 1)?;
    let topic = format!("{FLEET}/groups/orders");
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("groups?group=orders")?;
    browser.click("New setting")?;
    browser.fill("setting", "retention")?;
    browser.fill("value", "0d")?;
    browser.click("Save")?;
    browser.sees(&["deletes every record", "Nothing has been changed yet"])?;
    browser.click("Save")?;
    browser.has("[name=understood]:invalid")?;
    browser.fill("understood", "")?;
    // The tick does not carry over to another value.
    browser.fill("value", "90m")?;
    browser.click("Save")?;
    browser.sees(&["1h 30m", "deletes the records beyond that limit"])?;
    browser.screenshot("retention-harm")?;
    ensure!(fixture.get(&topic)?["settings"].is_null());
    browser.fill("understood", "")?;
    browser.click("Save")?;
    browser.closed()?;
    ensure!(fixture.get(&topic)?["settings"]["retention"] == "90m");

    browser.go("groups")?;
    browser.click("New topic")?;
    browser.fill("name", "clicks")?;
    browser.fill("retention", "1GiB")?;
    browser.click("Create")?;
    browser.sees(&["1.00 GiB for each partition"])?;
    browser.click("Create")?;
    browser.closed()?;
    let created = fixture.get(&format!("{FLEET}/groups/clicks"))?;
    ensure!(created["settings"]["retention"] == "1GiB", "{created}");
    browser.ensure_no_errors(None)
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn policy_that_stops_writes_is_confirmed_first() -> Result<()> {
    let fixture = Fixture::small(4, 2)?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("groups?group=orders")?;
    browser.click("Edit")?;
    browser.fill("replicas", "5")?;
    browser.fill("min_isr", "5")?;
    browser.click("Save")?;
    browser.sees(&["the min ISR is 5, but 4 brokers", "in 2 of 2 partitions"])?;
    browser.screenshot("policy-harm")?;
    browser.click("Cancel")?;
    browser.click("Rules")?;
    browser.fill("require", "tier=ssd")?;
    browser.click("Save")?;
    browser.sees(&["0 brokers can hold its partitions"])?;
    let topic = fixture.get(&format!("{FLEET}/groups/orders"))?;
    ensure!(topic["policy"]["replicas"] == 3, "{topic}");
    ensure!(topic["rules"].is_null(), "{topic}");
    browser.ensure_no_errors(None)
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn consumer_group_is_deleted_in_all_topics_or_in_none() -> Result<()> {
    let fixture = Fixture::small(3, 1)?;
    let list = format!("{FLEET}/consumers");
    for topic in ["audits", "refunds"] {
        fixture.brokers.create_group(topic, 1)?;
        fixture.commit("billing", topic, 0)?;
    }
    let _member = fixture.brokers.consume("orders", "billing")?;
    fixture.until(&list, |list| !list["consumers"][2]["members"][0].is_null())?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("consumers?consumer=billing")?;
    browser.click("Delete")?;
    browser.fill("repeated", "billing")?;
    browser.click("Delete consumer group")?;
    browser.has("dialog .notice")?;
    let left = fixture.get(&list)?;
    ensure!(!left["consumers"][2].is_null(), "{left}");
    browser.sees(&["It has members in orders", "Nothing was deleted"])
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn open_dialog_spares_a_topic_that_was_created_again() -> Result<()> {
    let fixture = Fixture::small(3, 1)?;
    let topic = format!("{FLEET}/groups/orders");
    let browser = Browser::open(&fixture.url()?)?;
    for (action, field, value, button) in [
        ("Delete", "repeated", "orders", "Delete topic"),
        ("Edit", "priority", "7", "Save"),
    ] {
        browser.go("groups")?;
        browser.sees(&["New topic"])?;
        browser.click("orders")?;
        browser.click(action)?;
        browser.fill(field, value)?;
        fixture.delete(&topic)?;
        fixture.brokers.create_group("orders", 1)?;
        browser.click(button)?;
        browser.sees(&["was deleted and created again"])?;
        ensure!(fixture.get(&topic)?["policy"]["priority"] == 0);
        browser.click("Cancel")?;
    }
    Ok(())
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn dialogs_name_what_depends_on_the_thing() -> Result<()> {
    let fixture = Fixture::small(3, 1)?;
    fixture.commit("billing", "orders", 0)?;
    fixture.post("/v1/roles", r#"{"name":"app"}"#)?;
    fixture.post("/v1/users", r#"{"name":"ann"}"#)?;
    fixture.put("/v1/users/ann/roles/app", "")?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("groups?group=orders")?;
    browser.click("Delete")?;
    browser.sees(&["Delete orders?", "billing (0 members)"])?;
    browser.click("Cancel")?;
    browser.go("users")?;
    browser.click_near("none", "Delete")?;
    browser.sees(&["These users have the role app: ann"])?;
    fixture.put("/v1/roles/app/permissions?access=read&prefix=a", "")?;
    browser.click("Delete")?;
    browser.sees(&["The role has changed"])?;
    ensure!(fixture.get("/v1/roles/app")?["name"] == "app");
    Ok(())
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn url_alone_decides_the_cluster() -> Result<()> {
    with_one_member(|browser, fixture| {
        fixture.post("/v1/clusters", r#"{"kind":"a","name":"second"}"#)?;
        for name in ["b", "second"] {
            let values = json!({ "values": { "owner": format!("team {name}") } });
            fixture.patch(
                &format!("/v1/clusters/a:{name}/config"),
                &values.to_string(),
            )?;
        }
        browser.go("settings")?;
        browser.sees(&["team b"])?;
        browser.read(
            "const selector = document.querySelector('#head select');
            selector.value = 'a:second';
            selector.dispatchEvent(new Event('change'));",
        )?;
        browser.sees(&["team second"])?;
        browser.back()?;
        browser.sees(&["team b"])?;
        browser.has("#head option[value='a:b']:checked")?;
        browser.click("Moves")?;
        browser.confirm("", "Pause moves", "Pause")?;
        ensure!(fixture.get("/v1/clusters/a:b")?["moves_paused"] == true);
        ensure!(fixture.get("/v1/clusters/a:second")?["moves_paused"] == false);
        Ok(())
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn untouched_form_grants_nothing() -> Result<()> {
    with_one_member(|browser, fixture| {
        fixture.post("/v1/users", r#"{"name":"ann"}"#)?;
        fixture.post("/v1/roles", r#"{"name":"app"}"#)?;
        browser.go("users")?;
        browser.click("Grant role")?;
        browser.click("Grant")?;
        browser.has("dialog[open] [name=role]:invalid")?;
        browser.click("Cancel")?;
        browser.click("Grant")?;
        browser.has("dialog[open] [name=access]:invalid")?;
        browser.fill("access", "read")?;
        browser.click("Grant")?;
        browser.sees(&["Either enter a key prefix"])?;
        ensure!(fixture.get("/v1/users/ann")?["roles"][0].is_null());
        ensure!(fixture.get("/v1/roles/app")?["permissions"][0].is_null());
        browser.fill("all", "")?;
        browser.click("Grant")?;
        browser.sees(&["read all keys"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn granting_write_keeps_read() -> Result<()> {
    with_one_member(|browser, fixture| {
        fixture.post("/v1/roles", r#"{"name":"app"}"#)?;
        fixture.put("/v1/roles/app/permissions?access=read&prefix=app/", "")?;
        browser.go("users")?;
        browser.click("Grant")?;
        browser.fill("access", "write")?;
        browser.fill("prefix", "app/")?;
        browser.click("Grant")?;
        browser.closed()?;
        let role = fixture.get("/v1/roles/app")?;
        ensure!(role["permissions"][0]["access"] == "readwrite", "{role}");
        Ok(())
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn new_key_is_stored_as_typed() -> Result<()> {
    with_one_member(|browser, fixture| {
        browser.go("keys")?;
        browser.click("New key")?;
        browser.fill("key", "base64:aGVsbG8=")?;
        browser.fill("value", "as typed")?;
        browser.click("Create")?;
        browser.closed()?;
        let keys = fixture.get("/v1/kv?prefix=")?;
        ensure!(keys["items"][0]["key"] == "base64:aGVsbG8=", "{keys}");
        browser.sees(&["as typed"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn import_that_skips_records_needs_a_confirmation() -> Result<()> {
    let fixture = Fixture::small(3, 1)?;
    let path = format!("{FLEET}/groups/orders/consumers/billing");
    fixture.brokers.probe("orders")?;
    fixture.commit("billing", "orders", 0)?;
    fixture.until(&path, |shown| shown["shards"][0]["end"] == 1)?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("consumers")?;
    browser.click("Import offsets")?;
    browser.fill("name", "billing")?;
    browser.fill("offsets", "orders,0,1")?;
    browser.click("Store offsets")?;
    browser.sees(&["Unread records are skipped in orders/0 (from 0 to 1)"])?;
    ensure!(fixture.get(&path)?["shards"][0]["offset"] == 0);
    Ok(())
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn revocation_names_keys_that_the_lease_has_gained() -> Result<()> {
    with_one_member(|browser, fixture| {
        let lease = fixture.lease()?;
        browser.go(&format!("leases?lease={lease}"))?;
        browser.click("Revoke")?;
        browser.sees(&["It has no keys"])?;
        fixture.put(&format!("/v1/kv/session?lease={lease}"), "ann")?;
        browser.click("Revoke lease")?;
        browser.sees(&["gained 1 key, which will be deleted: session"])?;
        ensure!(fixture.get("/v1/kv/session")?["value"] == "ann");
        browser.fill("understood", "")?;
        browser.click("Revoke lease")?;
        fixture.until("/v1/leases", |leases| leases["count"] == 0)
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn new_counter_leaves_an_existing_one_alone() -> Result<()> {
    let fixture = Fixture::small(3, 1)?;
    let counter = format!("{FLEET}/counters/ids");
    fixture.post(&counter, r#"{"add":5}"#)?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("counters")?;
    browser.click("New counter")?;
    browser.fill("counter", "ids")?;
    browser.click("Add")?;
    browser.sees(&["ids exists, with the value 5"])?;
    ensure!(fixture.get(&counter)?["value"] == 5);
    Ok(())
}
