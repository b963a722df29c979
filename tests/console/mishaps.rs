//! What people overlook and what breaks on the way, and what must not come of it. Each test has a center to itself that
//! knows nothing yet.

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use serde_json::{Value, json};

use crate::browser::{self, Browser};
use crate::place::Place;

/// A cluster that has no brokers.
const FLEET: &str = "/v1/clusters/a:b";

/// Tries something, if there is a browser.
fn before_one_member(trial: fn(&Browser, &Place) -> Result<()>) -> Result<()> {
    if !browser::is_here() {
        return Ok(());
    }
    let one = Plan {
        size: 1,
        ..Plan::default()
    };
    let place = Place::empty(one)?;
    place.post("/v1/clusters", r#"{"kind":"a","name":"b"}"#)?;
    trial(&Browser::open(&place.url()?)?, &place)
}

/// The user who may do everything.
fn make_root(place: &Place, password: &str) -> Result<()> {
    let root = json!({ "name": "root", "password": password });
    place.post("/v1/users", &root.to_string())?;
    place.put("/v1/users/root/roles/root", "")
}

#[test]
fn a_password_is_not_taken_away_by_an_empty_field() -> Result<()> {
    before_one_member(|browser, place| {
        make_root(place, "secret")?;
        browser.go("users")?;
        browser.click_near("root", "Password")?;
        browser.click("Set")?;
        browser.has("dialog[open] [name=password]:invalid")?;
        let root = place.get("/v1/users/root")?;
        ensure!(root["has_password"] == true, "{root}");
        Ok(())
    })
}

#[test]
fn who_restricts_access_is_warned_if_root_has_no_password() -> Result<()> {
    before_one_member(|browser, place| {
        make_root(place, "")?;
        browser.go("users")?;
        browser.click("Restrict access")?;
        browser.sees(&["No user with the role root has a password"])
    })
}

#[test]
fn what_ends_with_a_lease_is_said_before() -> Result<()> {
    before_one_member(|browser, place| {
        let lease = place.lease()?;
        browser.go(&format!("leases?lease={lease}"))?;
        browser.click("End it")?;
        browser.sees(&[
            "It has no keys",
            "Locks, names, leads and service instances",
        ])
    })
}

#[test]
fn lines_end_after_a_change_as_they_did_before() -> Result<()> {
    before_one_member(|browser, place| {
        let config = format!("{FLEET}/config");
        let values = json!({ "motd": "one\r\ntwo", "mixed": "one\r\ntwo\nthree" });
        place.patch(&config, &json!({ "values": values }).to_string())?;
        browser.go("settings")?;
        browser.has("[title^='Its lines end in different ways']:disabled")?;
        browser.click_near("motd", "Change")?;
        browser.fill("value", "one\nthree")?;
        browser.click("Tell them")?;
        browser.closed()?;
        let told = place.get(&config)?;
        ensure!(told["values"]["motd"] == "one\r\nthree", "{told}");

        place.write("lines", "one\r\ntwo")?;
        browser.go("keys?key=lines")?;
        browser.click("Edit")?;
        browser.fill("value", "one\nthree\n")?;
        browser.click("Write")?;
        browser.closed()?;
        let written = place.get("/v1/kv/lines")?;
        ensure!(written["value"] == "one\r\nthree\r\n", "{written}");
        Ok(())
    })
}

#[test]
fn what_is_deleted_is_what_is_shown() -> Result<()> {
    before_one_member(|browser, place| {
        place.write("shown", "the one that is shown")?;
        place.write("next", "another")?;
        browser.go("keys?key=shown")?;
        browser.sees(&["the one that is shown"])?;
        browser.intercept("GET /v1/kv?", "broken", &Value::Null)?;
        browser.click("next")?;
        browser.sees(&["does not answer"])?;
        browser.click_near("the one that is shown", "Delete")?;
        browser.click("Delete")?;
        browser.closed()?;
        ensure!(place.get("/v1/kv/shown")?["code"] == "key_not_found");
        ensure!(place.get("/v1/kv/next")?["value"] == "another");
        Ok(())
    })
}

#[test]
fn a_lock_is_taken_from_the_holder_that_was_seen_and_from_no_other() -> Result<()> {
    before_one_member(|browser, place| {
        let lock = format!("{FLEET}/locks/jobs");
        let take = |lease: &str| {
            let wish = json!({ "owner": { "lease": lease } });
            place.put(&lock, &wish.to_string())
        };
        let (first, second) = (place.lease()?, place.lease()?);
        take(&first)?;
        browser.go("locks")?;
        browser.click_near("jobs", "Take away")?;
        browser.sees(&["Take jobs away?"])?;
        place.delete(&lock)?;
        take(&second)?;
        browser.click("Take it away")?;
        browser.sees(&["it has changed since"])?;
        let held = place.get(&lock)?;
        ensure!(held["holder"]["owner"]["lease"] == second, "{held}");
        Ok(())
    })
}

#[test]
fn the_overview_shows_the_members_when_nobody_knows_of_the_brokers() -> Result<()> {
    before_one_member(|browser, _| {
        let refusal = json!({ "code": "no_leader", "message": "there is no leader" });
        browser.go("keys")?;
        browser.intercept("GET /v1/clusters", "503", &refusal)?;
        browser.go("overview")?;
        browser.sees(&["there is no leader", "node-1", "On disk"])
    })
}

#[test]
fn who_signs_in_again_finds_the_question_as_it_was() -> Result<()> {
    before_one_member(|browser, place| {
        make_root(place, "secret")?;
        place.put("/v1/access", r#"{"restricted":true}"#)?;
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
        browser.let_go()?;
        browser.fill("password", "secret")?;
        browser.click("Sign in")?;
        browser.click("Add")?;
        browser.closed()?;
        browser.sees(&["ann"])
    })
}

#[test]
fn a_refusal_from_before_the_sign_in_does_not_reopen_the_dialog() -> Result<()> {
    before_one_member(|browser, place| {
        make_root(place, "secret")?;
        place.write("visible", "1")?;
        place.put("/v1/access", r#"{"restricted":true}"#)?;
        browser.sees(&["Sign in", "User"])?;
        // The page sends its request without a token, and the response arrives after the sign-in.
        browser.intercept("GET /v1/", "held", &Value::Null)?;
        browser.go("keys")?;
        browser.has("a[aria-current=page][href*=keys]")?;
        browser.fill("name", "root")?;
        browser.fill("password", "secret")?;
        browser.click("Sign in")?;
        browser.closed()?;
        browser.let_go()?;
        browser.sees(&["visible"])?;
        browser.closed()
    })
}

#[test]
fn a_question_stays_until_it_is_known_what_came_of_it() -> Result<()> {
    before_one_member(|browser, _| {
        let question = "the user comes in by certificate alone";
        browser.go("users")?;
        browser.intercept("POST /v1/users", "held", &Value::Null)?;
        browser.click("Add a user")?;
        browser.fill("name", "ann")?;
        browser.click("Add")?;
        browser.has("dialog[open] footer button[type=button]:disabled")?;
        // Escape, twice: the second time, a browser does not ask the page.
        browser.fill("password", "\u{e00c}\u{e00c}")?;
        browser.sees(&[question])?;
        browser.let_go()?;
        browser.closed()?;
        browser.sees(&["The user was added."])?;

        browser.intercept("POST /v1/users", "broken", &Value::Null)?;
        browser.click("Add a user")?;
        browser.fill("name", "bob")?;
        browser.click("Add")?;
        browser.sees(&[question, "It may have been done"])
    })
}

#[test]
fn great_numbers_are_shown_digit_by_digit() -> Result<()> {
    before_one_member(|browser, place| {
        place.write("order", r#"{"id":9007199254740993}"#)?;
        browser.go("keys?key=order")?;
        browser.sees(&["\"id\": 9007199254740993"])?;
        let add = r#"{"add":9007199254740993}"#;
        place.post(&format!("{FLEET}/counters/parcels"), add)?;
        browser.go("counters")?;
        browser.sees(&["9,007,199,254,740,993"])
    })
}

#[test]
fn learners_have_no_say_in_who_leads() -> Result<()> {
    before_one_member(|browser, place| {
        let mut told = place.get("/v1/status?all=true")?;
        let members = told["members"].as_array_mut().context("members")?;
        let voter = members.first().context("a member")?.clone();
        for id in [2, 3] {
            let mut learner =
                json!({ "member": voter["member"], "status": null, "error": "silent" });
            learner["member"]["id"] = json!(id);
            learner["member"]["alias"] = json!(format!("new-{id}"));
            learner["member"]["role"] = json!("learner");
            members.push(learner);
        }
        browser.intercept("GET /v1/status?all", "200", &told)?;
        browser.sees(&["new-3 does not answer", "node-1 leads"])
    })
}

#[test]
fn a_permission_without_an_end_says_so() -> Result<()> {
    before_one_member(|browser, place| {
        place.post("/v1/roles", r#"{"name":"late"}"#)?;
        let keys = "access=read&key=m&range_end=%00";
        place.put(&format!("/v1/roles/late/permissions?{keys}"), "")?;
        browser.go("users")?;
        browser.sees(&["read m and all keys behind it"])
    })
}

#[test]
fn a_group_can_be_named_where_there_are_too_many_to_choose_from() -> Result<()> {
    before_one_member(|browser, _| {
        let groups = json!({ "groups": [], "next": format!("{FLEET}/groups?after=a") });
        browser.intercept("GET /v1/clusters/a%3Ab/groups", "200", &groups)?;
        browser.go("shards")?;
        browser.has(".filter input[placeholder=all]")
    })
}
