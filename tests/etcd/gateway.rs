//! Compares the JSON gateway with etcd's. Responses must match apart from IDs and terms. For malformed bodies only the
//! status and code must match.

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use harness::random::{Random, count_from, seed_from};
use harness::usage::{self, Usage};
use harness::{Kind, Options, Server};
use serde_json::{Value, json};
use std::time::Duration;

/// Default number of random requests.
const REQUESTS_DEFAULT: u64 = 1500;
/// Request timeout.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Size of a large body, below the limit.
const JSON_BYTES: usize = 4_000_000;
/// Keys in a large response, and puts per transaction.
const KEYS: usize = 64_000;
const PUTS: usize = 128;

/// Nesting depth of random transactions.
const TXN_DEPTH: u64 = 2;

/// One server's gateway.
struct Gateway {
    agent: ureq::Agent,
    url: String,
    kind: Kind,
}

impl Gateway {
    fn of(server: &Server) -> Gateway {
        let config = ureq::Agent::config_builder()
            .http_status_as_error(false)
            .timeout_global(Some(TIMEOUT));
        Gateway {
            agent: config.build().into(),
            url: server.url(),
            kind: server.kind(),
        }
    }

    fn post(&self, path: &str, body: &str) -> Result<(u16, String)> {
        let response = self.agent.post(format!("{}{path}", self.url)).send(body);
        let mut response = response.with_context(|| format!("POST {path}"))?;
        Ok((
            response.status().as_u16(),
            response.body_mut().read_to_string()?,
        ))
    }

    fn get(&self, path: &str) -> Result<(u16, String)> {
        let mut response = self.agent.get(format!("{}{path}", self.url)).call()?;
        Ok((
            response.status().as_u16(),
            response.body_mut().read_to_string()?,
        ))
    }

    /// Posts `body` and returns the status and the JSON without server-specific fields.
    fn post_normalized(&self, path: &str, body: &str) -> Result<(u16, Value)> {
        let (status, text) = self.post(path, body)?;
        let mut json: Value = serde_json::from_str(&text)
            .with_context(|| format!("POST {path} {body:?} gave {text:?}"))?;
        strip(&mut json);
        // Debian's build of etcd 3.5 omits this copy of the message.
        if self.kind == Kind::Etcd && status != 200 && json["error"].is_null() {
            json["error"] = json["message"].clone();
        }
        Ok((status, json))
    }
}

/// Removes IDs and terms recursively.
fn strip(json: &mut Value) {
    match json {
        Value::Object(fields) => {
            for name in ["cluster_id", "member_id", "raft_term"] {
                fields.remove(name);
            }
            fields.values_mut().for_each(strip);
        }
        Value::Array(items) => items.iter_mut().for_each(strip),
        _ => {}
    }
}

fn pair() -> Result<(Server, Server)> {
    let etcd = Server::etcd()?;
    let center = Server::start(Kind::Center, Options::default())?;
    Ok((etcd, center))
}

