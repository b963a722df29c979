//! The pages of consumer groups.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::wait;
use placement_client::cluster::cluster;
use placement_client::{Client, Subscription};
use serde_json::{Value, json};

use super::browser::Browser;
use super::edge_cases::with_one_member;
use super::fixture::{FLEET, Fixture};

#[test]
#[ignore = "needs Chromium: make console-test"]
fn consumer_group_is_reset_and_its_member_evicted() -> Result<()> {
    let fixture = Fixture::start()?;
    let runtime = tokio::runtime::Runtime::new()?;
    let _consumer = runtime.block_on(async {
        Client::new(fixture.center.urls())?
            .consume(cluster("example", "test"), "orders", "billing")
            .await
    })?;
    fixture.brokers.probe("orders")?;
    let path = format!("{FLEET}/groups/orders/consumers/billing");
    fixture.until(&path, |shown| shown["lag_history"][3].is_u64())?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("consumers")?;
    browser.click("billing")?;
    browser.sees(&["Lag over time", "5 min", "orders/"])?;
    browser.screenshot("consumers")?;
    browser.click("Evict")?;
    browser.click("Evict member")?;
    fixture.until(&path, |shown| shown["members"] == json!([]))?;
    browser.go("overview")?;
    browser.sees(&["lag and no member: billing of orders", "Broker traffic"])?;
    browser.screenshot("overview-lag")?;
    browser.go("consumers?topic=orders&consumer=billing")?;
    browser.click("Reset")?;
    browser.fill("target", "latest")?;
    browser.click("Reset offsets")?;
    fixture.until(&path, |shown| {
        shown["shards"][0]["offset"].as_u64() > Some(0)
    })?;
    browser.ensure_no_errors(None)
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn subscription_is_shown_reset_and_evicted_in_all_its_topics() -> Result<()> {
    const TOPICS: [&str; 2] = ["orders", "refunds"];
    let fixture = Fixture::start()?;
    fixture.brokers.create_group("refunds", 3)?;
    let runtime = tokio::runtime::Runtime::new()?;
    let _consumer = runtime.block_on(async {
        let subscription = Subscription::new(cluster("example", "test"), TOPICS, "billing");
        Client::new(fixture.center.urls())?
            .subscribe(subscription)
            .await
    })?;
    let path = |topic| format!("{FLEET}/groups/{topic}/consumers/billing");
    let mut records = 0;
    for topic in TOPICS {
        let written = fixture.brokers.probe(topic)?.len();
        fixture.until(&path(topic), |shown| shown["lag"] == written)?;
        records += written;
    }
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("consumers")?;
    browser.has("table[aria-label='Consumer groups'] tbody tr:only-child")?;
    browser.click("billing")?;
    browser.sees(&[
        &format!("Lag in records\n{records}\n"),
        "orders and refunds",
    ])?;
    browser.has("table[aria-label=Members] tbody tr:only-child")?;
    browser.has("[data-key='row refunds'] a[href*='topic=refunds']")?;
    browser.click_near("refunds", "Offsets")?;
    browser.sees(&["Offsets in refunds", "refunds/2"])?;
    browser.screenshot("subscription")?;

    browser.click("Reset")?;
    browser.fill("topic", "")?;
    browser.fill("target", "time")?;
    browser.fill("time", "-30M")?;
    browser.click("Reset offsets")?;
    browser.sees(&["is ambiguous"])?;
    browser.fill("time", "")?;
    browser.fill("target", "latest")?;
    browser.click("Reset offsets")?;
    browser.closed()?;
    browser.confirm("", "Evict", "Evict member")?;
    for topic in TOPICS {
        fixture.until(&path(topic), |shown| {
            shown["lag"] == 0 && shown["members"] == json!([])
        })?;
    }
    browser.ensure_no_errors(None)
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn only_the_stuck_partition_is_marked_and_comes_first() -> Result<()> {
    const STUCK: u32 = 27;
    let fixture = Fixture::start()?;
    fixture.brokers.create_group("audits", 1)?;
    fixture.brokers.probe("orders")?;
    let runtime = tokio::runtime::Runtime::new()?;
    let subscription =
        Subscription::new(cluster("example", "test"), ["audits", "orders"], "billing");
    let mut consumer = runtime.block_on(async {
        Client::new(fixture.center.urls())?
            .subscribe(subscription)
            .await
    })?;
    runtime.spawn(async move {
        while consumer.poll().await.is_ok() {
            wait::back_off().await;
        }
    });
    let path = format!("{FLEET}/groups/orders/consumers/billing");
    fixture.until(&path, |shown| shown["lag"] == 30)?;
    fixture.post(&format!("{path}/reset"), r#"{"to": "latest"}"#)?;
    let back = json!({ "to": { "offset": 0 }, "shard": STUCK });
    fixture.post(&format!("{path}/reset"), &back.to_string())?;
    wait::until("a stuck partition", Duration::from_secs(120), || {
        (fixture.get(&path).ok()?["warning"] == "stuck").then_some(())
    })?;
    // The other partitions now have lag too, but have not waited for a minute.
    fixture.brokers.probe("orders")?;
    // The first one has as much, so the order does not follow from the lag.
    let back = json!({ "to": { "offset": 0 }, "shard": 0 });
    fixture.post(&format!("{path}/reset"), &back.to_string())?;
    fixture.until(&path, |shown| shown["lag"] == 32)?;

    let browser = Browser::open(&fixture.url()?)?;
    browser.go("consumers?consumer=billing")?;
    let first = browser.text("[aria-label=Offsets] tbody td")?;
    assert_eq!(first, format!("orders/{STUCK} stuck"));
    assert_eq!(
        browser
            .text("[aria-label=Offsets]")?
            .matches("stuck")
            .count(),
        1
    );
    browser.screenshot("consumer-stuck")?;
    browser.ensure_no_errors(None)
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn consumer_group_is_deleted_once_it_has_no_members() -> Result<()> {
    let fixture = Fixture::start()?;
    fixture.brokers.create_group("refunds", 1)?;
    let runtime = tokio::runtime::Runtime::new()?;
    let subscription =
        Subscription::new(cluster("example", "test"), ["orders", "refunds"], "billing");
    let consumer = runtime.block_on(async {
        Client::new(fixture.center.urls())?
            .subscribe(subscription)
            .await
    })?;
    let browser = Browser::open(&fixture.url()?)?;
    let delete = |topic| {
        browser.click("Delete")?;
        browser.fill("topic", topic)?;
        browser.fill("repeated", "billing")?;
        browser.click("Delete consumer group")
    };
    browser.go("consumers?consumer=billing")?;
    delete("")?;
    browser.sees(&["Nothing was deleted"])?;
    browser.screenshot("consumer-delete")?;
    browser.click("Cancel")?;

    runtime.block_on(consumer.leave())?;
    let list = format!("{FLEET}/consumers");
    delete("orders")?;
    browser.closed()?;
    browser.sees(&["Offsets in refunds"])?;
    assert_eq!(fixture.get(&list)?["consumers"][0]["group"], "refunds");
    delete("refunds")?;
    browser.sees(&["No consumer group reads from this cluster"])?;
    assert_eq!(fixture.get(&list)?["consumers"], json!([]));
    Ok(())
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn offsets_are_imported_into_a_new_consumer_group() -> Result<()> {
    let fixture = Fixture::start()?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("consumers")?;
    browser.click("Import offsets")?;
    browser.fill("name", "billing")?;
    browser.fill("offsets", "orders,1,-1")?;
    browser.click("Store offsets")?;
    browser.sees(&["Line 1 is not topic,partition,offset"])?;
    browser.fill("offsets", "orders,1,0")?;
    browser.click("Store offsets")?;
    browser.sees(&["Offsets in orders", "stored without a membership"])?;
    assert_eq!(
        fixture.get(&format!("{FLEET}/consumers/billing/offsets"))?["offsets"],
        json!([{ "group": "orders", "shard": 1, "offset": 0 }])
    );
    browser.ensure_no_errors(None)
}

fn warned(id: u32, name: &str, topic: &str, warning: &str, lag: Option<u64>) -> Value {
    let member = json!({ "id": id, "alias": "web-1", "shards": 1, "last_poll_ms": 5, "lag": lag });
    json!({ "id": id, "name": name, "group": topic, "members": [member], "lag": lag, "warning": warning })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn every_warning_is_named_with_a_remedy() -> Result<()> {
    with_one_member(|browser, _| {
        let mut billing = [
            warned(1, "billing", "orders", "expired", Some(70)),
            warned(2, "billing", "refunds", "stuck", None),
        ];
        billing[0]["expired_records"] = json!(459);
        let others = [
            warned(3, "archive", "clicks", "skipped", Some(9)),
            warned(4, "mail", "clicks", "from_the_future", Some(0)),
        ];
        let all = json!({ "consumers": ([billing.clone(), others].concat()) });
        let list = "GET /v1/clusters/a%3Ab/consumers";
        browser.intercept(list, "200", &all)?;
        let headlines = [
            "with an expired offset: billing of orders",
            "with skipped records: archive of clicks",
            "with a stuck partition: billing of refunds",
            "with the warning from_the_future: mail of clicks",
        ];
        for page in ["overview", "consumers"] {
            browser.go(page)?;
            browser.sees(&headlines)?;
            let first = browser.text(".attention > :first-child")?;
            ensure!(first.contains("Reset that partition"), "{first}");
            browser.screenshot(&format!("warnings-{page}"))?;
        }
        browser.intercept(list, "200", &json!({ "consumers": billing }))?;
        browser.go("consumers?consumer=billing")?;
        browser.sees(&[
            "billing has an expired offset in orders",
            "restart or evict it",
            "about 459 records",
            "at least 70\nknown for 1 of 2 topics",
        ])?;
        browser.screenshot("warnings-subscription")?;

        // The server has neither topic.
        browser.click("Reset")?;
        browser.click("Reset offsets")?;
        browser.has("dialog .notice")?;
        browser.sees(&["there is no topic"])
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn times_are_read_as_by_placement_ctl_or_refused() -> Result<()> {
    with_one_member(|browser, _| {
        browser.set_zone("UTC")?;
        for (text, expected) in [
            ("2026-12-31", "2026-12-31T00:00:00.000Z"),
            ("2026-12-31+08:00", "2026-12-30T16:00:00.000Z"),
            ("2026-12-31T08:00", "2026-12-31T08:00:00.000Z"),
            ("2026-12-31 08:00:01.5-01:00", "2026-12-31T09:00:01.500Z"),
            ("2026-12-31T08:00+0800", "2026-12-31T00:00:00.000Z"),
            ("2026-12-31 08:00:00 UTC", "2026-12-31T08:00:00.000Z"),
            ("now", "2027-01-31T00:00:00.000Z"),
            ("-1h 30m", "2027-01-30T22:30:00.000Z"),
            ("-7D", "2027-01-24T00:00:00.000Z"),
            ("-30M", "is ambiguous"),
            ("-30", "is not a time"),
            ("-7 fortnights", "is not a time"),
            ("2026-02-30", "is not a time"),
            ("12/31/2026", "is not a time"),
            ("-99y", "before 1970"),
        ] {
            let read = read_time(browser, text)?;
            ensure!(read.contains(expected), "{text}: {read}");
        }
        Ok(())
    })
}

/// What the console makes of a time at the start of 31 January 2027 in UTC.
fn read_time(browser: &Browser, text: &str) -> Result<String> {
    browser.read(&format!(
        "return import(`${{location.origin}}/console/times.js`)
            .then(({{ readTime }}) => readTime({text:?}, Date.parse('2027-01-31')))
            .then((time) => new Date(time).toJSON())
            .catch((error) => error.message);"
    ))
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn times_are_read_in_the_zone_in_which_they_are_shown() -> Result<()> {
    with_one_member(|browser, _| {
        for (zone, text, expected) in [
            (
                "Asia/Shanghai",
                "2027-01-31 07:00:00",
                "2027-01-30T23:00:00",
            ),
            ("Asia/Shanghai", "07:00:00", "2027-01-30T23:00:00"),
            ("Asia/Shanghai", "2027-01-31", "2027-01-30T16:00:00"),
            ("Asia/Shanghai", "2027-01-30 07:00Z", "2027-01-30T07:00:00"),
            ("Asia/Shanghai", "08:01", "is in the future"),
            ("Asia/Shanghai", "2027-01-31 07:00Z", "is in the future"),
            ("America/New_York", "18:00", "2027-01-30T23:00:00"),
            (
                "America/New_York",
                "2026-11-01 01:30",
                "2026-11-01T05:30:00",
            ),
            ("America/New_York", "2026-03-08 02:30", "The clocks skipped"),
        ] {
            browser.set_zone(zone)?;
            let read = read_time(browser, text)?;
            ensure!(read.contains(expected), "{text} in {zone}: {read}");
            browser.sees(&[&format!("Times in {zone}")])?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "needs Chromium: make console-test"]
fn reset_previews_its_offsets_and_refuses_the_future() -> Result<()> {
    let fixture = Fixture::start()?;
    let runtime = tokio::runtime::Runtime::new()?;
    let _consumer = runtime.block_on(async {
        Client::new(fixture.center.urls())?
            .consume(cluster("example", "test"), "orders", "billing")
            .await
    })?;
    fixture.brokers.probe("orders")?;
    let path = format!("{FLEET}/groups/orders/consumers/billing");
    fixture.until(&path, |shown| shown["shards"][0]["end"].as_u64() > Some(0))?;
    fixture.post(
        &format!("{path}/reset"),
        r#"{"to": {"offset": 0}, "shard": 0}"#,
    )?;
    let end = &fixture.get(&path)?["shards"][0]["end"];

    let browser = Browser::open(&fixture.url()?)?;
    browser.set_zone("Asia/Shanghai")?;
    browser.go("consumers?topic=orders&consumer=billing")?;
    browser.click("Reset")?;
    browser.fill("target", "latest")?;
    browser.sees(&[&format!("Skips {end} record"), "not counting"])?;
    browser.fill("target", "time")?;
    browser.fill("time", "2999-01-01 08:00")?;
    browser.click("Reset offsets")?;
    browser.has("dialog .notice")?;
    browser.sees(&["is in the future"])?;
    browser.click("Cancel")?;

    browser.click("Reset")?;
    browser.fill("target", "time")?;
    browser.fill("time", "2020-01-01 08:00")?;
    browser.sees(&[
        "Goes to 2020-01-01 08:00:00 in Asia/Shanghai (UTC+08:00)",
        "Skips 0 records",
    ])?;
    browser.screenshot("reset-preview")?;
    let shards = &fixture.get(&path)?["shards"];
    ensure!(
        shards[0]["offset"] == 0 && shards[1]["offset"].is_null(),
        "{shards}"
    );
    browser.ensure_no_errors(None)
}
