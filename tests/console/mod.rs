//! Tests the console in a real browser against three members and six example brokers: the content of every page and the
//! effect of every action. Screenshots are saved in `target/console-screenshots`.

mod actions;
mod attributes;
mod browser;
mod consumers;
mod driver;
mod edge_cases;
mod edits;
mod elastic;
mod fixture;
mod fleet;
mod harm;
mod idle;
mod incident;
mod long_names;
mod pages;
mod peers;
mod proxy;
mod topics;
mod truth;
mod work;

use anyhow::Result;
use browser::Browser;
use fixture::Fixture;

#[test]
#[ignore = "needs Chromium: make console-test"]
fn all_pages_and_actions_work() -> Result<()> {
    let mut fixture = Fixture::start()?;
    let browser = Browser::open(&fixture.url()?)?;
    pages::check_all(&browser)?;
    actions::check_brokers(&browser, &fixture)?;
    actions::check_moves(&browser, &fixture)?;
    actions::check_groups(&browser, &fixture)?;
    actions::check_load(&browser, &fixture)?;
    actions::check_plan_load(&browser)?;
    actions::check_settings(&browser, &fixture)?;
    actions::check_coordination(&browser, &fixture)?;
    actions::check_data(&browser, &fixture)?;
    actions::check_loss(&browser, &mut fixture)?;
    actions::check_history(&fixture)?;
    actions::check_access(&browser, &fixture)?;
    println!("pictures: {}", browser::screenshot_dir()?.display());
    Ok(())
}
