//! What the console looks at: a center with brokers, keys and leases, and the way to find out what became of them.

use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::{Brokers, Cluster, wait};
use serde_json::{Value, json};

use crate::peers;

/// Longest that an action may take to have its effect.
const PATIENCE: Duration = Duration::from_secs(60);

/// A key that wants to be markup.
pub const HOSTILE: &str = "app/<img src=x onerror=document.title='broken'>";

/// The path of the cluster of brokers.
pub const FLEET: &str = "/v1/clusters/example:test";

/// A running center with brokers.
pub struct Place {
    // Brokers go before the center that they report to.
    pub brokers: Brokers,
    center: Cluster,
    agent: ureq::Agent,
}

impl Place {
    /// Starts a center that knows nothing yet.
    pub fn empty(plan: Plan) -> Result<Place> {
        let center = Cluster::start(plan)?;
        let config = ureq::Agent::config_builder().http_status_as_error(false);
        let mut brokers = Brokers::under(&center)?;
        // The tests acknowledge broadcasts themselves, and inspect a restart before it advances.
        brokers.flags.push("--no-fleet-commands".to_owned());
        Ok(Place {
            brokers,
            center,
            agent: config.timeout_global(Some(PATIENCE)).build().into(),
        })
    }

    /// Starts everything, and puts something into the store.
    pub fn start() -> Result<Place> {
        let mut place = Place::empty(Plan::default())?;
        for (node, rack) in (1..).zip(["a", "b", "c", "a", "b", "c"]) {
            place.brokers.add(node, rack)?;
        }
        place.brokers.create_group("orders", 30)?;
        for number in 1..=12 {
            place.write(
                &format!("app/config/setting-{number}"),
                &format!("{{\"value\": {number}}}"),
            )?;
        }
        place.write("app/color", "blue")?;
        for instance in ["p1", "p2"] {
            let path = format!("{FLEET}/services/payments/instances/{instance}");
            let run = "5".repeat(32);
            let body = json!({ "address": "127.0.0.1:80", "incarnation": run });
            place.put(&path, &body.to_string())?;
        }
        for (kind, name, node) in [
            ("locks", "jobs/nightly", 1),
            ("names", "scheduler", 2),
            ("elections", "controller", 3),
        ] {
            ensure!(place.take(kind, name, node)?, "{name} is free");
        }
        peers::meet(&place, "start-up", &[1, 2, 3])?;
        place.write(HOSTILE, "<script>document.title = 'broken'</script>")?;
        Ok(place)
    }

    /// Where the console is.
    pub fn url(&self) -> Result<String> {
        Ok(self.center.member(1)?.http_url())
    }

    /// Writes a key.
    pub fn write(&self, key: &str, value: &str) -> Result<()> {
        let key: String = key.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let written = self
            .agent
            .put(format!("{}/v1/kv/{key}", self.url()?))
            .send(value)?;
        ensure!(written.status() == 200, "{written:?}");
        Ok(())
    }

    /// Has something be as the body says.
    pub fn put(&self, path: &str, body: &str) -> Result<()> {
        let request = self.agent.put(format!("{}{path}", self.url()?));
        let answer = request
            .header("content-type", "application/json")
            .send(body)?;
        ensure!(answer.status() == 200, "PUT {path}: {answer:?}");
        Ok(())
    }

    /// Changes what the body names.
    pub fn patch(&self, path: &str, body: &str) -> Result<()> {
        let request = self.agent.patch(format!("{}{path}", self.url()?));
        let answer = request
            .header("content-type", "application/json")
            .send(body)?;
        ensure!(answer.status() == 200, "PATCH {path}: {answer:?}");
        Ok(())
    }

    /// Has a broker take a lock, a name or an election, and says whether it has it.
    fn take(&self, kind: &str, name: &str, node: u32) -> Result<bool> {
        let (path, body) = self.claim(kind, name, node, 0)?;
        taken(&self.agent, &path, &body)
    }

    /// The same, for as long as somebody else has it.
    pub fn wait_for(&self, kind: &str, name: &str, node: u32) -> Result<JoinHandle<bool>> {
        let (path, body) = self.claim(kind, name, node, 30_000)?;
        let agent = self.agent.clone();
        Ok(thread::spawn(move || {
            taken(&agent, &path, &body).unwrap_or(false)
        }))
    }

    /// Where to ask for it, and how.
    fn claim(&self, kind: &str, name: &str, node: u32, wait_ms: u64) -> Result<(String, String)> {
        let path = format!("{}{FLEET}/{kind}/{}", self.url()?, name.replace('/', "%2F"));
        let owner = json!({ "node": node, "epoch": peers::epoch(self, node)? });
        let wish = json!({ "owner": owner, "value": format!("broker-{node}.example.org"), "wait_ms": wait_ms });
        Ok((path, wish.to_string()))
    }

    /// Makes a lease, as a client of etcd does, and returns its id as the HTTP API writes it.
    pub fn lease(&self) -> Result<String> {
        let url = format!("{}/v3/lease/grant", self.center.url(1)?);
        let mut granted = self.agent.post(url).send("{\"TTL\": 600}")?;
        let granted: Value = serde_json::from_str(&granted.body_mut().read_to_string()?)?;
        let id = granted["ID"].as_str().with_context(|| granted.to_string());
        Ok(format!("{:x}", id?.parse::<i64>()?))
    }

    /// Asks the HTTP API for a change.
    pub fn post(&self, path: &str, body: &str) -> Result<()> {
        let request = self.agent.post(format!("{}{path}", self.url()?));
        let answer = match body {
            "" => request.send_empty()?,
            body => request
                .header("content-type", "application/json")
                .send(body)?,
        };
        ensure!(answer.status().is_success(), "POST {path}: {answer:?}");
        Ok(())
    }

    /// Asks the HTTP API to take something away.
    pub fn delete(&self, path: &str) -> Result<()> {
        let request = self.agent.delete(format!("{}{path}", self.url()?));
        let answer = request.call()?;
        ensure!(answer.status() == 200, "DELETE {path}: {answer:?}");
        Ok(())
    }

    /// `http://host:port` of a gRPC listener.
    pub fn grpc(&self) -> Result<String> {
        self.center.url(1)
    }

    /// What the HTTP API answers.
    pub fn get(&self, path: &str) -> Result<Value> {
        let mut answer = self.agent.get(format!("{}{path}", self.url()?)).call()?;
        Ok(serde_json::from_str(&answer.body_mut().read_to_string()?)?)
    }

    /// Waits until an answer of the HTTP API is as it should be.
    pub fn until(&self, path: &str, is_so: impl Fn(&Value) -> bool) -> Result<()> {
        let mut seen = Value::Null;
        let found = wait::until(path, PATIENCE, || {
            seen = self.get(path).ok()?;
            is_so(&seen).then_some(())
        });
        found.with_context(|| seen.to_string())
    }
}

fn taken(agent: &ureq::Agent, url: &str, body: &str) -> Result<bool> {
    let request = agent.put(url).header("content-type", "application/json");
    let mut answer = request.send(body)?;
    let told: Value = serde_json::from_str(&answer.body_mut().read_to_string()?)?;
    told["acquired"].as_bool().with_context(|| told.to_string())
}