/// Request bodies in many forms. The order gives both servers the same history.
const BODIES: [(&str, &str); 41] = [
    ("/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#),
    (
        "/v3/kv/put",
        r#"{"key":"Zm9v","value":"YmF6","prev_kv":true}"#,
    ),
    ("/v3/kv/put", r#"{"key":"Zm9v","value":"","prevKv":true}"#),
    (
        "/v3beta/kv/put",
        r#"{"key":"YQ==","value":"MQ==","lease":0}"#,
    ),
    (
        "/v3/kv/put",
        r#"{"key":"Yg==","value":"MQ==","lease":"0","unknown":{"x":[1]}}"#,
    ),
    ("/v3/kv/put", r#"{"key":"Yw==","lease":"77"}"#),
    ("/v3/kv/put", r#"{"key":"bm9uZQ==","ignore_value":true}"#),
    (
        "/v3/kv/put",
        r#"{"key":"Zm9v","value":"YQ==","ignoreValue":true}"#,
    ),
    ("/v3/kv/put", r#"{"value":"YQ=="}"#),
    ("/v3/kv/put", ""),
    ("/v3/kv/put", "null"),
    ("/v3/kv/range", r#"{"key":"Zm9v"}"#),
    (
        "/v3/kv/range",
        r#"{"key":"Zm9v","serializable":true,"keys_only":true}"#,
    ),
    (
        "/v3/kv/range",
        r#"{"key":"AA==","range_end":"AA==","sort_order":"DESCEND","sort_target":"MOD"}"#,
    ),
    (
        "/v3/kv/range",
        r#"{"key":"AA==","rangeEnd":"AA==","sortOrder":2,"sortTarget":3,"limit":"2"}"#,
    ),
    (
        "/v3/kv/range",
        r#"{"key":"AA==","range_end":"AA==","limit":1,"count_only":true}"#,
    ),
    ("/v3/kv/range", r#"{"key":"Zm9v","revision":"2"}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v","revision":99}"#),
    (
        "/v3/kv/range",
        r#"{"key":"Zm9v","min_mod_revision":"3","max_mod_revision":"4"}"#,
    ),
    ("/v3/kv/range", r#"{"key":null}"#),
    (
        "/v3/kv/txn",
        r#"{"compare":[{"key":"Zm9v","target":"VERSION","result":"GREATER","version":"1"}],"success":[{"request_put":{"key":"dHhu","value":"eWVz"}},{"request_range":{"key":"Zm9v"}}],"failure":[{"request_range":{"key":"YQ=="}}]}"#,
    ),
    (
        "/v3/kv/txn",
        r#"{"compare":[{"key":"Zm9v","target":"CREATE","create_revision":"0"}],"success":[{"requestPut":{"key":"dHhu","value":"bm8="}}],"failure":[{"requestTxn":{"compare":[{"key":"YQ==","target":"VALUE","value":"MQ=="}],"success":[{"requestDeleteRange":{"key":"Yg==","prevKv":true}}]}}]}"#,
    ),
    (
        "/v3/kv/txn",
        r#"{"compare":[{"key":"Zm9v","target":"MOD","result":"LESS","modRevision":1}]}"#,
    ),
    (
        "/v3/kv/txn",
        r#"{"compare":[{"key":"Zm9v","target":4,"lease":"0"}],"success":[{"request_range":{"key":"Zm9v"}}]}"#,
    ),
    (
        "/v3/kv/txn",
        r#"{"success":[{"request_put":{"key":"eA=="}},{"request_put":{"key":"eA=="}}]}"#,
    ),
    ("/v3/kv/txn", r#"{"success":[{}]}"#),
    ("/v3/kv/txn", "{}"),
    ("/v3/kv/deleterange", r#"{"key":"bm9uZQ=="}"#),
    (
        "/v3/kv/deleterange",
        r#"{"key":"YQ==","range_end":"Yw==","prev_kv":true}"#,
    ),
    ("/v3/kv/deleterange", "{}"),
    ("/v3/kv/compaction", r#"{"revision":"99"}"#),
    ("/v3/kv/compaction", r#"{"revision":"3"}"#),
    ("/v3/kv/compaction", r#"{"revision":"3","physical":true}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v","revision":"2"}"#),
    (
        "/v3/kv/range",
        r#"{"key":"Zm9v","count_only":true,"count_only":false}"#,
    ),
    ("/v3/kv/range", r#"{"KEY":"Zm9v"}"#),
    ("/v3/kv/put", r#"{"key":"w7zDvA==","value":"PD4m"}"#),
    ("/v3/kv/range", r#"{"key":"w7zDvA=="}"#),
    ("/v3/kv/range", r#"{"key":"\u0059Q=="}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v","revision":"-5"}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v","limit":"-1"}"#),
];

/// Bodies that the parser in Debian's build of etcd 3.5 refuses, each with the body that means the same to it.
const STRICT_FORMS: [(&str, &str); 2] = [
    ("null", "{}"),
    (
        r#"{"key":"Zm9v","count_only":true,"count_only":false}"#,
        r#"{"key":"Zm9v"}"#,
    ),
];

#[test]
fn invalid_bodies_and_paths_get_same_status_as_etcd() -> Result<()> {
    let (etcd, center) = pair()?;
    let (etcd, center) = (Gateway::of(&etcd), Gateway::of(&center));
    let bodies = [
        "{",
        "garbage",
        "[]",
        "7",
        "\"a\"",
        "{\"key\":5}",
        "{\"key\":\"###\"}",
        "{\"key\":{}}",
        "{\"limit\":\"x\"}",
        "{\"limit\":1.5}",
        "{\"limit\":[]}",
        "{\"sort_order\":\"WRONG\"}",
        "{\"serializable\":\"yes\"}",
        "{\"limit\":\"9223372036854775808\"}",
        "{\"key\":\"YQ==\",}",
    ];
    for body in bodies {
        let status = |gateway: &Gateway| -> Result<(u16, Value)> {
            let (status, json) = gateway.post_normalized("/v3/kv/range", body)?;
            ensure!(
                json["error"].is_string() && json["error"] == json["message"],
                "{json}"
            );
            Ok((status, json["code"].clone()))
        };
        let (expected, found) = (status(&etcd)?, status(&center)?);
        ensure!(expected == found, "{body}: etcd {expected:?}, we {found:?}");
    }
    for path in [
        "/v3/nothing",
        "/nothing",
        "/v3alpha/kv/range",
        "/v3/kv/put/",
        "/v3",
    ] {
        let (expected, found) = (etcd.post(path, "{}")?.0, center.post(path, "{}")?.0);
        ensure!(
            expected == found,
            "POST {path}: etcd {expected}, we {found}"
        );
    }
    for path in [
        "/v3/kv/range",
        "/v3/kv/put",
        "/version",
        "/health",
        "/metrics",
        "/nothing",
    ] {
        let (expected, found) = (etcd.get(path)?.0, center.get(path)?.0);
        // Debian's build of etcd 3.5 calls a wrong method "not implemented".
        let expected = if expected == 501 { 405 } else { expected };
        ensure!(expected == found, "GET {path}: etcd {expected}, we {found}");
    }
    let health: Value = serde_json::from_str(&center.get("/health")?.1)?;
    ensure!(health["health"] == "true", "{health}");
    let version: Value = serde_json::from_str(&center.get("/version")?.1)?;
    ensure!(
        version["etcdserver"].is_string() && version["etcdcluster"].is_string(),
        "{version}"
    );
    Ok(())
}

/// Peak additional server memory while `send` runs.
fn memory_for(server: &Server, send: impl FnOnce() -> Result<()>) -> Result<u64> {
    usage::reset_peak(server.pid())?;
    let before = Usage::of(server.pid())?.resident_bytes;
    send()?;
    Ok(Usage::of(server.pid())?.peak_bytes.saturating_sub(before))
}

/// A random number, as a JSON string or number; both are accepted.
fn number(random: &mut Random, below: u64) -> Value {
    let number = random.below(below);
    if random.one_in(2) {
        json!(number.to_string())
    } else {
        json!(number)
    }
}

fn key(random: &mut Random) -> Value {
    json!(*random.pick(&["", "YQ==", "YWI=", "Yg==", "/w==", "AA==", "Y2Nj"]))
}

fn request(random: &mut Random) -> (&'static str, Value) {
    match random.below(10) {
        0..=3 => ("/v3/kv/put", put(random)),
        4 | 5 => ("/v3/kv/range", range(random)),
        6 => ("/v3/kv/deleterange", delete(random)),
        7 | 8 => ("/v3/kv/txn", txn(random, TXN_DEPTH)),
        _ => {
            // Mostly future or already compacted revisions: errors must match too.
            let revision = number(random, 400);
            ("/v3/kv/compaction", json!({ "revision": revision }))
        }
    }
}

fn put(random: &mut Random) -> Value {
    json!({"key": key(random), "value": key(random), "prev_kv": random.one_in(2), "ignore_value": random.one_in(9)})
}

/// Avoids a sort target without an order: etcd then sorts after applying the limit, this server before.
fn range(random: &mut Random) -> Value {
    let order = *random.pick(&["NONE", "ASCEND", "DESCEND"]);
    let target = match order {
        "NONE" => "KEY",
        _ => *random.pick(&["KEY", "MOD", "CREATE"]),
    };
    let revision = if random.one_in(4) {
        number(random, 300)
    } else {
        json!(0)
    };
    json!({
        "key": key(random), "rangeEnd": key(random), "limit": number(random, 4), "revision": revision,
        "sort_order": order, "sortTarget": target, "count_only": random.one_in(5),
    })
}

/// Avoids open-ended deletes. etcd does not check them for overlap with a put in the same transaction and changes a key
/// twice in one revision; this server rejects that.
fn delete(random: &mut Random) -> Value {
    let end = match key(random) {
        end if random.one_in(2) && end != "AA==" => end,
        _ => json!(""),
    };
    json!({"key": key(random), "range_end": end, "prevKv": random.one_in(2)})
}

/// Deletes appear only in the outermost branches, because etcd misses some overlaps with puts in nested ones.
fn txn(random: &mut Random, depth: u64) -> Value {
    let compare = match random.below(3) {
        0 => {
            json!({"key": key(random), "target": "CREATE", "result": "GREATER", "createRevision": number(random, 3)})
        }
        1 => json!({"key": key(random), "target": "VALUE", "value": key(random)}),
        _ => json!({"key": key(random), "result": 3, "version": number(random, 4)}),
    };
    let branch = |random: &mut Random| {
        let count = random.below(3);
        let operations = (0..count).map(|_| match random.below(4) {
            0 => json!({"request_put": put(random)}),
            1 if depth == TXN_DEPTH => json!({"request_delete_range": delete(random)}),
            2 if depth > 0 => json!({"requestTxn": txn(random, depth - 1)}),
            _ => json!({"requestRange": range(random)}),
        });
        Value::from(operations.collect::<Vec<_>>())
    };
    json!({"compare": [compare], "success": branch(random), "failure": branch(random)})
}

mod slow {
    use super::*;

    #[test]
    fn responses_match_etcd() -> Result<()> {
        let (etcd, center) = pair()?;
        let (etcd, center) = (Gateway::of(&etcd), Gateway::of(&center));
        for (path, body) in BODIES {
            let mut expected = etcd.post_normalized(path, body)?;
            let message = expected.1["message"].as_str().unwrap_or_default();
            if message.starts_with("proto:")
                && let Some((_, strict)) = STRICT_FORMS.iter().find(|(lenient, _)| *lenient == body)
            {
                expected = etcd.post_normalized(path, strict)?;
            }
            let found = center.post_normalized(path, body)?;
            ensure!(
                expected == found,
                "POST {path} {body}\netcd returned {expected:#?}\nwe returned {found:#?}"
            );
        }
        Ok(())
    }

    #[test]
    fn large_json_uses_bounded_memory() -> Result<()> {
        let server = Server::center()?;
        let gateway = Gateway::of(&server);
        let item = r#"{"a":0},"#;
        let body = format!(
            r#"{{"unknown":[{}0]}}"#,
            item.repeat(JSON_BYTES / item.len())
        );
        let taken = memory_for(&server, || gateway.post("/v3/kv/range", &body).map(drop))?;
        ensure!(
            taken < 16 * JSON_BYTES as u64,
            "a long body took {taken} bytes"
        );
        for first in (0..KEYS).step_by(PUTS) {
            let put = |key| json!({ "requestPut": { "key": BASE64.encode(format!("{key:05}")) } });
            let puts: Vec<Value> = (first..first + PUTS).map(put).collect();
            let (status, _) =
                gateway.post("/v3/kv/txn", &json!({ "success": puts }).to_string())?;
            ensure!(status == 200, "puts: {status}");
        }
        let all = format!(r#"{{"key":"{0}","range_end":"{0}"}}"#, BASE64.encode([0]));
        let taken = memory_for(&server, || {
            let (status, response) = gateway.post("/v3/kv/range", &all)?;
            ensure!(status == 200 && response.ends_with(&format!(r#""count":"{KEYS}"}}"#)));
            Ok(())
        })?;
        ensure!(taken < 48 << 20, "a large response took {taken} bytes");
        Ok(())
    }
}

mod stress {
    use super::*;

    #[test]
    fn random_requests_match_etcd() -> Result<()> {
        let (etcd, center) = pair()?;
        let (etcd, center) = (Gateway::of(&etcd), Gateway::of(&center));
        let mut random = Random::new(seed_from("GATEWAY_SEED"));
        let count = count_from("GATEWAY_REQUESTS", REQUESTS_DEFAULT);
        let mut refused = 0;
        for number in 0..count {
            let (path, body) = request(&mut random);
            let body = body.to_string();
            let expected = etcd.post_normalized(path, &body)?;
            let found = center.post_normalized(path, &body)?;
            ensure!(
                expected == found,
                "request {number}: POST {path} {body}\netcd returned {expected:#?}\nwe returned {found:#?}"
            );
            refused += u64::from(expected.0 != 200);
        }
        println!("{count} requests compared, {refused} of them refused");
        ensure!(refused > count / 50 && refused < count / 2);
        Ok(())
    }
}
