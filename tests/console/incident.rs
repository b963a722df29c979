//! An outage in a large cluster: 1,000 brokers, three of them dead, and 20,000 shards.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use serde_json::{Value, json};

use super::browser::Browser;
use super::fixture::Fixture;
use super::idle::IdleBrokers;

const CLUSTER: &str = "/v1/clusters/idle:spare";
const BROKERS: u32 = 1000;
/// They have all replicas of the group `payments`.
const DEAD: [usize; 3] = [17, 150, 283];

#[test]
#[ignore = "needs Chromium: make console-test"]
fn outage_among_1000_brokers_is_found_in_two_clicks() -> Result<()> {
    let fixture = Fixture::empty(Plan {
        size: 1,
        config: "[placement]\nlease_ms = 20000\nheartbeat_ms = 5000".to_owned(),
        ..Plan::default()
    })?;
    let brokers = IdleBrokers::start(&fixture.grpc()?, BROKERS, Duration::from_secs(5))?;
    create_groups(&fixture)?;
    DEAD.into_iter().for_each(|node| brokers.kill(node));
    for node in DEAD {
        fixture.until(&format!("{CLUSTER}/nodes/{node}"), |it| {
            it["status"] == "fenced"
        })?;
    }
    fixture.until(&format!("{CLUSTER}/health"), |it| it["unavailable"] == 138)?;
    let browser = Browser::open(&fixture.url()?)?;
    find_the_cause(&browser)?;
    visit_pages(&browser)?;
    search_and_sort(&browser)?;
    locate_a_key(&browser, &fixture)?;
    edit_rules(&browser, &fixture)?;
    show_a_reported_failure(&browser, &fixture)?;
    browser.ensure_no_errors(None)
}

