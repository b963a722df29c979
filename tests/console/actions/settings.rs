//! Broker configuration and move limits.

use anyhow::{Result, ensure};

use crate::console::browser::Browser;
use crate::console::fixture::{FLEET, Fixture};

/// Creates, updates and removes a setting, and changes a limit.
pub fn check_settings(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let config = format!("{FLEET}/config");
    let retention = || Ok::<_, anyhow::Error>(fixture.get(&config)?["values"]["retention"].clone());
    browser.go("settings")?;
    browser.click("New setting")?;
    browser.fill("setting", "retention")?;
    browser.fill("value", "7d")?;
    browser.click("Save")?;
    browser.closed()?;
    ensure!(retention()? == "7d");
    browser.click_near("retention", "Edit")?;
    browser.fill("value", "9d")?;
    browser.click("Save")?;
    browser.closed()?;
    ensure!(retention()? == "9d");
    browser.sees(&["9d", "is applied on"])?;
    browser.screenshot("settings-one")?;
    browser.confirm("retention", "Remove", "Remove setting")?;
    ensure!(retention()?.is_null());

    let before = fixture.get(FLEET)?["limits"].clone();
    browser.click_near("Move limits", "Edit")?;
    browser.fill("node_in", "5")?;
    browser.fill("replace", "11")?;
    browser.click("Save")?;
    browser.closed()?;
    let after = fixture.get(FLEET)?["limits"].clone();
    ensure!(after["node_in"] == 5, "{after}");
    ensure!(after["replace_after_ms"] == 660_000, "{after}");
    ensure!(after["rack_in"] == before["rack_in"], "{after}");
    browser.ensure_no_errors(None)
}
