//! The default access in a center with authentication, and its audit log.

mod audit;
mod clusters;
mod members;
mod sessions;
mod text;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use harness::{Ctl, Server};

const DEADLINE: Duration = Duration::from_secs(60);
/// The password of every user.
const PASSWORD: &str = "secret";

fn add_user(ctl: &Ctl, name: &str) -> Result<()> {
    let added = ctl.output_with(&format!("user add {name} --new-password-file -"), PASSWORD)?;
    ensure!(added.status.success(), "{added:?}");
    Ok(())
}

fn logged_in(ctl: &Ctl, name: &str) -> Ctl {
    ctl.clone().flags([format!("--user={name}:{PASSWORD}")])
}

/// Enables authentication with the users `root`, and `ann` who has no role. Returns the client of `root`.
pub(crate) fn restrict(ctl: &Ctl) -> Result<Ctl> {
    ctl.until_ok("user list")?;
    ["root", "ann"]
        .iter()
        .try_for_each(|name| add_user(ctl, name))?;
    ctl.run("user grant root root")?;
    ctl.run("access restrict")?;
    Ok(logged_in(ctl, "root"))
}

/// The header `Authorization` of a user.
pub(crate) fn basic(name: &str) -> String {
    format!(
        "Basic {}",
        BASE64_STANDARD.encode(format!("{name}:{PASSWORD}"))
    )
}

/// The status and the body of the response to `METHOD PATH`. An empty `authorization` is not sent.
pub(crate) fn ask(
    server: &Server,
    authorization: &str,
    line: &str,
    body: &str,
) -> Result<(u16, String)> {
    let (method, path) = line.split_once(' ').context("a method")?;
    let mut request = http::Request::builder()
        .method(method)
        .uri(server.http_url() + path);
    if !authorization.is_empty() {
        request = request.header("authorization", authorization);
    }
    let request = request
        .header("content-type", "application/json")
        .body(body)?;
    let agent = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .timeout_global(Some(DEADLINE));
    let mut response = agent.build().new_agent().run(request)?;
    Ok((
        response.status().as_u16(),
        response.body_mut().read_to_string()?,
    ))
}
