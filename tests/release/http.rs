//! Released HTTP routes, parameters and JSON fields still exist. The server's own tests hold its OpenAPI document to
//! its routes; this compares that document with the released one.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use harness::Server;
use serde_json::{Value, json};

use crate::pinned::{self, NEWEST, Release, agent};

/// An OpenAPI document as a set of statements on which a client may rely.
struct Facts<'a> {
    document: &'a Value,
    found: BTreeSet<String>,
    /// Each input that a client must send, with the fact that names what contains it.
    required: BTreeSet<(String, String)>,
    /// The references being expanded, which ends recursive schemas.
    expanding: Vec<&'a str>,
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// The items of an array, or a single value as a list of one.
fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        Value::Null => &[],
        single => std::slice::from_ref(single),
    }
}

impl<'a> Facts<'a> {
    fn of(document: &'a Value) -> Facts<'a> {
        let mut facts = Facts {
            document,
            found: BTreeSet::new(),
            required: BTreeSet::new(),
            expanding: Vec::new(),
        };
        for (path, methods) in entries(&document["paths"]) {
            for (method, operation) in entries(methods) {
                facts.operation(&format!("{method} {path}"), operation);
            }
        }
        facts
    }

    fn resolved(&self, value: &'a Value) -> &'a Value {
        match value["$ref"].as_str() {
            Some(name) => self
                .document
                .pointer(&name[1..])
                .expect("a valid reference"),
            None => value,
        }
    }

    fn operation(&mut self, route: &str, operation: &'a Value) {
        self.found.insert(route.to_owned());
        for parameter in items(&operation["parameters"]) {
            let parameter = self.resolved(parameter);
            let at = format!("{route} {} {}", parameter["in"], parameter["name"]);
            if parameter["required"] == true {
                self.required.insert((at.clone(), route.to_owned()));
            }
            self.schema(&at, &parameter["schema"], true);
        }
        for (media, content) in entries(&operation["requestBody"]["content"]) {
            let at = format!("{route} request {media} ");
            if operation["requestBody"]["required"] == true {
                self.required.insert((at.clone(), route.to_owned()));
            }
            self.schema(&at, &content["schema"], true);
        }
        for (status, response) in entries(&operation["responses"]) {
            self.found.insert(format!("{route} {status}"));
            let response = self.resolved(response);
            for (header, _) in entries(&response["headers"]) {
                self.found
                    .insert(format!("{route} {status} header {header}"));
            }
            for (media, content) in entries(&response["content"]) {
                let at = format!("{route} {status} {media} ");
                self.schema(&at, &content["schema"], false);
            }
        }
    }

    fn schema(&mut self, at: &str, schema: &'a Value, is_input: bool) {
        self.found.insert(at.to_owned());
        if let Some(name) = schema["$ref"].as_str() {
            if !self.expanding.contains(&name) {
                self.expanding.push(name);
                self.schema(at, self.resolved(schema), is_input);
                self.expanding.pop();
            }
            return;
        }
        for keyword in ["type", "enum"] {
            for value in items(&schema[keyword]) {
                self.found.insert(format!("{at} {keyword} {value}"));
            }
        }
        for name in items(&schema["required"]).iter().filter_map(Value::as_str) {
            if is_input {
                self.required
                    .insert((format!("{at}.{name}"), at.to_owned()))
            } else {
                self.found.insert(format!("{at}.{name} is always present"))
            };
        }
        for (name, field) in entries(&schema["properties"]) {
            self.schema(&format!("{at}.{name}"), field, is_input);
        }
        for (keyword, step) in [
            ("items", "[]"),
            ("additionalProperties", ".*"),
            ("allOf", ""),
            ("oneOf", ""),
        ] {
            for inner in items(&schema[keyword]).iter().filter(|it| it.is_object()) {
                self.schema(&format!("{at}{step}"), inner, is_input);
                // An alternative with a single field is a variant, which no client has to choose.
                if keyword == "oneOf"
                    && let [(name, _)] = Vec::from_iter(entries(&inner["properties"]))[..]
                {
                    self.required
                        .remove(&(format!("{at}.{name}"), at.to_owned()));
                }
            }
        }
    }
}

fn compatible(released: &Value, current: &Value) -> Result<()> {
    let (released, current) = (Facts::of(released), Facts::of(current));
    let added = current.required.difference(&released.required);
    let added: Vec<_> = added
        .filter(|(_, container)| released.found.contains(container))
        .collect();
    ensure!(added.is_empty(), "newly required: {added:#?}");
    pinned::all_kept(&released.found, &current.found)
}

fn released(release: Release) -> Result<Value> {
    Ok(serde_json::from_slice(
        &release.decompressed("openapi.json.gz")?,
    )?)
}

#[test]
fn released_routes_and_json_fields_still_exist() -> Result<()> {
    let server = Server::center()?;
    let url = server.http_url();
    let mut response = agent().get(format!("{url}/v1/openapi.json")).call()?;
    let current = response.body_mut().read_json()?;
    compatible(&released(NEWEST)?, &current)?;

    ensure!(agent().get(&url).call()?.status() == 200, "the console");
    let url = server.url();
    // A gateway route rejects the malformed body without running anything.
    let status = |path: &str| Ok::<_, ureq::Error>(agent().post(path).send("{")?.status());
    ensure!(status(&format!("{url}/v3/kv/unknown"))? == 404);
    for prefix in ["v3", "v3beta"] {
        for path in NEWEST.lines("gateway.txt")? {
            let status = status(&format!("{url}/{prefix}/{path}"))?;
            ensure!(status == 400, "/{prefix}/{path}: {status}");
        }
    }
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn breaking_changes_of_the_document_are_detected() -> Result<()> {
        let released = released(NEWEST)?;
        let schemas = "/components/schemas";
        for (object, field, value, is_compatible) in [
            ("/paths", "/v1/leader", Value::Null, false),
            ("/paths", "/v1/new", json!({"get": {}}), true),
            (
                &format!("{schemas}/NodeStatus/properties"),
                "term",
                Value::Null,
                false,
            ),
            (
                &format!("{schemas}/NodeStatus/properties"),
                "new",
                json!({}),
                true,
            ),
            (
                &format!("{schemas}/NodeStatus"),
                "required",
                json!([]),
                false,
            ),
            (
                &format!("{schemas}/LeaderTransfer"),
                "required",
                json!(["to"]),
                false,
            ),
        ] {
            let mut changed = released.clone();
            changed.pointer_mut(object).context("an object")?[field] = value;
            let verdict = compatible(&released, &changed);
            ensure!(verdict.is_ok() == is_compatible, "{object}/{field}");
        }
        Ok(())
    }
}
