//! The examples of the broker library start on released batches, producers and snapshots, and give the released
//! responses under each replica as the leader.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::process::Process;
use harness::{binary, ports, wait};
use http::StatusCode;
use serde_json::{Value, json};

use super::{center_with, get, resume};
use crate::fixture::{Fixture, GRPC};
use crate::format::directory_format;
use crate::pinned::{DEADLINE, NEWEST, Release, V0_6, V0_7, V0_8};
use crate::stored::exports_metrics;

const BROKERS: usize = 3;
/// Marks the requests that change the data. They are sent once, at the end.
const CHANGE_PREFIX: &str = "then ";
/// The data format of the released center, which no broker may raise.
const RELEASED_FORMAT: u8 = 5;

/// The brokers of one example on their released directories.
struct Fleet {
    // Fields drop in order: the brokers end before their center and their directories.
    processes: Vec<Process>,
    fixture: Fixture,
    /// The kind of the cluster, after which the directories and the file of responses are named.
    kind: &'static str,
    listeners: [u16; BROKERS],
}

impl Fleet {
    fn resume(release: Release, example: &str, kind: &'static str) -> Result<Fleet> {
        let mut fleet = Fleet {
            processes: Vec::new(),
            fixture: center_with(release, "brokers.tar.gz")?,
            kind,
            listeners: ports::several()?,
        };
        let replications = ports::several::<BROKERS>()?;
        for ((id, listener), replication) in (1..).zip(fleet.listeners).zip(replications) {
            let mut command = Command::new(binary::example(example)?);
            command.args(format!("--center {GRPC} --node {id} --data {kind}{id}").split(' '));
            command.args((kind == "tiny").then(|| format!("--rack=r{id}")));
            command.arg(format!("--listen=127.0.0.1:{listener}"));
            command.arg(format!("--replication=127.0.0.1:{replication}"));
            let process = resume(&fleet.fixture, &format!("{kind}:main"), id, command)?;
            fleet.processes.push(process);
        }
        fleet.administer("cluster balance manual")?;
        Ok(fleet)
    }

    fn administer(&self, line: &str) -> Result<String> {
        let line = format!("--endpoint {GRPC} --cluster {}:main {line}", self.kind);
        self.fixture.ctl().run(&line)
    }

    fn url(&self, id: usize) -> String {
        format!("http://127.0.0.1:{}", self.listeners[id - 1])
    }

    /// Makes a broker the leader of every shard, with all replicas in sync.
    fn lead_all(&self, id: usize) -> Result<()> {
        let list = || get(&format!("{}:main/shards", self.kind));
        let waited = wait::until(&format!("broker {id} to lead"), DEADLINE, || {
            let mut is_settled = true;
            for shard in list()?["shards"].as_array()? {
                is_settled &= shard["leader"] == id && shard["isr"].as_array()?.len() == BROKERS;
                if shard["leader"] != id {
                    let name = shard["shard"].as_str()?;
                    self.administer(&format!("shard transfer {name} --to {id}"))
                        .ok()?;
                }
            }
            is_settled.then_some(())
        });
        waited.with_context(|| list().unwrap_or_default())
    }

    /// Sends the `count` pinned requests, and compares the responses.
    fn gives_released_responses(&self, count: usize) -> Result<()> {
        let directory = self.fixture.directory.path();
        let text = fs::read_to_string(directory.join(format!("{}.txt", self.kind)))?;
        assert_eq!(text.lines().count(), count);
        let (changes, repeatable): (Vec<&str>, Vec<&str>) = text
            .lines()
            .partition(|line| line.starts_with(CHANGE_PREFIX));
        for id in 1..=BROKERS {
            self.lead_all(id)?;
            for line in &repeatable {
                check(&self.url(id), line).with_context(|| format!("broker {id}"))?;
            }
        }
        for line in changes {
            check(&self.url(BROKERS), &line[CHANGE_PREFIX.len()..])?;
        }
        // A replica that cannot read its files could copy the records from the others.
        for printed in self.processes.iter().map(Process::printed) {
            ensure!(!printed.contains("corrupt"), "{printed}");
        }
        assert_eq!(directory_format(&directory.join("data"))?, RELEASED_FORMAT);
        Ok(())
    }
}

