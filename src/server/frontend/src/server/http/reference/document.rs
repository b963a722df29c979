//! Assembles the OpenAPI document from the route descriptions, paths and access rules.

use super::about::{RouteDoc, Schemas, refer, register};
use super::parameter::PATH_PARAMETERS;
use super::{Operation, Parameter, Values};
use crate::VERSION;
use http::Method;
use serde_json::{Map, Value, json};
use state_machine::auth::{Rule, access_name};
use std::collections::{BTreeMap, BTreeSet};

const ABOUT: &str = "The REST API of a placement center: keys and values, shard placement and administration. \
    Any member serves any request. All errors have the same format, with a machine-readable `code`. \
    docs/reference/api.md has the conventions.";

/// The tags of the document, in order.
const SECTIONS: [(&str, &str); 11] = [
    ("node", "This member: health, metrics and settings."),
    ("members", "The members of the center and its leader."),
    ("keys", "Keys and values."),
    ("leases", "Leases, which expire their keys after a TTL."),
    ("users", "Authentication, users, roles and key permissions."),
    (
        "clusters",
        "Clusters of brokers and their cluster-wide settings.",
    ),
    ("brokers", "The brokers of a cluster."),
    ("shards", "Groups, their shards and replica placement."),
    (
        "moves",
        "Replica moves: operators, which change single shards, and plans, which group many moves.",
    ),
    (
        "coordination",
        "Names, locks, elections, counters, broadcasts and rolling restarts.",
    ),
    ("services", "Services, their instances and health checks."),
];

/// The error responses: status, component name and description.
const FAILURES: [(u16, &str, &str); 15] = [
    (
        400,
        "BadRequest",
        "The request is invalid. Retrying will not help.",
    ),
    (
        401,
        "Unauthorized",
        "Authentication is enabled, and the credentials are missing or invalid.",
    ),
    (
        403,
        "Forbidden",
        "The user lacks permission, or the request's origin is not allowed.",
    ),
    (404, "NotFound", "The resource does not exist."),
    (
        408,
        "BodyTimeout",
        "The body of the request did not arrive in time.",
    ),
    (
        409,
        "Conflict",
        "The request conflicts with the current state. Nothing was changed.",
    ),
    (
        410,
        "Compacted",
        "The requested revision has been compacted.",
    ),
    (
        412,
        "PreconditionFailed",
        "The condition of the request does not hold. Nothing was changed.",
    ),
    (
        413,
        "TooLarge",
        "The request or its response exceeds this member's size limit.",
    ),
    (
        415,
        "UnsupportedMediaType",
        "The body is not declared as JSON.",
    ),
    (
        429,
        "TooManyRequests",
        "This member is overloaded. Nothing was changed; retry later.",
    ),
    (500, "Internal", "Internal error. See this member's log."),
    (
        503,
        "Unavailable",
        "There is no leader, or this member is stopping or starting. Retry, here or elsewhere.",
    ),
    (
        504,
        "Timeout",
        "The request timed out. The `placement-outcome` header gives the outcome of a change.",
    ),
    (507, "NoSpace", "The store is full. Nothing was changed."),
];

/// The whole document.
pub fn write(operations: &[Operation]) -> Value {
    let mut schemas = Schemas::new();
    let failure = refer::<rest_types::ErrorBody>(&mut schemas);
    let mut paths: BTreeMap<String, Map<String, Value>> = BTreeMap::new();
    for operation in operations {
        for refer in &operation.about.types {
            refer(&mut schemas);
        }
        for (name, schema) in &operation.about.schemas {
            register(&mut schemas, name.clone(), schema.clone());
        }
        let item = paths.entry(openapi_path(&operation.path)).or_default();
        let method = operation.method.as_str().to_lowercase();
        item.insert(method, describe(operation));
    }
    let failures = FAILURES.iter().map(|(_, name, text)| {
        let headers = json!({
            "placement-outcome": {
                "description": "The outcome of a change: `not-applied`, `applied` or `unknown`.",
                "schema": { "type": "string" },
            },
            "placement-leader": {
                "description": "The leader's member id, where relevant.",
                "schema": { "type": "string" },
            },
        });
        let content = json!({ "application/json": { "schema": failure } });
        let response = json!({ "description": text, "headers": headers, "content": content });
        ((*name).to_owned(), response)
    });
    let tags = SECTIONS.map(|(name, text)| json!({ "name": name, "description": text }));
    let mut document = json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Placement center",
            "version": VERSION,
            "description": ABOUT,
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "servers": [{ "url": "/", "description": "The member that served this document." }],
        "tags": tags,
        "paths": paths,
        "components": {
            "schemas": schemas,
            "responses": failures.collect::<Map<_, _>>(),
            "securitySchemes": {
                "password": { "type": "http", "scheme": "basic", "description": "Name and password of a user." },
                "token": {
                    "type": "http",
                    "scheme": "bearer",
                    "description": "A token from `POST /v1/login`, or a JWT that the center's public key verifies.",
                },
            },
        },
    });
    add_bounds(&mut document);
    document
}

