//! Blocking requests to a running server, mostly through etcd's JSON gateway.

use std::io::{BufRead, BufReader};

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use harness::Server;
use serde_json::{Value, json};

use crate::pinned::agent;

/// The documented default of `--bump-revision`.
pub const DEFAULT_BUMP: i64 = 1_000_000_000_000;

/// Sends JSON and returns the JSON response. An error response becomes an error with the server's message.
pub fn http(server: &Server, method: &str, path: &str, body: Value) -> Result<Value> {
    // The gateway is on the gRPC port.
    let url = if path.starts_with("/v3/") {
        server.url()
    } else {
        server.http_url()
    };
    let request = http::Request::builder()
        .method(method)
        .uri(format!("{url}{path}"));
    let mut response = match body {
        Value::Null => agent().run(request.body(())?)?,
        body => {
            let request = request.header("content-type", "application/json");
            agent().run(request.body(body.to_string())?)?
        }
    };
    let body: Value = response.body_mut().read_json()?;
    let message = body["message"].as_str().unwrap_or(path);
    ensure!(response.status().is_success(), "{message}");
    Ok(body)
}

fn header_revision(response: &Value) -> Result<i64> {
    let revision = response["header"]["revision"].as_str();
    Ok(revision.context("a revision")?.parse()?)
}

/// Writes a key and returns the revision.
pub fn put(server: &Server, key: &str, value: &str) -> Result<i64> {
    let request = json!({"key": STANDARD.encode(key), "value": STANDARD.encode(value)});
    header_revision(&http(server, "POST", "/v3/kv/put", request)?)
}

/// The current revision.
pub fn revision(server: &Server) -> Result<i64> {
    header_revision(&http(
        server,
        "POST",
        "/v3/kv/range",
        json!({"key": "aw=="}),
    )?)
}

/// The value of the key `k` at a revision, or the error message.
pub fn read_at(server: &Server, revision: i64) -> Result<String> {
    let request = json!({"key": "aw==", "revision": revision.to_string()});
    match http(server, "POST", "/v3/kv/range", request) {
        Ok(response) => {
            let value = response["kvs"][0]["value"].as_str().unwrap_or_default();
            Ok(String::from_utf8(STANDARD.decode(value)?)?)
        }
        Err(error) => Ok(error.to_string()),
    }
}

/// What a watch of the key `k` from a revision receives first: `event at N` or `compacted at N`.
pub fn watch_from(server: &Server, start: i64) -> Result<String> {
    let request = json!({"create_request": {"key": "aw==", "start_revision": start.to_string()}});
    let url = format!("{}/v3/watch", server.url());
    let body = agent().post(url).send_json(request)?.into_body();
    for line in BufReader::new(body.into_reader()).lines() {
        let result = &serde_json::from_str::<Value>(&line?)?["result"];
        if let Some(revision) = result["compact_revision"].as_str() {
            return Ok(format!("compacted at {revision}"));
        }
        if let Some(revision) = result["events"][0]["kv"]["mod_revision"].as_str() {
            return Ok(format!("event at {revision}"));
        }
    }
    bail!("the watch ended without an event")
}
