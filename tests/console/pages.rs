//! Every page and its expected content.

use anyhow::{Result, ensure};

use crate::browser::Browser;
use crate::fixture::HOSTILE;

/// Screenshot name, route, and expected texts.
const PAGES: &[(&str, &str, &[&str])] = &[
    (
        "overview",
        "overview",
        &[
            "Writes per second",
            "Watch lag",
            "node-3",
            "example:test",
            "Nothing needs attention",
        ],
    ),
    (
        "brokers",
        "brokers?node=4",
        &[
            "6 brokers in 3 racks: 6 serving",
            "Rack a",
            "Rack c",
            "Broker 6",
            "Weight",
        ],
    ),
    (
        "groups",
        "groups?group=orders",
        &["orders", "Copies of each shard", "racks"],
    ),
    (
        "shards",
        "shards",
        &[
            "orders/0",
            "orders/29",
            "Copies",
            "Copy on broker n",
            "being made",
        ],
    ),
    (
        "shard",
        "shards?shard=orders%2F7",
        &[
            "Why is orders/7 here?",
            "leads",
            "could take over the lead",
            "could get a copy",
        ],
    ),
    ("moves", "moves", &["Make a plan", "Nothing moves"]),
    ("keys", "keys", &["app/", "14 keys"]),
    (
        "key",
        "keys?prefix=app%2F&key=app%2Fconfig%2Fsetting-7",
        &["\"value\": 7", HOSTILE],
    ),
    (
        "services",
        "services?service=payments",
        &["2 of 2", "p1", "healthy", "their owners being alive"],
    ),
    ("names", "names", &["scheduler", "Broker 2"]),
    ("locks", "locks", &["jobs/nightly", "broker-1.example.org"]),
    ("elections", "elections", &["controller", "Broker 3"]),
    ("counters", "counters", &["Nothing is counted", "start-up"]),
    ("broadcasts", "broadcasts", &["Nothing was told to all"]),
    ("restarts", "restarts", &["No restart was asked for"]),
    (
        "settings",
        "settings",
        &["The brokers are told nothing", "Copies made in one rack"],
    ),
    ("leases", "leases", &["There are no leases"]),
    (
        "users",
        "users",
        &["Everybody who reaches this center", "There are no users"],
    ),
    ("audit", "audit", &["somebody", "register instance", "done"]),
    (
        "events",
        "events",
        &[
            "live",
            "leads the center",
            "broker 6 serves",
            "group orders was made",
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