/// Removes the wildcard marker: OpenAPI has no syntax for a parameter that spans slashes.
fn openapi_path(path: &str) -> String {
    path.replace("{*", "{")
}

fn describe(operation: &Operation) -> Value {
    let about = &operation.about;
    let rule = operation.rule();
    let requirement = match rule {
        Rule::Public => String::new(),
        Rule::User if operation.section == "keys" => {
            " Requires a role with permission on the keys.".to_owned()
        }
        Rule::User
            if matches!(
                about.id.as_str(),
                "get_lease" | "renew_lease" | "revoke_lease"
            ) =>
        {
            " Requires a role with permission on the lease's keys.".to_owned()
        }
        Rule::User => " Requires any user.".to_owned(),
        Rule::Cluster(access) => {
            format!(" Requires `{}` access to the cluster.", access_name(access))
        }
        Rule::CreateGroup => {
            " Requires `admin` access, or `broker` access and the role `create-groups`.".to_owned()
        }
        Rule::Root => " Requires `root`.".to_owned(),
    };
    let security = match rule {
        Rule::Public => json!([]),
        _ => json!([{ "password": [] }, { "token": [] }]),
    };
    let summary = about
        .text
        .split_once(". ")
        .map_or(about.text.as_str(), |(first, _)| first);
    let mut describe = json!({
        "tags": [operation.section],
        "operationId": about.id,
        "summary": summary.trim_end_matches('.'),
        "description": format!("{}{requirement}", about.text),
        "parameters": parameters(operation),
        "responses": responses(operation, rule),
        "security": security,
        "x-codeSamples": [{ "lang": "Shell", "source": sample(operation) }],
    });
    if let Some(body) = &about.body {
        let mut content = json!({ "schema": body.schema });
        if let Some(example) = &body.example {
            content["example"] = example.clone();
        }
        describe["requestBody"] = json!({
            "description": body.text,
            "required": body.required,
            "content": { body.media_type: content },
        });
    }
    describe
}

/// The parameters of a path, each with an example.
fn path_parameters(path: &str, about: &RouteDoc) -> Vec<(Parameter, &'static str)> {
    let parts = path
        .split('/')
        .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let found = parts.map(|name| {
        let name = name.trim_start_matches('*');
        let mut known = about.path.iter().chain(&PATH_PARAMETERS);
        *known
            .find(|(parameter, _)| parameter.name == name)
            .expect("parameters of paths are described")
    });
    found.collect()
}

fn parameters(operation: &Operation) -> Vec<Value> {
    let about = &operation.about;
    let shape = |parameter: &Parameter, location: &str, required: bool| {
        let mut shape = json!({
            "name": parameter.name,
            "in": location,
            "required": required,
            "description": parameter.text,
            "schema": parameter.values.schema(),
        });
        if location == "query"
            && operation.method.is_safe()
            && matches!(parameter.values, Values::Flag)
        {
            shape["allowEmptyValue"] = json!(true);
        }
        shape
    };
    let path = path_parameters(&operation.path, about)
        .into_iter()
        .map(|(parameter, example)| {
            let mut shape = shape(&parameter, "path", true);
            shape["example"] = match parameter.values {
                Values::Number(..) => {
                    json!(example.parse::<u64>().expect("an example of a number"))
                }
                _ => json!(example),
            };
            shape
        });
    let needed = about
        .needed
        .iter()
        .map(|parameter| shape(parameter, "query", true));
    let query = about
        .one_of
        .iter()
        .chain(&about.query)
        .map(|parameter| shape(parameter, "query", false));
    let headers = about
        .headers
        .iter()
        .map(|parameter| shape(parameter, "header", false));
    path.chain(needed).chain(query).chain(headers).collect()
}

