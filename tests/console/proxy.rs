//! The console behind nginx, under a path and a host name that the server does not know.

use anyhow::{Result, ensure};
use harness::cluster::Plan;
use harness::nginx::Nginx;

use super::browser::Browser;
use super::fixture::Fixture;

#[test]
#[ignore = "needs Chromium: make console-test"]
fn console_works_behind_reverse_proxy_path() -> Result<()> {
    let fixture = Fixture::empty(Plan {
        size: 1,
        ..Plan::default()
    })?;
    let nginx = Nginx::start(&fixture.url()?)?;
    for path in ["pc", "bare"] {
        let browser = Browser::open(&format!("http://proxy.test:{}/{path}", nginx.port))?;
        browser.sees(&["Overview"])?;
        // Without the trailing slash, the first attempt to load the files fails.
        browser.ensure_no_errors((path == "bare").then_some("/console/"))?;
        browser.go("events")?;
        browser.sees(&["leads the center"])?;
        browser.go("keys")?;
        browser.click("New key")?;
        browser.fill("key", &format!("/{path}//one"))?;
        browser.fill("value", "through nginx")?;
        browser.click("Create")?;
        browser.closed()?;
        browser.sees(&["through nginx"])?;
        let stored = fixture.get(&format!("/v1/kv/%2F{path}%2F%2Fone"))?;
        ensure!(stored["value"] == "through nginx", "{stored}");
        browser.screenshot("proxy")?;
        browser.ensure_no_errors(None)?;
    }
    Ok(())
}
