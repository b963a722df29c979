//! The page of an elastic group.

use anyhow::{Result, ensure};
use serde_json::json;

use super::browser::Browser;
use super::fixture::{FLEET, Fixture};

#[test]
#[ignore = "needs Chromium: make console-test"]
fn elastic_group_is_managed_from_its_page() -> Result<()> {
    let fixture = Fixture::start()?;
    let browser = Browser::open(&fixture.url()?)?;
    browser.go("groups")?;
    browser.click("New topic")?;
    submit(
        &browser,
        &[("name", "clicks"), ("shards", "1"), ("elastic", "")],
        "Create",
    )?;
    reshard(&browser)?;
    configure(&browser, &fixture)?;
    show_lag(&browser)?;
    browser.ensure_no_errors(None)?;

    browser.go("shards?shard=clicks%2F0")?;
    browser.click_near("Placement of clicks/0", "Delete")?;
    submit(&browser, &[("repeated", "clicks/0")], "Delete partition")?;
    browser.go("groups")?;
    browser.sees(&["2 open, 2 sealed"])
}

fn submit(browser: &Browser, fields: &[(&str, &str)], button: &str) -> Result<()> {
    for (name, value) in fields {
        browser.fill(name, value)?;
    }
    browser.click(button)?;
    browser.closed()
}

fn reshard(browser: &Browser) -> Result<()> {
    browser.click_near("clicks/0", "Split")?;
    submit(browser, &[("children", "3")], "Split")?;
    browser.sees(&["3 open, 1 sealed", "33.3 %"])?;
    browser.confirm("clicks/1", "Merge with next", "Merge")?;
    browser.sees(&["2 open, 3 sealed", "66.7 %", "Last offset"])?;
    browser.has(".lineage .sealed[data-key='clicks/2'] ~ .open[data-key='clicks/4']")
}

fn configure(browser: &Browser, fixture: &Fixture) -> Result<()> {
    browser.click("Edit")?;
    submit(browser, &[("priority", "7")], "Save")?;
    browser.click("Automatic scaling")?;
    submit(browser, &[("max_shards", "8")], "Save")?;
    browser.sees(&["placement.max_shards"])?;
    browser.click("New setting")?;
    submit(browser, &[("setting", "team"), ("value", "web")], "Save")?;
    let group = fixture.get(&format!("{FLEET}/groups/clicks"))?;
    let settings = json!({ "placement.max_shards": "8", "team": "web" });
    ensure!(
        group["settings"] == settings && group["policy"]["priority"] == 7,
        "{group}"
    );
    Ok(())
}

fn show_lag(browser: &Browser) -> Result<()> {
    let consumers = json!({ "consumers": [
        { "name": "billing", "members": [{ "id": 1, "alias": "web-1" }], "lag": 1234 },
        { "name": "archive", "members": [], "lag": null },
    ] });
    let request = format!("GET {FLEET}/consumers").replace(':', "%3A");
    browser.intercept(&request, "200", &consumers)?;
    browser.sees(&["web-1", "1,234", "no members", "unknown"])?;
    browser.screenshot("group-elastic")?;
    browser.stop_intercepting()
}
