//! Checks the OpenAPI document against the router and against a running server.

use crate::console;
use crate::testing::Fixture;
use crate::testing::http_client::send;
use crate::testing::node::TestMember;
use admin_service::monitoring;
use axum::Router;
use frontend::server::http::Limits;
use frontend::server::http::reference::Api;
use frontend::server::http::reference::document::write;
use serde_json::Value;
use std::collections::BTreeSet;

/// The paths of a router, which only its `Debug` output exposes.
fn paths<S>(router: &Router<S>) -> BTreeSet<String> {
    let text = format!("{router:?}");
    let (_, text) = text.split_once("paths: {").expect("the paths of a router");
    let (text, _) = text.split_once("\"}").expect("the last path");
    let paths = text.split('"').skip(1).step_by(2);
    paths.map(str::to_owned).collect()
}

fn described<S>(api: &Api<S>) -> BTreeSet<String> {
    let paths = api.operations.iter().map(|operation| &operation.path);
    paths.cloned().collect()
}

/// The routes of all features but monitoring.
async fn features() -> Api {
    let node = Fixture::start().await;
    node.services.http(&Limits::of(&node.raft))
}

#[tokio::test(flavor = "multi_thread")]
async fn document_and_router_have_the_same_routes() {
    let (features, monitoring) = (features().await, monitoring::routes());
    assert_eq!(paths(&features.router), described(&features));
    assert_eq!(paths(&monitoring.router), described(&monitoring));
    let others = ["/", "/console/{*file}"].map(str::to_owned);
    assert_eq!(paths(&console::routes()), BTreeSet::from(others));
}

/// Every operation of the document with its path and its method.
fn operations(document: &Value) -> Vec<(&str, &str, &Value)> {
    let paths = document["paths"].as_object().expect("paths");
    let operations = paths.iter().flat_map(|(path, item)| {
        let methods = item.as_object().expect("methods").iter();
        methods.map(move |(method, operation)| (path.as_str(), method.as_str(), operation))
    });
    operations.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_is_fully_described() {
    let mut operations = features().await.operations;
    operations.extend(monitoring::routes().operations);
    let document = write(&operations);
    let sections = document["tags"].as_array().expect("sections");
    let sections: BTreeSet<_> = sections
        .iter()
        .map(|section| section["name"].as_str())
        .collect();
    let mut ids = BTreeSet::new();
    let (mut used, mut count) = (BTreeSet::new(), 0);
    for (path, method, operation) in self::operations(&document) {
        let id = operation["operationId"].as_str().expect("an id");
        assert!(ids.insert(id), "{id} twice");
        used.insert(operation["tags"][0].as_str());
        let text = operation["description"].as_str().expect("a text");
        assert!(text.ends_with('.'), "{method} {path}: {text}");
        if ["get_key", "put_key", "run_txn", "watch_keys"].contains(&id) {
            assert!(text.ends_with("permission on the keys."), "{id}: {text}");
        }
        let responses = operation["responses"].as_object().expect("answers");
        assert!(
            responses.keys().any(|status| status.starts_with('2')),
            "{id}"
        );
        if let Some(json) = operation["requestBody"]["content"].get("application/json") {
            assert!(json["example"].is_object(), "{id}: its hint shows no body");
        }
        count += 1;
    }
    assert_eq!(
        count,
        operations.len(),
        "two operations share a path and method"
    );
    assert_eq!(used, sections);
    let text = document.to_string();
    for reference in text.split("\"$ref\":\"#").skip(1) {
        let (place, _) = reference.split_once('"').expect("a reference");
        assert!(document.pointer(place).is_some(), "{place} is not there");
    }
}

/// The methods that the server allows on a path, except HEAD.
async fn allowed(node: &TestMember, path: &str) -> BTreeSet<String> {
    let answer = send(node.http, "TRACE", path, &[], b"").await;
    assert_eq!(answer.status, 405, "{path}");
    let allow = answer.header("allow").expect("the methods");
    let methods = allow.split(',').map(|method| method.trim().to_lowercase());
    methods.filter(|method| method != "head").collect()
}

#[tokio::test]
async fn server_allows_the_documented_methods() {
    let node = TestMember::start().await;
    let document = node.get("/v1/openapi.json").await.json();
    assert_eq!(document["openapi"], "3.1.0");
    for (path, item) in document["paths"].as_object().expect("paths") {
        let example = path.replace("{node}", "1").replace(['{', '}'], "");
        let methods = item.as_object().expect("methods").keys().cloned();
        assert_eq!(allowed(&node, &example).await, methods.collect(), "{path}");
    }
    node.stop().await;
}

/// Runs each operation's example. It may fail, but not as malformed.
#[tokio::test]
async fn examples_are_valid_requests() {
    let node = TestMember::start().await;
    let document = node.get("/v1/openapi.json").await.json();
    for (path, method, operation) in operations(&document) {
        if operation["responses"]["200"]["content"]["text/event-stream"].is_object() {
            continue;
        }
        let mut target = path.to_owned();
        for parameter in operation["parameters"].as_array().into_iter().flatten() {
            let example = match &parameter["example"] {
                Value::String(text) => text.clone(),
                other => other.to_string(),
            };
            let name = parameter["name"].as_str().expect("a name");
            target = target.replace(&format!("{{{name}}}"), &example);
        }
        let sample = operation["x-codeSamples"][0]["source"]
            .as_str()
            .expect("a sample");
        let (_, url) = sample.split_once("127.0.0.1:8971").expect("where to");
        let (url, _) = url.split_once('\'').expect("the end of the URL");
        assert_eq!(url.split('?').next(), Some(target.as_str()));
        let body = &operation["requestBody"]["content"]["application/json"]["example"];
        let (headers, body) = match body {
            Value::Null => (vec![], String::new()),
            body => (vec!["content-type: application/json"], body.to_string()),
        };
        let answer = send(
            node.http,
            &method.to_uppercase(),
            url,
            &headers,
            body.as_bytes(),
        )
        .await;
        let is_documented = operation["responses"]
            .get(answer.status.to_string())
            .is_some();
        assert!(is_documented, "{sample}: {answer:?}");
        assert!(
            ![400, 415, 500].contains(&answer.status),
            "{sample}: {answer:?}"
        );
    }
    node.stop().await;
}
