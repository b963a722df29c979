//! `GET /v1/config`: this member's configuration. The response and its schema are derived from the key table.

use super::Shared;
use axum::Json;
use axum::extract::State;
use config::Config;
use config::settings::keys::Kind;
use config::settings::{KEYS, Key, Settings};
use frontend::server::http::reference::{Api, about};
use serde_json::{Map, Value, json};

/// The sections of the response, each with the name of its schema.
const SECTIONS: [(&str, &str); 6] = [
    ("raft", "RaftConfiguration"),
    ("storage", "StorageConfiguration"),
    ("limits", "LimitsConfiguration"),
    ("tls", "TlsConfiguration"),
    ("auth", "AuthConfiguration"),
    ("placement", "PlacementConfiguration"),
];

/// Top-level keys that, like `[log]`, configure the process; the node does not know their values.
const PROCESS_KEYS: [&str; 2] = ["cluster_token_file", "insecure_listen"];

pub fn routes() -> Api<Shared> {
    let text = "Shows this member's configuration, with the key names of the configuration file.";
    let mut about = about("get_config", text);
    let mut root = section_schema("");
    let mut required = root["required"].as_array().cloned().unwrap_or_default();
    for (section, name) in SECTIONS {
        root["properties"][section] = about.define(name, section_schema(section));
        required.push(json!(section));
    }
    root["required"] = json!(required);
    let root = about.define("Configuration", root);
    Api::section("node").get("/v1/config", config, about.returns_schema(200, root))
}

async fn config(State(shared): State<Shared>) -> Json<Map<String, Value>> {
    let mut settings = Settings {
        node: Config::clone(&shared.service.config),
        ..Settings::default()
    };
    let mut values = |section| -> Map<String, Value> {
        let fields = keys(section).map(|key| (field_name(&key), value(&key, &mut settings)));
        fields.collect()
    };
    let mut response = values("");
    response.extend(SECTIONS.map(|(section, _)| (section.to_owned(), values(section).into())));
    Json(response)
}

/// The keys of a section that the response shows; the top level is the section "".
fn keys(section: &'static str) -> impl Iterator<Item = Key> {
    let shown = KEYS.iter().filter(|key| !PROCESS_KEYS.contains(&key.name));
    shown
        .filter(move |key| key.section() == section)
        .flat_map(Key::spellings)
}

/// The name of a key's field in the response. The field of a secret shows only whether it is set.
fn field_name(key: &Key) -> String {
    match key.kind {
        Kind::Token { .. } => format!("{}_set", key.leaf()),
        _ => key.leaf().to_owned(),
    }
}

fn value(key: &Key, settings: &mut Settings) -> Value {
    match key.kind {
        Kind::Whole { get, .. } => json!(get(settings)),
        Kind::Text { field } => json!(field(settings)),
        Kind::Path { field } => json!(field(settings).to_string_lossy()),
        Kind::Address { field } => json!(field(settings).to_string()),
        Kind::Level { field } => json!(field(settings).as_str().to_lowercase()),
        Kind::Switch { field } => json!(field(settings)),
        Kind::Members { field } => json!(field(settings)),
        Kind::Addresses { field } | Kind::Origins { field } | Kind::Clusters { field } => {
            json!(field(settings))
        }
        Kind::Networks { field } => field(settings).iter().map(ToString::to_string).collect(),
        Kind::Target { field } => json!(field(settings)),
        Kind::File { field } => json!(field(settings).as_ref().map(|path| path.to_string_lossy())),
        Kind::Token { field } => json!(field(settings).is_set()),
    }
}

fn section_schema(section: &'static str) -> Value {
    let description = match section {
        "" => "The effective configuration, including defaults.".to_owned(),
        "tls" => "File paths only, never their contents.".to_owned(),
        _ => format!("See `[{section}]` of the configuration file."),
    };
    let properties = keys(section).map(|key| (field_name(&key), key_schema(&key)));
    let is_required = |key: &Key| !matches!(key.kind, Kind::Target { .. } | Kind::File { .. });
    json!({
        "type": "object",
        "description": description,
        "properties": properties.collect::<Map<_, _>>(),
        "required": keys(section).filter(is_required).map(|key| field_name(&key)).collect::<Vec<_>>(),
    })
}

fn key_schema(key: &Key) -> Value {
    let string = json!({ "type": "string" });
    match key.kind {
        Kind::Whole { type_name, .. } => {
            let mut schema = json!({ "type": "integer", "minimum": 0 });
            if type_name != "usize" {
                schema["format"] = json!(type_name.replace('u', "u-int"));
            }
            if key.name == "metrics_port" {
                schema["description"] = json!("0: there is no metrics listener.");
            }
            schema
        }
        Kind::Text { .. } | Kind::Path { .. } | Kind::Address { .. } | Kind::Level { .. } => string,
        Kind::Switch { .. } => json!({ "type": "boolean" }),
        Kind::Members { .. } => {
            json!({ "type": "object", "propertyNames": string, "additionalProperties": string })
        }
        Kind::Addresses { .. }
        | Kind::Origins { .. }
        | Kind::Clusters { .. }
        | Kind::Networks { .. } => {
            json!({ "type": "array", "items": string })
        }
        Kind::Target { .. } | Kind::File { .. } => json!({ "type": ["string", "null"] }),
        Kind::Token { .. } => json!({
            "type": "boolean",
            "description": "Whether a cluster token is set; the token itself is secret.",
        }),
    }
}
