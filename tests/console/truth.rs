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
