//! Keys and leases.

use anyhow::{Result, ensure};

use crate::console::browser::Browser;
use crate::console::fixture::Fixture;

/// Creates, edits and deletes a key, views its previous version, and revokes a lease.
pub fn check_data(browser: &Browser, fixture: &Fixture) -> Result<()> {
    let value =
        |key: &str| Ok::<_, anyhow::Error>(fixture.get(&format!("/v1/kv/{key}"))?["value"].clone());
    browser.go("keys")?;
    browser.click("New key")?;
    browser.fill("key", "new/one")?;
    browser.fill("value", "first")?;
    browser.click("Create")?;
    browser.closed()?;
    ensure!(value("new/one")? == "first");
    browser.click("Edit")?;
    browser.fill("value", "second")?;
    browser.click("Save")?;
    browser.closed()?;
    ensure!(value("new/one")? == "second");
    browser.click("Versions")?;
    browser.click("Version 1")?;
    browser.sees(&["first", "old"])?;
    browser.click("Latest version")?;
    browser.confirm("", "Delete", "Delete")?;
    ensure!(fixture.get("/v1/kv/new/one")?["code"] == "key_not_found");

    let lease = fixture.lease()?;
    fixture.until("/v1/leases", |leases| leases["count"] == 1)?;
    browser.go("leases")?;
    browser.click(&lease)?;
    browser.sees(&["Time to live", "10 min"])?;
    browser.screenshot("lease")?;
    browser.confirm("", "Revoke", "Revoke lease")?;
    fixture.until("/v1/leases", |leases| leases["count"] == 0)?;

    browser.go("overview")?;
    browser.sees(&["idle:spare: ", "not serving"])?;
    // By now the charts have data.
    browser.screenshot("overview-later")?;
    browser.ensure_no_errors(None)
}
