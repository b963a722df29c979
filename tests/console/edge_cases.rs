//! User mistakes, failed requests and other edge cases. Each test has its own empty server.

use anyhow::{Context, Result, ensure};
use etcd_client::{AlarmAction, AlarmType, Client};
use harness::Ctl;
use harness::cluster::Plan;
use serde_json::{Value, json};

use super::browser::Browser;
use super::fixture::Fixture;

/// A cluster that has no brokers.
pub const FLEET: &str = "/v1/clusters/a:b";

/// Runs `test` against a single member.
pub fn with_one_member(test: fn(&Browser, &Fixture) -> Result<()>) -> Result<()> {
    let one = Plan {
        size: 1,
        ..Plan::default()
    };
    let fixture = Fixture::empty(one)?;
    fixture.post("/v1/clusters", r#"{"kind":"a","name":"b"}"#)?;
    test(&Browser::open(&fixture.url()?)?, &fixture)
}

/// Creates the root user.
pub fn make_root(fixture: &Fixture, password: &str) -> Result<()> {
    let root = json!({ "name": "root", "password": password });
    fixture.post("/v1/users", &root.to_string())?;
    fixture.put("/v1/users/root/roles/root", "")
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn empty_field_does_not_clear_password() -> Result<()> {
    with_one_member(|browser, fixture| {
        make_root(fixture, "secret")?;
        browser.go("users")?;
        browser.click_near("root", "Password")?;
        browser.click("Set")?;
        browser.has("dialog[open] [name=password]:invalid")?;
        let root = fixture.get("/v1/users/root")?;
        ensure!(root["has_password"] == true, "{root}");
        Ok(())
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn enabling_auth_warns_if_root_has_no_password() -> Result<()> {
    with_one_member(|browser, fixture| {
        make_root(fixture, "")?;
        browser.go("users")?;
        browser.click("Enable authentication")?;
        browser.sees(&["No user with the role root has a password"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn revoking_lease_lists_consequences() -> Result<()> {
    with_one_member(|browser, fixture| {
        let lease = fixture.lease()?;
        browser.go(&format!("leases?lease={lease}"))?;
        browser.click("Revoke")?;
        browser.sees(&[
            "It has no keys",
            "Locks, names, leaderships and service instances",
        ])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn editing_preserves_line_endings() -> Result<()> {
    with_one_member(|browser, fixture| {
        let config = format!("{FLEET}/config");
        let values = json!({ "motd": "one\r\ntwo", "mixed": "one\r\ntwo\nthree" });
        fixture.patch(&config, &json!({ "values": values }).to_string())?;
        browser.go("settings")?;
        browser.has("[title^='Mixed line endings']:disabled")?;
        browser.click_near("motd", "Edit")?;
        browser.fill("value", "one\nthree")?;
        browser.click("Save")?;
        browser.closed()?;
        let response = fixture.get(&config)?;
        ensure!(response["values"]["motd"] == "one\r\nthree", "{response}");

        fixture.write("lines", "one\r\ntwo")?;
        browser.go("keys?key=lines")?;
        browser.click("Edit")?;
        browser.fill("value", "one\nthree\n")?;
        browser.click("Save")?;
        browser.closed()?;
        let written = fixture.get("/v1/kv/lines")?;
        ensure!(written["value"] == "one\r\nthree\r\n", "{written}");
        Ok(())
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn delete_applies_to_displayed_key() -> Result<()> {
    with_one_member(|browser, fixture| {
        fixture.write("shown", "the one that is shown")?;
        fixture.write("next", "another")?;
        browser.go("keys?key=shown")?;
        browser.sees(&["the one that is shown"])?;
        browser.intercept("GET /v1/kv?", "broken", &Value::Null)?;
        browser.click("next")?;
        browser.sees(&["is not responding"])?;
        browser.click_near("the one that is shown", "Delete")?;
        browser.click("Delete")?;
        browser.closed()?;
        ensure!(fixture.get("/v1/kv/shown")?["code"] == "key_not_found");
        ensure!(fixture.get("/v1/kv/next")?["value"] == "another");
        Ok(())
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn force_release_applies_only_to_displayed_holder() -> Result<()> {
    with_one_member(|browser, fixture| {
        let lock = format!("{FLEET}/locks/jobs");
        let take = |lease: &str| {
            let request = json!({ "owner": { "lease": lease } });
            fixture.put(&lock, &request.to_string())
        };
        let (first, second) = (fixture.lease()?, fixture.lease()?);
        take(&first)?;
        browser.go("locks")?;
        browser.click_near("jobs", "Release")?;
        browser.sees(&["Force release of jobs?"])?;
        fixture.delete(&lock)?;
        take(&second)?;
        browser.click("Force release")?;
        browser.sees(&["the resource has changed"])?;
        let held = fixture.get(&lock)?;
        ensure!(held["holder"]["owner"]["lease"] == second, "{held}");
        Ok(())
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn overview_shows_members_without_leader() -> Result<()> {
    with_one_member(|browser, _| {
        let refusal = json!({ "code": "no_leader", "message": "there is no leader" });
        browser.go("keys")?;
        browser.intercept("GET /v1/clusters", "503", &refusal)?;
        browser.go("overview")?;
        browser.sees(&["there is no leader", "member 1", "On disk"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn dialog_survives_signing_in_again() -> Result<()> {
    with_one_member(|browser, fixture| {
        make_root(fixture, "secret")?;
        fixture.put("/v1/access", r#"{"restricted":true}"#)?;
        browser.go("users")?;
        browser.sees(&["Sign in", "User"])?;
        browser.fill("name", "root")?;
        browser.fill("password", "secret")?;
        browser.click("Sign in")?;
        browser.closed()?;
        browser.click("Add a user")?;
        browser.fill("name", "ann")?;
        let over = json!({ "code": "invalid_token", "message": "the token is over" });
        browser.intercept("GET /v1/status", "401", &over)?;
        browser.sees(&["You were signed out"])?;
        browser.stop_intercepting()?;
        browser.fill("password", "secret")?;
        browser.click("Sign in")?;
        browser.click("Add")?;
        browser.closed()?;
        browser.sees(&["ann"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn stale_rejection_does_not_reopen_sign_in() -> Result<()> {
    with_one_member(|browser, fixture| {
        make_root(fixture, "secret")?;
        fixture.write("visible", "1")?;
        fixture.put("/v1/access", r#"{"restricted":true}"#)?;
        browser.sees(&["Sign in", "User"])?;
        // The page sends its request without a token, and the response arrives after the sign-in.
        browser.intercept("GET /v1/", "held", &Value::Null)?;
        browser.go("keys")?;
        browser.has("a[aria-current=page][href*=keys]")?;
        browser.fill("name", "root")?;
        browser.fill("password", "secret")?;
        browser.click("Sign in")?;
        browser.closed()?;
        browser.stop_intercepting()?;
        browser.sees(&["visible"])?;
        browser.closed()
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn dialog_stays_open_until_outcome_is_known() -> Result<()> {
    with_one_member(|browser, _| {
        let dialog_text = "the user can authenticate only by certificate";
        browser.go("users")?;
        browser.intercept("POST /v1/users", "held", &Value::Null)?;
        browser.click("Add a user")?;
        browser.fill("name", "ann")?;
        browser.click("Add")?;
        browser.has("dialog[open] footer button[type=button]:disabled")?;
        // Press Escape twice: the page cannot cancel the second one.
        browser.fill("password", "\u{e00c}\u{e00c}")?;
        browser.sees(&[dialog_text])?;
        browser.stop_intercepting()?;
        browser.closed()?;
        browser.sees(&["The user was added."])?;

        browser.intercept("POST /v1/users", "broken", &Value::Null)?;
        browser.click("Add a user")?;
        browser.fill("name", "bob")?;
        browser.click("Add")?;
        browser.sees(&[dialog_text, "It may have been applied"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn large_integers_keep_full_precision() -> Result<()> {
    with_one_member(|browser, fixture| {
        fixture.write("order", r#"{"id":9007199254740993}"#)?;
        browser.go("keys?key=order")?;
        browser.sees(&["\"id\": 9007199254740993"])?;
        let add = r#"{"add":9007199254740993}"#;
        fixture.post(&format!("{FLEET}/counters/parcels"), add)?;
        browser.go("counters")?;
        browser.sees(&["9,007,199,254,740,993"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn learners_do_not_count_toward_quorum() -> Result<()> {
    with_one_member(|browser, fixture| {
        let mut response = fixture.get("/v1/status?all=true")?;
        let members = response["members"].as_array_mut().context("members")?;
        let voter = members.first().context("a member")?.clone();
        for id in [2, 3] {
            let mut learner =
                json!({ "member": voter["member"], "status": null, "error": "silent" });
            learner["member"]["id"] = json!(id);
            learner["member"]["alias"] = json!(format!("new-{id}"));
            learner["member"]["role"] = json!("learner");
            members.push(learner);
        }
        browser.intercept("GET /v1/status?all", "200", &response)?;
        browser.sees(&[
            "2 members not responding: new-2 and new-3",
            "member 1 leads",
        ])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn open_ended_permission_is_labeled() -> Result<()> {
    with_one_member(|browser, fixture| {
        fixture.post("/v1/roles", r#"{"name":"late"}"#)?;
        let keys = "access=read&key=m&range_end=%00";
        fixture.put(&format!("/v1/roles/late/permissions?{keys}"), "")?;
        browser.go("users")?;
        browser.sees(&["read m and all later keys"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn group_filter_is_text_field_when_groups_are_many() -> Result<()> {
    with_one_member(|browser, _| {
        let groups = json!({ "groups": [], "next": format!("{FLEET}/groups?after=a") });
        browser.intercept("GET /v1/clusters/a%3Ab/groups", "200", &groups)?;
        browser.go("shards")?;
        browser.has(".filter input[placeholder=all]")
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn page_says_that_it_is_loading() -> Result<()> {
    with_one_member(|browser, _| {
        browser.intercept("GET /v1/", "held", &Value::Null)?;
        browser.go("brokers")?;
        browser.sees(&["Loading"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn only_root_downloads_a_backup() -> Result<()> {
    with_one_member(|browser, fixture| {
        make_root(fixture, "secret")?;
        fixture.post("/v1/users", r#"{"name":"ann","password":"secret"}"#)?;
        fixture.put("/v1/access", r#"{"restricted":true}"#)?;
        ensure!(fixture.get("/v1/backup")?["code"] == "user_missing");
        let sign_in = |name| {
            browser.fill("name", name)?;
            browser.fill("password", "secret")?;
            browser.click("Sign in")?;
            browser.click("Download backup")
        };
        sign_in("ann")?;
        browser.click("Download")?;
        browser.sees(&["permission denied"])?;
        browser.click("Cancel")?;
        browser.click("Sign out")?;
        sign_in("root")?;
        let file = browser.download("Download", "placement-1.backup")?;
        let mut status = Ctl::default().command("snapshot status")?;
        let output = status.arg(file).output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn load_page_shows_the_peak_of_the_last_hour() -> Result<()> {
    with_one_member(|browser, _| {
        let sample = |(age_ms, peak)| json!({ "age_ms": age_ms, "members": [], "peak_permille": { "a:b": peak } });
        let samples = [(900_000, 200), (600_000, 870), (0, 300)].map(sample);
        browser.intercept(
            "GET /v1/status/history",
            "200",
            &json!({ "samples": samples }),
        )?;
        browser.go("load")?;
        browser.sees(&["Peak load of the last hour: 87 %", "30 %"])?;
        browser.screenshot("load-peak")
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn overview_shows_every_reported_problem() -> Result<()> {
    with_one_member(|browser, fixture| {
        let mut health = fixture.get(&format!("{FLEET}/health"))?;
        let problem = json!({ "severity": "warning", "code": "overloaded", "message": "at 120 %", "remedy": "" });
        health["problems"] = json!([problem]);
        browser.intercept("GET /v1/clusters/a%3Ab/health", "200", &health)?;
        browser.sees(&["a:b: at 120 %"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn lost_quorum_comes_first_and_refuses_a_backup() -> Result<()> {
    let mut fixture = Fixture::empty(Plan::default())?;
    fixture.center.kill(2)?;
    fixture.center.kill(3)?;
    fixture.until("/v1/backup", |refusal| refusal["code"] == "no_leader")?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.sees(&["2 members not responding", "last known state"])?;
    let first = browser.text(".attention > :first-child")?;
    ensure!(first.contains("The center has no leader"), "{first}");
    let lag = browser.text("[data-key='Apply lag'] li:last-child b")?;
    ensure!(lag == "–", "a dead member has a lag of {lag}");
    browser.screenshot("no-quorum")
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn pages_show_the_last_known_state_without_a_quorum() -> Result<()> {
    let mut fixture = Fixture::start()?;
    fixture.write("color", "blue")?;
    fixture.until("/v1/status/history", |history| {
        history.to_string().contains("writable")
    })?;
    fixture.center.kill(2)?;
    fixture.center.kill(3)?;
    fixture.until("/v1/backup", |refusal| refusal["code"] == "no_leader")?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.sees(&["Health is unknown"])?;
    browser.screenshot("last-known-overview")?;
    for (page, text) in [
        ("keys", "color"),
        ("groups", "30"),
        ("groups?group=orders", "Last offset"),
        ("shards", "/0"),
        ("brokers", "127.0.0.1:"),
    ] {
        browser.go(page)?;
        browser.sees(&["last known state, from", " ago.", text])?;
    }
    browser.screenshot("last-known-brokers")
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn alarm_needs_attention() -> Result<()> {
    with_one_member(|browser, fixture| {
        let url = fixture.center.url(1)?;
        tokio::runtime::Runtime::new()?.block_on(async {
            let mut client = Client::connect([url], None).await?;
            client
                .alarm(AlarmAction::Activate, AlarmType::Nospace, None)
                .await
        })?;
        browser.go("overview")?;
        browser.sees(&["An alarm is active"])
    })
}
