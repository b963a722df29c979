//! Users and roles.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::console::browser::Browser;
use crate::console::fixture::Fixture;

/// Manages users and roles, and signs in once authentication is enabled.
pub fn check_access(browser: &Browser, fixture: &Fixture) -> Result<()> {
    browser.go("users")?;
    for (user, password) in [("root", "first secret"), ("ann", "second secret")] {
        browser.click("Add a user")?;
        browser.fill("name", user)?;
        browser.fill("password", password)?;
        browser.fill("again", password)?;
        browser.click("Add")?;
        browser.closed()?;
    }
    browser.click("Add a role")?;
    browser.fill("name", "app")?;
    browser.click("Add")?;
    browser.closed()?;
    browser.click("Grant")?;
    browser.fill("access", "readwrite")?;
    browser.fill("prefix", "app/")?;
    browser.click("Grant")?;
    browser.closed()?;
    for (user, role) in [("root", "root"), ("ann", "app")] {
        browser.click_near(user, "Grant role")?;
        browser.fill("role", role)?;
        browser.click("Grant")?;
        browser.closed()?;
    }
    let users = fixture.get("/v1/users")?;
    ensure!(users["users"][0]["roles"] == json!(["app"]), "{users}");
    browser.sees(&["read and write app/*"])?;
    browser.screenshot("users-two")?;
    browser.ensure_no_errors(None)?;

    browser.click("Enable authentication")?;
    browser.sees(&["From then on", "may be locked out", "Broker "])?;
    browser.click("Enable authentication")?;
    browser.sees(&["Sign in", "User", "Password"])?;
    browser.screenshot("sign-in")?;
    ensure!(fixture.get("/v1/users")?["code"] == "user_missing");
    browser.fill("name", "ann")?;
    browser.fill("password", "wrong")?;
    browser.click("Sign in")?;
    browser.sees(&["authentication failed"])?;
    browser.fill("password", "second secret")?;
    browser.click("Sign in")?;
    browser.closed()?;
    // ann may not list users, but may read the keys of her role.
    browser.sees(&["permission denied"])?;
    browser.go("keys?prefix=app%2F")?;
    browser.sees(&["app/color"])?;
    let token = browser
        .read("return Object.entries(sessionStorage).find(([key]) => key.includes('token'))[1]")?;
    // Not from the page, which reloads.
    let url = fixture.url()? + "/v1/status";
    let status = || ureq::get(&url).header("token", &token).call();
    status()?;
    browser.click("Sign out")?;
    browser.until("the end of the token", || {
        matches!(status(), Err(ureq::Error::StatusCode(401))).then_some(())
    })?;
    browser.sees(&["Sign in"])?;
    browser.fill("name", "root")?;
    browser.fill("password", "first secret")?;
    browser.click("Sign in")?;
    browser.closed()?;
    // The brokers have no login, so their denied calls fill the first page.
    browser.go("audit?text=authentication")?;
    browser.sees(&["enable authentication", "root", "authentication failed"])?;
    browser.screenshot("audit-users")?;
    browser.go("users")?;
    browser.confirm("", "Disable authentication", "Disable authentication")?;
    fixture.until("/v1/access", |access| access["restricted"] == false)?;
    // Some requests were meant to be rejected.
    browser.ensure_no_errors(Some("Failed to load resource"))
}
