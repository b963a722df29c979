//! The console behind nginx, under a path and a host name that the server does not know.

use anyhow::{Result, ensure};
use harness::cluster::Plan;
use harness::nginx::Nginx;

use crate::browser::{self, Browser};
use crate::place::Place;

#[test]
fn the_console_works_under_a_path_of_a_reverse_proxy() -> Result<()> {
    if !browser::is_here() {
        return Ok(());
    }
    let place = Place::empty(Plan {
        size: 1,
        ..Plan::default()
    })?;
    let nginx = Nginx::start(&place.url()?)?;
    for path in ["pc", "bare"] {
        let browser = Browser::open(&format!("http://proxy.test:{}/{path}", nginx.port))?;
        browser.sees(&["Overview"])?;
        // Without the trailing slash, the first attempt to load the files fails.
        browser.is_content((path == "bare").then_some("/console/"))?;
        browser.go("events")?;
        browser.sees(&["leads the center"])?;
        browser.go("keys")?;
        browser.click("New key")?;
        browser.fill("key", &format!("/{path}//one"))?;
        browser.fill("value", "through nginx")?;
        browser.click("Make it")?;
        browser.closed()?;
        browser.sees(&["through nginx"])?;
        let stored = place.get(&format!("/v1/kv/%2F{path}%2F%2Fone"))?;
        ensure!(stored["value"] == "through nginx", "{stored}");
        browser.picture("proxy")?;
        browser.is_content(None)?;
    }
    Ok(())
}