fn responses(operation: &Operation, rule: Rule) -> Map<String, Value> {
    let about = &operation.about;
    let mut statuses = BTreeSet::from([400, 413, 429, 500, 503, 504]);
    statuses.extend(&about.failures);
    if rule != Rule::Public {
        statuses.extend([401, 403]);
    }
    if operation.method != Method::GET {
        statuses.extend([403, 409]);
    }
    if about.takes_condition() {
        statuses.insert(412);
    }
    if operation.path.contains('{') {
        statuses.insert(404);
    }
    if let Some(body) = &about.body {
        statuses.insert(408);
        statuses.extend((body.media_type == "application/json").then_some(415));
    }
    let failures = FAILURES
        .iter()
        .filter(|(status, ..)| statuses.contains(status));
    let failures = failures.map(|(status, name, _)| {
        let reference = format!("#/components/responses/{name}");
        (status.to_string(), json!({ "$ref": reference }))
    });
    let mut responses: Map<String, Value> = failures.collect();
    for (status, media_type, schema) in &about.responses {
        let text = match status {
            200 => "Success.",
            201 => "Created.",
            _ => "The check failed.",
        };
        let response = responses.entry(status.to_string());
        let response = response.or_insert_with(|| json!({ "description": text, "content": {} }));
        response["content"][media_type] = json!({ "schema": schema });
    }
    responses
}

/// A curl command with example values for all required parameters.
fn sample(operation: &Operation) -> String {
    let about = &operation.about;
    let mut path = openapi_path(&operation.path);
    for (parameter, example) in path_parameters(&operation.path, about) {
        path = path.replace(&format!("{{{}}}", parameter.name), example);
    }
    let needed = about.needed.iter().chain(about.one_of.first());
    let needed = needed.map(|parameter| match parameter.values {
        Values::Word([first, ..]) => format!("{}={first}", parameter.name),
        Values::Flag => format!("{}=true", parameter.name),
        _ => format!("{}=a", parameter.name),
    });
    let query: Vec<String> = needed.collect();
    let query = if query.is_empty() {
        String::new()
    } else {
        format!("?{}", query.join("&"))
    };
    let method = match operation.method {
        Method::GET => String::new(),
        _ => format!("-X {} ", operation.method),
    };
    let body = match about
        .body
        .as_ref()
        .map(|body| (body.media_type, &body.example))
    {
        Some((_, Some(example))) => format!(" -H 'content-type: application/json' -d '{example}'"),
        Some(("application/octet-stream", _)) => " --data-binary 'hello'".to_owned(),
        _ => String::new(),
    };
    format!("curl {method}'http://127.0.0.1:8971{path}{query}'{body}")
}

/// Adds the bounds of their Rust types to integer schemas.
fn add_bounds(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(add_bounds),
        Value::Object(fields) => {
            let bounds = match fields.get("format").and_then(Value::as_str) {
                Some("uint8") => Some((0.into(), u8::MAX.into())),
                Some("uint16") => Some((0.into(), u16::MAX.into())),
                Some("uint32") => Some((0.into(), u32::MAX.into())),
                Some("uint64") => Some((0.into(), u64::MAX.into())),
                Some("int64") => Some((i64::MIN.into(), i64::MAX.into())),
                _ => None,
            };
            if let Some((min, max)) = bounds {
                let min: Value = min;
                fields.entry("minimum").or_insert(min);
                fields.entry("maximum").or_insert(max);
            }
            fields.values_mut().for_each(add_bounds);
        }
        _ => {}
    }
}
