//! Released data directories and backups give the released responses, and the server exports the released metrics.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use harness::etcdctl::Etcdctl;
use harness::wait;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::fixture::{Fixture, GRPC, HTTP};
use crate::format::reaches_base_format;
use crate::pinned::{self, DEADLINE, NEWEST, Release, V0_2, V0_8, agent};

/// Sends the requests of a pinned file in order and compares the responses.
pub fn replay(release: Release, answers: &str) -> Result<()> {
    for line in release.lines(answers)? {
        let (request, expected) = line
            .split_once(" => ")
            .context("a request and a response")?;
        let mut expected: Value = serde_json::from_str(expected)?;
        // This list is not stored. It is empty only until the leader's first sample.
        if request.ends_with("/load")
            && let Some(body) = expected["body"].as_object_mut()
        {
            body.remove("nodes");
        }
        let actual = send(request).with_context(|| request.to_owned())?;
        ensure!(
            contains(&actual, &expected),
            "{request}\nreleased: {expected}\nnow:      {actual}"
        );
    }
    Ok(())
}

/// The SHA-256 of all values in a response of etcdctl, joined in their order.
fn hash_values(response: &Value) -> Result<String> {
    let lists = ["kvs", "prev_kvs"].map(|name| response[name].as_array());
    let pairs = lists
        .into_iter()
        .flatten()
        .flatten()
        .chain(response.get("prev_kv"));
    let mut hash = Sha256::new();
    for value in pairs.filter_map(|pair| pair["value"].as_str()) {
        hash.update(STANDARD.decode(value)?);
    }
    Ok(hash
        .finalize()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect())
}

pub fn send(request: &str) -> Result<Value> {
    if let Some(arguments) = request.strip_prefix("sha256 ") {
        let mut response = send(&format!("etcdctl {arguments}"))?;
        response["body"] = json!([hash_values(&response["body"])?]);
        return Ok(response);
    }
    let words: Vec<&str> = request.split(' ').collect();
    let (status, body) = if words[0] == "etcdctl" {
        let etcdctl = Etcdctl::new(GRPC)?;
        let output = etcdctl.run(&[&["--write-out=json"], &words[1..]].concat(), "")?;
        (output.status.code(), output.stdout)
    } else {
        let request = http::Request::builder()
            .method(words[0])
            .uri(format!("{HTTP}{}", words[1]));
        let mut response = match words.get(2) {
            Some(body) if body.starts_with('{') => {
                let request = request.header("content-type", "application/json");
                agent().run(request.body(*body)?)?
            }
            Some(body) => agent().run(request.body(*body)?)?,
            None => agent().run(request.body(())?)?,
        };
        let status = i32::from(response.status().as_u16());
        (Some(status), response.body_mut().read_to_vec()?)
    };
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    Ok(json!({"status": status, "body": body}))
}

/// Equality, except that objects may have more fields than expected.
pub fn contains(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => expected
            .iter()
            .all(|(name, field)| actual.get(name).is_some_and(|own| contains(own, field))),
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len()
                && std::iter::zip(actual, expected).all(|(own, item)| contains(own, item))
        }
        _ => actual == expected,
    }
}

#[test]
fn only_added_fields_count_as_the_same_response() {
    let released = json!({"a": [{"b": 1}], "c": null});
    assert!(contains(
        &json!({"a": [{"b": 1, "d": 2}], "c": null}),
        &released
    ));
    for changed in [
        json!({"a": [{"b": 2}], "c": null}),
        json!({"a": [{"b": 1}, {"b": 1}], "c": null}),
        json!({"a": [{"b": 1}]}),
    ] {
        assert!(!contains(&changed, &released), "{changed}");
    }
}

/// Starts the server, which must give the released responses and raise the data format by itself.
fn opens_unchanged(release: Release, mut fixture: Fixture, answers: &str) -> Result<()> {
    let data = fixture.directory.path().join("data");
    fixture.start("")?;
    // A restored member has no URLs until its announcement is applied.
    wait::until("the announcement of the member", DEADLINE, || {
        let members = send("GET /v1/members").ok()?;
        (members["body"]["members"][0]["http_url"] == HTTP).then_some(())
    })?;
    replay(release, answers)?;
    reaches_base_format(&data)
}

#[test]
fn a_killed_data_directory_gives_the_released_responses() -> Result<()> {
    pinned::each(|release| {
        opens_unchanged(
            release,
            Fixture::unpack(release, "killed.tar.gz")?,
            "answers.txt",
        )
    })
}

