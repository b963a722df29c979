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