fn create_groups(fixture: &Fixture) -> Result<()> {
    fixture.until(&format!("{CLUSTER}/health"), |it| {
        it["nodes_not_serving"] == json!([])
    })?;
    fixture.put(&format!("{CLUSTER}/balance"), r#"{"balance":"manual"}"#)?;
    let create = |group: Value| fixture.post(&format!("{CLUSTER}/groups"), &group.to_string());
    create(json!({ "name": "jobs", "shards": 12, "mode": "assignment" }))?;
    let replicas = |shard: u32| [0, 1, 2].map(|replica| (shard + replica) % BROKERS + 1);
    let spread: Vec<_> = (0..1985).map(replicas).collect();
    for group in 0..10 {
        create(
            json!({ "name": format!("orders-{group}"), "shards": spread.len(), "assignment": spread }),
        )?;
    }
    create(json!({ "name": "payments", "shards": 138, "assignment": vec![DEAD; 138] }))
}

/// Waits until the page's table begins with these rows.
fn begins_with(browser: &Browser, keys: &[&str]) -> Result<()> {
    let rows: Vec<_> = keys
        .iter()
        .map(|key| format!("[data-key='row {key}']"))
        .collect();
    browser.has(&format!("tr:first-child{}", rows.join(" + ")))
}

fn find_the_cause(browser: &Browser) -> Result<()> {
    browser.sees(&["20,000", "are not serving"])?;
    let first = browser.text(".attention > :first-child")?;
    ensure!(
        first.contains("138 partitions without a serving leader"),
        "{first}"
    );
    browser.has(".attention:not(:has(> :nth-child(6)))")?;
    browser.click_near("are not serving", "View")?;
    begins_with(browser, &["17", "150", "283"])?;

    browser.go("overview")?;
    browser.click_near("without a serving leader", "View")?;
    browser.click("payments/0")?;
    let cause = browser.text(".panel .notice")?;
    ensure!(
        cause.contains("Brokers 17, 150, and 283 are down") && cause.contains("Start broker"),
        "{cause}"
    );
    let panel = browser.text(".panel")?;
    ensure!(!panel.contains("Unclean election of"), "{panel}");
    browser.has(".panel:not(:has(tr:nth-child(10)))")
}

/// Prints the time from navigation to content, which depends on the machine and is not asserted.
fn visit_pages(browser: &Browser) -> Result<()> {
    for (name, address, content) in [
        ("overview", "overview", "138 partitions without"),
        ("shards", "shards", "payments/0"),
        ("brokers", "brokers", "Broker 283"),
        ("map", "map", "1 of 100 down"),
        ("map-broker", "map?node=17", "Partitions of Broker 17"),
        ("shard", "shards?shard=payments%2F0", "are down"),
        ("groups", "groups?group=jobs", "Owners"),
        ("load", "load", "No broker reports its load"),
        ("owners", "shards?group=jobs", "Owner"),
    ] {
        let started = Instant::now();
        browser.go(address)?;
        browser.sees(&[content])?;
        println!("time to content, {name}: {:.0?}", started.elapsed());
        ensure!(!browser.text("#page")?.contains("has registered"), "{name}");
        browser.screenshot(&format!("incident-{name}"))?;
    }
    Ok(())
}

fn search_and_sort(browser: &Browser) -> Result<()> {
    browser.go("brokers")?;
    begins_with(browser, &["17", "150", "283", "1"])?;
    let late = browser.read("return String(document.querySelectorAll('.late').length);")?;
    ensure!(late == "3", "{late} heartbeats are shown as late");
    browser.fill("search", "fenced")?;
    browser.sees(&["3 of 1,000"])?;
    browser.click("Broker")?;
    browser.has("th:first-child[aria-sort=ascending]")?;
    browser.click("Broker")?;
    begins_with(browser, &["283", "150", "17"])?;
    let shared = browser.read("return location.hash.slice(2);")?;
    browser.go("groups")?;
    begins_with(browser, &["payments", "orders-0"])?;
    browser.go(&shared)?;
    begins_with(browser, &["283", "150", "17"])?;

    browser.go("shards")?;
    begins_with(browser, &["payments/0", "payments/1"])?;
    browser.click("Next page")?;
    begins_with(browser, &["payments/100"])?;
    browser.fill("search", "ORDERS-7/1984")?;
    begins_with(browser, &["orders-7/1984"])?;
    browser.go("shards?sort=shard&descending=true")?;
    begins_with(browser, &["payments/137", "payments/136"])
}

fn locate_a_key(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let located = fixture.get(&format!("{CLUSTER}/groups/orders-3/locate?key=a%26b"))?;
    let shard = located["shard"].as_str().context("a shard")?;
    browser.click("Locate a key")?;
    browser.fill("group", "orders-3")?;
    browser.fill("key", "a&b")?;
    browser.click("Locate")?;
    browser.sees(&[&format!("Placement of {shard}")])
}

fn edit_rules(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let group = format!("{CLUSTER}/groups/jobs");
    fixture.put(&format!("{group}/rules"), r#"{"forbid":["tenant=a,b"]}"#)?;
    browser.go("groups?group=jobs")?;
    browser.confirm("", "Rules", "Save")?;
    let saved = fixture.get(&group)?;
    ensure!(saved["rules"]["forbid"] == json!(["tenant=a,b"]), "{saved}");
    Ok(())
}

fn show_a_reported_failure(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let path = format!("{CLUSTER}/shards/orders-0/0/explain");
    let mut explained = fixture.get(&path)?;
    let reported = [
        ("problem", "unavailable"),
        ("state", "failing"),
        ("detail", "broker 1: disk full"),
        ("address", "b1.test:20003"),
    ];
    for (field, value) in reported {
        explained["shard"][field] = json!(value);
    }
    browser.intercept(
        &format!("GET {path}").replace(':', "%3A"),
        "200",
        &explained,
    )?;
    browser.go("shards?shard=orders-0%2F0")?;
    browser.sees(&["failing on broker 1: disk full", "b1.test:20003"])?;
    browser.screenshot("incident-failing")
}