#[test]
fn stored_settings_without_an_effect_stay_and_are_named() -> Result<()> {
    let mut fixture = Fixture::unpack(V0_8, "clean.tar.gz")?;
    fixture.start("")?;
    let health = send("GET /v1/clusters/tiny:main/health")?;
    let (notes, problems) = (
        health["body"]["notes"].to_string(),
        health["body"]["problems"].to_string(),
    );
    for name in ["retention.ms", "retension"] {
        ensure!(notes.contains(name) && !problems.contains(name), "{health}");
    }
    let change = |settings: &str| {
        let request =
            format!("PATCH /v1/clusters/tiny:main/groups/foreign {{\"settings\":{settings}}}");
        anyhow::Ok(send(&request)?["status"].clone())
    };
    assert_eq!(change(r#"{"retention.ms":"1000","owner":"ann"}"#)?, 200);
    assert_eq!(change(r#"{"retention.ms":"2000"}"#)?, 400);
    assert_eq!(change(r#"{"retention.ms":null}"#)?, 200);
    Ok(())
}

/// The column families that RocksDB's option files list for the log and the state.
fn column_families(data: &Path) -> Result<BTreeSet<String>> {
    let mut families = BTreeSet::new();
    for database in ["raft", "state"] {
        for entry in fs::read_dir(data.join(database))? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with("OPTIONS-") {
                let options = fs::read_to_string(entry.path())?;
                let sections = options
                    .lines()
                    .filter(|line| line.starts_with("[CFOptions"));
                families.extend(sections.map(|section| format!("{database} {section}")));
            }
        }
    }
    ensure!(!families.is_empty(), "no option file lists a column family");
    Ok(families)
}

/// `name type` for each metric family and `name{label}` for each label in use.
fn exported_metrics(url: &str) -> Result<BTreeSet<String>> {
    let mut response = agent().get(format!("{url}/metrics")).call()?;
    let mut facts = BTreeSet::new();
    for line in response.body_mut().read_to_string()?.lines() {
        if let Some(family) = line.strip_prefix("# TYPE ") {
            facts.insert(family.to_owned());
        } else if let Some((name, labels)) = line.split_once('{') {
            let labels = labels.split(',').filter_map(|label| label.split_once('='));
            facts.extend(labels.map(|(label, _)| format!("{name}{{{label}}}")));
        }
    }
    Ok(facts)
}

/// Waits until the program at `url` exports every metric of a pinned file.
pub fn exports_metrics(url: &str, file: &str) -> Result<()> {
    let released = NEWEST.lines(file)?.into_iter().collect();
    let mut kept = Ok(());
    // Series of peers and brokers appear shortly after the election.
    let waited = wait::until("all metrics", DEADLINE, || {
        kept = exported_metrics(url).and_then(|current| pinned::all_kept(&released, &current));
        kept.is_ok().then_some(())
    });
    kept.and(waited)
}

mod slow {
    use super::*;

    #[test]
    fn a_killed_data_directory_replays_the_released_events() -> Result<()> {
        let mut fixture = Fixture::unpack(V0_8, "killed.tar.gz")?;
        fixture.start("")?;
        let printed = fixture
            .ctl()
            .run(&format!("--endpoint {GRPC} events -o json"))?;
        let events = printed
            .lines()
            .map(serde_json::from_str)
            .collect::<Result<Vec<Value>, _>>()?;
        for line in V0_8.lines("events.txt")? {
            let (kind, fields) = line.split_once(" => ").context("a kind and its fields")?;
            let fields: Value = serde_json::from_str(fields)?;
            let is_it = |event: &Value| event["kind"] == kind && contains(event, &fields);
            ensure!(events.iter().any(is_it), "{line} is not among {printed}");
        }
        Ok(())
    }

    #[test]
    fn a_cleanly_stopped_data_directory_gives_the_released_responses() -> Result<()> {
        pinned::each(|release| {
            opens_unchanged(
                release,
                Fixture::unpack(release, "clean.tar.gz")?,
                "answers.txt",
            )
        })
    }

    #[test]
    fn a_restored_backup_gives_the_released_responses() -> Result<()> {
        pinned::each(|release| {
            let fixture = Fixture::unpack(release, "backup.tar.gz")?;
            fixture.ctl().run(
                "snapshot restore backup.snap --data-path data --node-id 1 --cluster-name bar \
             --nodes 1=127.0.0.1:17871 --bump-revision 0",
            )?;
            opens_unchanged(release, fixture, "answers-backup.txt")
        })
    }

    /// RocksDB does not open a database that has a column family which the program does not name.
    #[test]
    fn a_released_directory_keeps_its_column_families() -> Result<()> {
        pinned::each_from(V0_2, |release| {
            let mut fixture = Fixture::unpack(release, "clean.tar.gz")?;
            let data = fixture.directory.path().join("data");
            let released = column_families(&data)?;
            fixture.start("")?;
            replay(release, "answers.txt")?;
            assert_eq!(column_families(&data)?, released);
            Ok(())
        })
    }

    #[test]
    fn released_metrics_keep_their_names_types_and_labels() -> Result<()> {
        // Some metrics exist only with learners, brokers or certificates.
        let mut fixture = Fixture::unpack(NEWEST, "clean.tar.gz")?;
        fixture.ctl().run("cert init --dir certs")?;
        fixture.ctl().run("cert issue --dir certs member 1")?;
        fixture.start(
            "--tls-peer-cert certs/node-1-peer.crt --tls-peer-key certs/node-1-peer.key \
         --tls-peer-ca certs/peer-ca.crt --tls-peer-crl certs/peer-ca.crl",
        )?;
        send("etcdctl get empty")?;
        exports_metrics(HTTP, "metrics.txt")
    }
}
