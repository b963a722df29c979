//! Every page and its expected content.

use anyhow::{Result, ensure};

use super::browser::Browser;
use super::fixture::HOSTILE;

/// Screenshot name, route, and expected texts.
const PAGES: &[(&str, &str, &[&str])] = &[
    (
        "overview",
        "overview",
        &[
            "Center writes per second",
            "Watch lag",
            "member 3",
            "example:test",
            "Nothing needs attention",
        ],
    ),
    (
        "brokers",
        "brokers?node=4",
        &[
            "6 brokers in 3 racks: 6 serving",
            "rack a",
            "Broker 6",
            "Weight",
        ],
    ),
    ("map", "map", &["Rack c", "Broker 6", "Squares lead"]),
    ("map-load", "map?color=load", &["relative to the hottest"]),
    (
        "groups",
        "groups?group=orders",
        &[
            "orders",
            "Replicas per partition",
            "racks",
            "No consumer group",
        ],
    ),
    (
        "shards",
        "shards",
        &[
            "orders/0",
            "orders/29",
            "Replicas",
            "Replica on broker n",
            "catching up",
        ],
    ),
    (
        "shard",
        "shards?shard=orders%2F7",
        &[
            "Placement of orders/7",
            "leads",
            "could take over the lead",
            "eligible target",
        ],
    ),
    (
        "load",
        "load",
        &["Brokers by resource", "Broker 6", "Hottest partitions"],
    ),
    ("moves", "moves", &["New plan", "No running operators"]),
    ("keys", "keys", &["app/", "14 keys"]),
    (
        "key",
        "keys?prefix=app%2F&key=app%2Fconfig%2Fsetting-7",
        &["\"value\": 7", HOSTILE],
    ),
    (
        "services",
        "services?service=payments",
        &["2 of 2", "p1", "healthy", "owner liveness"],
    ),
    ("names", "names", &["scheduler", "Broker 2"]),
    ("locks", "locks", &["jobs/nightly", "broker-1.example.org"]),
    ("elections", "elections", &["controller", "Broker 3"]),
    ("counters", "counters", &["No counters", "start-up"]),
    ("broadcasts", "broadcasts", &["No broadcasts"]),
    ("restarts", "restarts", &["No restarts"]),
    (
        "settings",
        "settings",
        &["No broker settings", "Incoming moves per rack"],
    ),
    ("leases", "leases", &["There are no leases"]),
    (
        "users",
        "users",
        &["Anyone who can reach this center", "There are no users"],
    ),
    (
        "audit",
        "audit",
        &["anonymous", "register instance", "done"],
    ),
    (
        "events",
        "events",
        &[
            "live",
            "leads the center",
            "broker 6 is serving",
            "topic orders was created",
        ],
    ),
    (
        "routes",
        "routes?route=put_key",
        &["/v1/kv/{key}", "if-none-match", "Send", "/v1/members"],
    ),
];

/// Visits and checks every page.
pub fn check_all(browser: &Browser) -> Result<()> {
    for (name, address, texts) in PAGES {
        browser.go(address)?;
        browser.sees(texts)?;
        browser.screenshot(name)?;
        browser.ensure_no_errors(None)?;
        let title = browser.title()?;
        ensure!(
            title.ends_with(" – Placement center"),
            "a key became code: {title}"
        );
    }
    Ok(())
}
