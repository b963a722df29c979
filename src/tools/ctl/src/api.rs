//! `placement-ctl api`: calls any route of the HTTP API.

use clap::{Args, ValueEnum};
use serde_json::Value;
use ureq::http::Method;

use super::Error;
use super::http::Client;
use super::kv::put::read_input;
use super::output::Output;

pub const EXAMPLES: &str = "\
Examples:
  placement-ctl api get /v1/config
  placement-ctl api get /metrics
  placement-ctl api put /v1/log-level --data '{\"level\":\"debug\"}'";

/// `api`
#[derive(Debug, Args)]
pub struct Api {
    /// HTTP method
    #[arg(value_enum, ignore_case = true)]
    pub method: Verb,
    /// Path and query, such as /v1/status?all=true
    #[arg(value_parser = path)]
    pub path: String,
    /// JSON request body; - reads it from standard input
    #[arg(long, value_name = "JSON", value_parser = json)]
    pub data: Option<Data>,
}

/// An HTTP method.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Verb {
    /// Read
    Get,
    /// Create, or run an action
    Post,
    /// Set
    Put,
    /// Update the fields in the body
    Patch,
    /// Delete
    Delete,
}

/// The source of a request body.
#[derive(Clone, Debug)]
pub enum Data {
    /// On the command line.
    Given(Value),
    /// On the standard input.
    Input,
}

fn path(text: &str) -> Result<String, &'static str> {
    let is_plain = text.starts_with('/') && text.chars().all(|c| c.is_ascii_graphic());
    is_plain
        .then(|| text.to_owned())
        .ok_or("expected a path such as /v1/status, percent-encoded")
}

fn json(text: &str) -> Result<Data, String> {
    if text == "-" {
        return Ok(Data::Input);
    }
    let value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    Ok(Data::Given(value))
}

/// Sends the request and prints the response.
pub fn run(client: &Client, output: &Output, api: &Api) -> Result<(), Error> {
    let body = match &api.data {
        Some(Data::Given(value)) => Some(value.clone()),
        Some(Data::Input) => {
            let text = host::encoding::decode(&read_input()?);
            let value =
                serde_json::from_str(&text.map_err(|error| Error::NoJson(error.to_string()))?);
            Some(value.map_err(|error| Error::NoJson(error.to_string()))?)
        }
        None => None,
    };
    let method = match api.method {
        // Not every GET route returns JSON.
        Verb::Get if body.is_none() => {
            let (text, _) = client.text(&api.path)?;
            return Ok(output.body(text.trim_end())?);
        }
        Verb::Get => Method::GET,
        Verb::Post => Method::POST,
        Verb::Put => Method::PUT,
        Verb::Patch => Method::PATCH,
        Verb::Delete => Method::DELETE,
    };
    let response: Value = client.request(&method, &api.path, body.as_ref())?;
    Ok(output.body(&format!("{response:#}"))?)
}
