//! The page of a topic, and the routes behind it.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use serde_json::{Value, json};

use super::browser::Browser;
use super::edge_cases::{make_root, with_one_member};
use super::fixture::{FLEET, Fixture};
use super::idle::IdleBrokers;

fn until_data(fixture: &Fixture, predicate: impl Fn(&Value) -> bool) -> Result<()> {
    let path = format!("{FLEET}/groups/single?data=true");
    fixture.until(&path, |topic| predicate(&topic["data"]))
}

/// Starts two brokers with the topic `single`, whose four partitions have one replica and one record each.
fn with_records() -> Result<Fixture> {
    let mut fixture = Fixture::empty(Plan::default())?;
    fixture.brokers.add(1, "a")?;
    fixture.brokers.add(2, "b")?;
    fixture.until(&format!("{FLEET}/nodes"), |list| {
        [0, 1]
            .iter()
            .all(|index| list["nodes"][index]["status"] == "serving")
    })?;
    fixture.put(&format!("{FLEET}/balance"), r#"{"balance":"manual"}"#)?;
    let (policy, assignment) = (json!({ "replicas": 1 }), [[1], [1], [1], [2]]);
    let topic =
        json!({ "name": "single", "shards": 4, "policy": policy, "assignment": assignment });
    fixture.post(&format!("{FLEET}/groups"), &topic.to_string())?;
    until_data(&fixture, |data| data["records"]["shards"] == 4)?;
    ensure!(fixture.brokers.probe("single")?.len() == 4);
    until_data(&fixture, |data| {
        data["records"] == json!({ "value": 4, "shards": 4 })
            && data["size_bytes"]["shards"] == 4
            && data["size_bytes"]["value"].as_u64() > Some(0)
    })?;
    Ok(fixture)
}

#[test]
fn sums_and_offsets_leave_out_a_partition_without_a_leader() -> Result<()> {
    let mut fixture = with_records()?;
    let list = format!("{FLEET}/shards?group=single");
    let plain = fixture.get(&list)?;
    ensure!(plain["shards"][0].get("end_offset").is_none(), "{plain}");
    fixture.brokers.kill(2)?;
    fixture.until(&format!("{list}&offsets=true"), |list| {
        let [led, lost] = [0, 3].map(|number| &list["shards"][number]);
        led["start_offset"] == 0 && led["end_offset"] == 1 && lost.get("end_offset").is_none()
    })?;
    until_data(&fixture, |data| {
        data["shards"] == 4
            && data["records"] == json!({ "value": 3, "shards": 3 })
            && data["size_bytes"]["shards"] == 3
    })
}

#[test]
fn size_is_listed_by_every_member_and_is_a_lower_bound_without_a_leader() -> Result<()> {
    let mut fixture = with_records()?;
    let ctl = fixture.center.ctl(&[1])?;
    ctl.run("group create empty --shards 1 --replicas 2")?;
    ctl.run("group create jobs --shards 1 --mode assignment")?;
    let list = format!("{FLEET}/groups?size=true");
    let expected =
        fixture.get(&format!("{FLEET}/groups/single?data=true"))?["data"]["size_bytes"].take();
    fixture.until(&list, |list| {
        let [empty, jobs, single] = [0, 1, 2].map(|index| &list["groups"][index]["size_bytes"]);
        empty["shards"] == 1 && jobs.is_null() && *single == expected
    })?;
    let size = format!("{} B", expected["value"]);
    for member in 1..=3 {
        let ctl = fixture.center.ctl(&[member])?;
        let (listed, shown) = (ctl.run("group list")?, ctl.run("group show single")?);
        ensure!(
            listed.contains("SIZE OF ONE REPLICA") && listed.trim_end().ends_with(&size),
            "{listed}"
        );
        ensure!(
            shown.contains(&format!("{size} for one replica of each shard")),
            "{shown}"
        );
    }
    fixture.brokers.kill(2)?;
    fixture.until(&list, |list| list["groups"][2]["size_bytes"]["shards"] == 3)?;
    let shown = ctl.run("group show single")?;
    ensure!(
        shown.contains("at least") && shown.contains("known for 3 of 4 shards"),
        "{shown}"
    );
    fixture.brokers.kill(1)?;
    fixture.until(&list, |list| {
        list["groups"][2]["size_bytes"] == json!({ "value": null, "shards": 0 })
    })?;
    let shown = ctl.run("group show single")?;
    ensure!(shown.contains("unknown"), "{shown}");
    Ok(())
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn topics_are_listed_with_their_sizes_and_warn_of_ignored_settings() -> Result<()> {
    let mut fixture = with_records()?;
    fixture.post(
        &format!("{FLEET}/groups"),
        r#"{"name":"jobs","shards":2,"mode":"assignment"}"#,
    )?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.click("Topics")?;
    let size = |topic: &str| {
        browser.text(&format!(
            "[data-key='row {topic}'] [data-label='Size of one replica']"
        ))
    };
    let data = &fixture.get(&format!("{FLEET}/groups/single?data=true"))?["data"];
    assert_eq!(
        size("single")?,
        format!("{} B", data["size_bytes"]["value"])
    );
    assert_eq!(size("jobs")?, "");
    browser.click("single")?;
    for (name, remedy) in [
        ("retenton", "did you mean retention?"),
        ("min.insync.replicas", "set the min ISR of the policy"),
    ] {
        browser.click("New setting")?;
        browser.fill("setting", name)?;
        browser.fill("value", "2")?;
        browser.click("Save")?;
        browser.sees(&[remedy, "placement.own_settings"])?;
        browser.click("Cancel")?;
        browser.closed()?;
    }
    browser.screenshot("topic-warnings")?;
    fixture.brokers.kill(2)?;
    browser.click("Topics")?;
    browser.sees(&[
        "Size of one replica",
        "at least",
        "known for 3 of 4 partitions",
    ])?;
    browser.screenshot("topics-sizes")?;
    // The center has refused the two settings.
    browser.ensure_no_errors(Some("status of 400"))
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn topic_shows_its_data_and_what_is_unknown() -> Result<()> {
    let mut fixture = with_records()?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.click("Topics")?;
    browser.click("single")?;
    browser.sees(&[
        "Records\n4\n",
        "Records in\n0/s",
        "First offset",
        "single/3",
    ])?;
    let mut load = fixture.brokers.load("single", 1)?;
    browser.until("a rate of records", || {
        let rate = browser.text(".figures > :nth-child(3) dd").ok()?;
        (rate.contains("/s") && !rate.starts_with("0/s")).then_some(())
    })?;
    browser.screenshot("topic")?;
    load.stop()?;
    fixture.brokers.kill(2)?;
    browser.sees(&[
        "at least",
        "known for 3 of 4 partitions",
        "Records in\nunknown",
    ])?;
    browser.has("[aria-label=Partitions] tr:first-child[data-key='row single/3']")?;
    let last = browser.text("[data-key='row single/3'] [data-label='Last offset']")?;
    ensure!(last == "–", "{last}");
    browser.screenshot("topic-partial")?;
    browser.ensure_no_errors(None)
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn topic_of_10000_partitions_without_reports_is_unknown_and_takes_few_requests() -> Result<()> {
    with_one_member(|browser, fixture| {
        let cluster = "/v1/clusters/idle:spare";
        let _brokers = IdleBrokers::start(&fixture.grpc()?, 3, Duration::from_millis(500))?;
        fixture.until(&format!("{cluster}/health"), |health| {
            health["nodes_not_serving"] == json!([])
        })?;
        fixture.post(
            &format!("{cluster}/groups"),
            r#"{"name":"wide","shards":10000}"#,
        )?;
        browser.go("groups?cluster=idle%3Aspare")?;
        assert_eq!(
            browser.text("[data-label='Size of one replica']")?,
            "unknown"
        );
        browser.go("groups?cluster=idle%3Aspare&group=wide")?;
        browser.sees(&[
            "Size\nunknown",
            "Records\nunknown",
            "Bytes in\nunknown",
            "1 to 20 of 10,000",
        ])?;
        browser.click("Next partitions")?;
        browser.sees(&["wide/39", "21 to 40 of 10,000"])?;
        browser.screenshot("topic-wide")?;
        let names = "performance.getEntriesByType('resource').map(({ name }) => name)";
        let script = format!(
            "return JSON.stringify([...new Set({names})].filter((url) => url.includes('wide')));"
        );
        let requests: Value = serde_json::from_str(&browser.read(&script)?)?;
        ensure!(
            requests.as_array().context("a list")?.len() <= 5,
            "{requests:#}"
        );
        browser.ensure_no_errors(None)
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn user_without_a_grant_is_told_of_the_right_and_not_of_brokers() -> Result<()> {
    with_one_member(|browser, fixture| {
        make_root(fixture, "secret")?;
        fixture.post("/v1/users", r#"{"name":"ann","password":"secret"}"#)?;
        fixture.put("/v1/clusters/a:b/access", r#"{"closed":true}"#)?;
        fixture.put("/v1/access", r#"{"restricted":true}"#)?;
        browser.fill("name", "ann")?;
        browser.fill("password", "secret")?;
        browser.click("Sign in")?;
        browser.closed()?;
        for page in ["groups", "consumers", "overview"] {
            browser.go(page)?;
            browser.sees(&["You may not read any broker cluster", "grant-cluster"])?;
        }
        browser.sees(&["Nothing that you may read needs attention"])?;
        browser.screenshot("no-access")?;
        browser.go("groups?cluster=a%3Ab&group=orders")?;
        browser.sees(&["permission denied"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn texts_of_the_server_get_the_consoles_words_but_keep_names_and_commands() -> Result<()> {
    with_one_member(|browser, _| {
        let same = |text| (text, text);
        for (text, expected) in [
            ("2 shards of group orders.", "2 partitions of topic orders."),
            ("group shards was created", "topic shards was created"),
            (
                "shard group/0 has no leader",
                "partition group/0 has no leader",
            ),
            (
                "there is no group \"my shard\"",
                "there is no topic \"my shard\"",
            ),
            same("consumer group shards of my-group"),
            same("run `placement-ctl shard list`, or placement-ctl group show --shard 1"),
            same("set placement.max_shards of shard.log"),
        ] {
            let shown = browser.read(&format!(
                "return import(`${{location.origin}}/console/terms.js`)
                    .then(({{ withTerms }}) => withTerms({text:?}));"
            ))?;
            ensure!(shown == expected, "{shown}");
        }
        Ok(())
    })
}
