//! Pages show only what is known to be so, and name the real cause.

use anyhow::{Result, ensure};
use harness::cluster::Plan;
use serde_json::json;

use super::browser::Browser;
use super::edge_cases::{make_root, with_one_member};
use super::fixture::{FLEET, Fixture};

#[test]
#[ignore = "needs Chromium: make console-test"]
fn member_that_hangs_is_not_shown_as_live() -> Result<()> {
    let mut fixture = Fixture::small(3, 1)?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("events")?;
    browser.has(".live .mark.good")?;
    fixture.center.pause(1)?;
    browser.sees(&["is not responding", "no response", "waiting"])?;
    browser.has("#page.outdated")?;
    browser.screenshot("member-hangs")?;
    fixture.center.resume(1)?;
    browser.has("#page:not(.outdated) .live .mark.good")
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn stopped_restart_names_the_broker_whose_turn_it_was() -> Result<()> {
    let fixture = Fixture::small(3, 1)?;
    let restarts = format!("{FLEET}/restarts");
    fixture.post(&restarts, r#"{"nodes":[2,3,1]}"#)?;
    fixture.until(&restarts, |list| list["restarts"][0]["node"] == 2)?;
    let id = fixture.get(&restarts)?["restarts"][0]["id"].clone();
    fixture.post(&format!("{restarts}/{id}/stop"), "")?;
    let stopped = fixture.get(&format!("{restarts}/{id}"))?;
    ensure!(stopped["interrupted"] == 2, "{stopped}");
    let browser = Browser::open(&fixture.url()?)?;
    browser.go(&format!("restarts?restart={id}"))?;
    browser.sees(&["0 of 3 brokers", "Interrupted\nBroker 2"])?;
    browser.screenshot("restart-stopped")?;
    browser.go("events")?;
    browser.sees(&["restarts broker 2", "stopped during the turn of broker 2"])?;
    browser.ensure_no_errors(None)
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn plan_counts_both_directions_and_the_moves_under_way() -> Result<()> {
    let mut fixture = Fixture::small(3, 12)?;
    fixture.brokers.add(4, "r4")?;
    fixture.until(&format!("{FLEET}/nodes/4"), |node| {
        node["status"] == "serving"
    })?;
    fixture.stall_copies()?;
    fixture.post(&format!("{FLEET}/plans"), "")?;
    let id = fixture.get(&format!("{FLEET}/plans"))?["plans"][0]["id"].clone();
    let browser = Browser::open(&fixture.url()?)?;
    browser.go(&format!("moves?plan={id}"))?;
    browser.sees(&["4 → 3 (-1)", "12 → 9 (-3)", "0 → 9 (+9)", "0 → 3 (+3)"])?;
    browser.confirm("", "Approve", "Approve plan")?;
    browser.has("[aria-label=Operators] .mark.busy")?;
    browser.until("one count of the moves that are left", || {
        let listed = browser.text("[data-label='Moves left']").ok()?;
        let intent = browser.text(".intent").ok()?;
        intent.contains(&format!(" {listed} move")).then_some(())
    })?;
    let replicas = browser.text(".panel [data-key='row 4'] [data-label=Replicas]")?;
    ensure!(replicas.contains("→ 9 ") || replicas == "9", "{replicas}");
    browser.screenshot("plan-running")
}

/// Splits the elastic topic `clicks`, whose sealed partition has a record that `billing` has not read.
fn seal_an_unread_partition(fixture: &Fixture) -> Result<()> {
    let topic = format!("{FLEET}/groups/clicks");
    let elastic = json!({ "name": "clicks", "shards": 1, "elastic": true });
    fixture.post(&format!("{FLEET}/groups"), &elastic.to_string())?;
    fixture.until(&format!("{topic}?data=true"), |shown| {
        shown["data"]["records"]["shards"] == 1
    })?;
    fixture.brokers.probe("clicks")?;
    fixture.commit("billing", "clicks", 0)?;
    fixture.post(
        &format!("{topic}/reshard"),
        r#"{"parents":[0],"children":2}"#,
    )?;
    fixture.until(&topic, |shown| shown["elastic"]["sealed"] == 1)?;
    // The center notices a loss between two samples of the lag.
    fixture.until(&format!("{topic}/consumers/billing"), |shown| {
        shown["lag"] == 1 && !shown["lag_history"].is_null()
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn topic_with_several_warnings_is_listed_once() -> Result<()> {
    let fixture = Fixture::small(3, 1)?;
    seal_an_unread_partition(&fixture)?;
    fixture.delete(&format!("{FLEET}/shards/clicks/0"))?;
    fixture.until(&format!("{FLEET}/groups/clicks?data=true"), |shown| {
        shown["data"]["records"]["shards"] == 2
    })?;
    fixture.brokers.probe("clicks")?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("consumers?consumer=billing")?;
    browser.sees(&["skipped records", "lag and no member"])?;
    browser.has("table[aria-label=Topics] tbody tr:only-child")
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn deleted_partition_is_not_blamed_on_retention() -> Result<()> {
    let fixture = Fixture::small(3, 1)?;
    seal_an_unread_partition(&fixture)?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("shards?shard=clicks%2F0")?;
    browser.click_near("Placement of clicks/0", "Delete")?;
    browser.has("dialog button.danger:enabled")?;
    let dialog = browser.seen()?;
    browser.fill("repeated", "clicks/0")?;
    browser.click("Delete partition")?;
    browser.closed()?;
    for page in ["overview", "consumers", "consumers?consumer=billing"] {
        browser.go(page)?;
        browser.until("the cause", || {
            let text = browser.text("#page").ok()?;
            text.contains("A sealed partition was deleted")
                .then_some(())
        })?;
        let text = browser.text("#page")?.to_lowercase();
        ensure!(!text.contains("retention"), "{text}");
    }
    ensure!(dialog.contains("billing has not read 1 record"), "{dialog}");
    Ok(())
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn broker_in_maintenance_or_removed_need_not_be_started() -> Result<()> {
    let mut fixture = Fixture::small(3, 1)?;
    let browser = Browser::open(&fixture.url()?)?;
    fixture.post(&format!("{FLEET}/nodes/3/maintenance"), r#"{"minutes":30}"#)?;
    fixture.brokers.kill(3)?;
    fixture.until(&format!("{FLEET}/nodes/3"), |node| {
        node["status"] == "fenced"
    })?;
    browser.sees(&["broker 3 is down for maintenance"])?;
    ensure!(!browser.text(".attention")?.contains("Start each"));
    browser.go("brokers?node=3")?;
    browser.sees(&["It is down for maintenance"])?;
    fixture.delete(&format!("{FLEET}/nodes/3?force"))?;
    browser.go("overview")?;
    browser.sees(&["broker 3 is removed"])?;
    ensure!(!browser.text(".attention")?.contains("Start each"));
    browser.screenshot("broker-removed")
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn routine_drain_is_no_warning() -> Result<()> {
    let fixture = Fixture::small(4, 4)?;
    fixture.stall_copies()?;
    fixture.post(&format!("{FLEET}/nodes/4/drain"), "")?;
    fixture.until(&format!("{FLEET}/health"), |health| health["starting"] != 0)?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.sees(&["drain broker 4", "as is usual while replicas move"])?;
    browser.has(".attention:not(:has(.warn))")?;
    browser.go("shards")?;
    browser.sees(&["copying a replica"])
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn nothing_looks_healthy_or_changeable_without_a_quorum() -> Result<()> {
    let mut fixture = Fixture::empty(Plan::default())?;
    fixture.brokers.add(1, "a")?;
    fixture.until(&format!("{FLEET}/nodes/1"), |node| {
        node["status"] == "serving"
    })?;
    fixture.center.kill(2)?;
    fixture.center.kill(3)?;
    fixture.until("/v1/backup", |refusal| refusal["code"] == "no_leader")?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("brokers?node=1")?;
    browser.sees(&["last known state", "was serving"])?;
    ensure!(browser.text("[data-label='Last heartbeat']")? == "unknown");
    browser.has("#page:not(:has(.mark.good)) button.danger:disabled")?;
    browser.screenshot("no-quorum-broker")?;
    browser.go("keys")?;
    browser.has(".filter button.primary:disabled")
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn existing_key_and_deleted_user_are_named_as_such() -> Result<()> {
    with_one_member(|browser, fixture| {
        fixture.write("color", "blue")?;
        browser.go("keys")?;
        browser.click("New key")?;
        browser.fill("key", "color")?;
        browser.click("Create")?;
        browser.sees(&["A key of this name exists already"])?;
        ensure!(!browser.seen()?.contains("concurrently"));
        browser.click("Cancel")?;

        make_root(fixture, "secret")?;
        fixture.post("/v1/users", r#"{"name":"ann","password":"secret"}"#)?;
        fixture.put("/v1/users/ann/roles/root", "")?;
        fixture.put("/v1/access", r#"{"restricted":true}"#)?;
        browser.fill("name", "ann")?;
        browser.fill("password", "secret")?;
        browser.click("Sign in")?;
        browser.closed()?;
        browser.go("users")?;
        browser.click_near("ann", "Delete")?;
        browser.sees(&["You are signed in as ann"])?;
        browser.click("Delete")?;
        browser.sees(&["The user ann no longer exists"])?;
        ensure!(!browser.text("#top")?.contains("no response"));
        Ok(())
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn blocked_maintenance_is_not_announced_as_begun() -> Result<()> {
    let mut fixture = Fixture::small(3, 1)?;
    fixture.brokers.kill(3)?;
    fixture.until(&format!("{FLEET}/nodes/3"), |node| {
        node["status"] == "fenced"
    })?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("brokers?node=1")?;
    browser.confirm("", "Maintenance", "Start")?;
    browser.sees(&["until its preparation is done"])?;
    browser.sees(&["for maintenance: blocked"])
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn keys_that_differ_in_spaces_look_different() -> Result<()> {
    with_one_member(|browser, fixture| {
        for key in ["a%20b", "a%20%20b", "a%20b%20", "%20c%2F1", "%20c%2F2"] {
            fixture.put(&format!("/v1/kv/{key}"), "value")?;
        }
        browser.go("keys")?;
        browser.sees(&[r"a\u{20}\u{20}b", r"a b\u{20}", r"\u{20}c/"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn audit_search_names_its_limit() -> Result<()> {
    with_one_member(|browser, _| {
        let entry = json!({ "who": "ann", "address": "", "what": "put key", "member": 1 });
        let audit = json!({ "entries": vec![entry; 1_000], "missing": [] });
        browser.intercept("GET /v1/audit", "200", &audit)?;
        browser.go("audit?text=orders")?;
        browser.sees(&["No matching entries among the last 1,000"])
    })
}
