//! Server behavior that the console needs behind nginx. tests/console covers the same in a browser.

use std::io::{BufRead, BufReader};

use anyhow::{Context, Result, ensure};
use harness::Server;
use harness::nginx::Nginx;
use ureq::ResponseExt;

use super::agent;

fn proxied() -> Result<(Server, Nginx, String)> {
    let server = Server::center()?;
    let nginx = Nginx::start(&server.http_url())?;
    let base = format!("http://127.0.0.1:{}/pc", nginx.port);
    Ok((server, nginx, base))
}

#[test]
fn console_assets_resolve_under_proxy_path() -> Result<()> {
    let (_server, _nginx, base) = proxied()?;
    for entry in ["", "/", "/console/index.html"] {
        let mut page = agent().get(format!("{base}{entry}")).call()?;
        ensure!(
            page.get_uri().path() == "/pc/",
            "{entry}: {}",
            page.get_uri()
        );
        let page = page.body_mut().read_to_string()?;
        let values = ["href=\"", "src=\""]
            .into_iter()
            .flat_map(|name| page.split(name).skip(1));
        let files: Vec<&str> = values.filter_map(|rest| rest.split('"').next()).collect();
        ensure!(files.contains(&"console/main.js"), "{files:?}");
        for file in files {
            let status = agent().get(format!("{base}/{file}")).call()?.status();
            ensure!(!file.starts_with('/') && status == 200, "{file}: {status}");
        }
    }
    Ok(())
}

#[test]
fn console_may_write_but_other_origins_may_not() -> Result<()> {
    let (_server, _nginx, base) = proxied()?;
    // nginx replaces Host, and over plain HTTP a browser sends no Sec-Fetch-Site.
    let put = || {
        agent()
            .put(format!("{base}/v1/kv/a"))
            .header("origin", "http://admin.example")
    };
    let console = || put().header("x-requested-with", "XMLHttpRequest");
    ensure!(console().send("1")?.status() == 200);
    ensure!(put().send("2")?.status() == 403);
    ensure!(
        console()
            .header("sec-fetch-site", "cross-site")
            .send("3")?
            .status()
            == 403
    );
    let preflight = agent()
        .options(format!("{base}/v1/kv/a"))
        .header("origin", "http://other.example")
        .header("access-control-request-method", "PUT")
        .header("access-control-request-headers", "x-requested-with");
    let preflight = preflight.call()?;
    ensure!(
        !preflight
            .headers()
            .contains_key("access-control-allow-origin")
    );
    Ok(())
}

#[test]
fn key_with_slashes_survives_path_normalization() -> Result<()> {
    let (server, _nginx, base) = proxied()?;
    let key = "%2Fa%2F%2Fb%2F..%2F%25";
    let put = agent().put(format!("{base}/v1/kv/{}", key.replace('%', "%25")));
    put.header("placement-path-encoding", "double").send("1")?;
    let mut stored = agent()
        .get(format!("{}/v1/kv/{key}?raw", server.http_url()))
        .call()?;
    ensure!(stored.body_mut().read_to_string()? == "1");
    Ok(())
}

#[test]
fn streams_are_not_buffered() -> Result<()> {
    let (server, _nginx, base) = proxied()?;
    let gateway = Nginx::start(&server.url())?;
    let watch = agent().post(format!("http://127.0.0.1:{}/pc/v3/watch", gateway.port));
    let streams = [
        (agent().get(format!("{base}/v1/events")).call()?, "leader"),
        (
            watch.send(r#"{"create_request":{"key":"YQ=="}}"#)?,
            "created",
        ),
    ];
    for (response, expected) in streams {
        let mut lines = BufReader::new(response.into_body().into_reader()).lines();
        let line = lines.next().context("a first message")??;
        ensure!(line.contains(expected), "{line}");
    }
    Ok(())
}