/// Sends the request of a pinned line to the leader. Only a request that it is not ready for is repeated.
fn check(url: &str, line: &str) -> Result<()> {
    let (request, expected) = line.split_once('\t').context("a request and a response")?;
    let expected: Value = serde_json::from_str(expected)?;
    let not_ready = [
        StatusCode::TEMPORARY_REDIRECT,
        StatusCode::SERVICE_UNAVAILABLE,
    ];
    let mut last = Ok(Value::Null);
    let waited = wait::until("a response", DEADLINE, || {
        last = match request.strip_prefix("read ") {
            Some(path) => read_to_end(url, path),
            None => send(url, request),
        };
        let response = last.as_ref().ok()?;
        let is_early = |status: &StatusCode| response["status"] == status.as_u16();
        (*response == expected || !not_ready.iter().any(is_early)).then_some(())
    });
    let actual = last.with_context(|| request.to_owned())?;
    ensure!(
        actual == expected,
        "{request}\nreleased: {expected}\nnow:      {actual}"
    );
    waited
}

/// The records of a shard from where `path` begins, and the offset after them; or the first response that has none.
fn read_to_end(url: &str, path: &str) -> Result<Value> {
    let shard = path.split_once('?').map_or(path, |(shard, _)| shard);
    let (mut records, mut request) = (Vec::new(), format!("GET {path}"));
    loop {
        let response = send(url, &request)?;
        let next = &response["body"]["next"];
        match response["body"]["records"].as_array() {
            None => return Ok(response),
            Some(page) if page.is_empty() => return Ok(json!({"next": next, "records": records})),
            Some(page) => records.extend(page.iter().cloned()),
        }
        request = format!("GET {shard}?offset={next}");
    }
}

/// The response to `METHOD PATH [BODY]`, in the form of the pinned ones: an error or an empty text has no body.
fn send(url: &str, request: &str) -> Result<Value> {
    let (method, rest) = request.split_once(' ').context("a method and a path")?;
    let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
    let agent = ureq::Agent::config_builder()
        .max_redirects(0)
        .http_status_as_error(false)
        .timeout_global(Some(DEADLINE))
        .build()
        .new_agent();
    let request = http::Request::builder()
        .method(method)
        .uri(format!("{url}{path}"));
    let mut response = agent.run(request.body(body)?)?;
    let is_json = response.body().mime_type() == Some("application/json");
    let text = response.body_mut().read_to_string()?;
    let body = if !response.status().is_success() || text.is_empty() {
        Value::Null
    } else if is_json {
        serde_json::from_str(&text)?
    } else {
        Value::String(text)
    };
    Ok(json!({"status": response.status().as_u16(), "body": body}))
}

mod slow {
    use super::*;

    #[test]
    fn tiny_brokers_keep_their_released_batches_producers_and_metrics() -> Result<()> {
        for (release, requests) in [(V0_6, 30), (V0_7, 21), (V0_8, 24)] {
            let fleet = Fleet::resume(release, "tiny_broker", "tiny")?;
            fleet
                .gives_released_responses(requests)
                .with_context(|| format!("{release:?}"))?;
            if release == NEWEST {
                exports_metrics(&fleet.url(BROKERS), "broker-metrics.txt")?;
            }
        }
        Ok(())
    }

    #[test]
    fn tiny_stores_restore_their_released_snapshots_and_results() -> Result<()> {
        for (release, requests) in [(V0_6, 22), (V0_7, 20), (V0_8, 18)] {
            Fleet::resume(release, "tiny_store", "store")?
                .gives_released_responses(requests)
                .with_context(|| format!("{release:?}"))?;
        }
        Ok(())
    }
}
