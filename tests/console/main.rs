//! The console in a real browser, before three placement centers with six example brokers: every page shows what is,
//! every action does what it says. Pictures of all pages are kept in `target/console-screenshots`.

mod actions;
mod browser;
mod driver;
mod idle;
mod mishaps;
mod pages;
mod peers;
mod place;
mod proxy;

use anyhow::Result;
use browser::Browser;
use place::Place;

#[test]
fn every_page_shows_what_is_and_every_action_does_what_it_says() -> Result<()> {
    if !browser::is_here() {
        return Ok(());
    }
    let mut place = Place::start()?;
    let browser = Browser::open(&place.url()?)?;
    pages::look(&browser)?;
    actions::of_brokers(&browser, &place)?;
    actions::of_moves(&browser, &place)?;
    actions::of_groups(&browser, &place)?;
    actions::of_settings(&browser, &place)?;
    actions::of_coordination(&browser, &place)?;
    actions::of_data(&browser, &place)?;
    actions::of_loss(&browser, &mut place)?;
    actions::of_access(&browser, &place)?;
    println!("pictures: {}", browser::pictures()?.display());
    Ok(())
}
