//! The test fixture: a cluster with brokers, keys and leases, and an HTTP client to inspect it.

use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::{Brokers, Cluster, wait};
use placement_client::Client;
use placement_client::cluster::cluster;
use serde_json::{Value, json};

use super::peers;

/// Timeout for an action to take effect.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A key that attempts HTML injection.
pub const HOSTILE: &str = "app/<img src=x onerror=document.title='broken'>";

/// API path of the broker cluster.
pub const FLEET: &str = "/v1/clusters/example:test";

/// A running center with brokers.
pub struct Fixture {
    // Dropped before the center.
    pub brokers: Brokers,
    pub center: Cluster,
    agent: ureq::Agent,
}

impl Fixture {
    /// Starts an empty center.
    pub fn empty(plan: Plan) -> Result<Fixture> {
        let center = Cluster::start(plan)?;
        let config = ureq::Agent::config_builder().http_status_as_error(false);
        let mut brokers = Brokers::under(&center)?;
        // The tests acknowledge broadcasts themselves, and inspect a restart before it advances.
        brokers.flags.push("--no-fleet-commands".to_owned());
        Ok(Fixture {
            brokers,
            center,
            agent: config.timeout_global(Some(TIMEOUT)).build().into(),
        })
    }

    /// Starts one member and `count` brokers, with the topic `orders` of `shards` partitions. Balancing is manual.
    pub fn small(count: u32, shards: u32) -> Result<Fixture> {
        let mut fixture = Fixture::empty(Plan {
            size: 1,
            ..Plan::default()
        })?;
        for node in 1..=count {
            fixture.brokers.add(node, &format!("r{node}"))?;
        }
        fixture.brokers.create_group("orders", shards)?;
        fixture.put(&format!("{FLEET}/balance"), r#"{"balance":"manual"}"#)?;
        Ok(fixture)
    }

    /// Creates a consumer group in a topic, without members, and with an offset in the first partition.
    pub fn commit(&self, name: &str, topic: &str, offset: u64) -> Result<()> {
        tokio::runtime::Runtime::new()?.block_on(async {
            let client = Client::new(self.center.urls())?;
            let member = client
                .consume(cluster("example", "test"), topic, name)
                .await?;
            member.leave().await
        })?;
        let path = format!("{FLEET}/groups/{topic}/consumers/{name}");
        self.until(&path, |shown| {
            shown["shards"][0]["end"].as_u64() >= Some(offset)
        })?;
        let reset = json!({ "to": { "offset": offset }, "shard": 0 });
        self.post(&format!("{path}/reset"), &reset.to_string())
    }

    /// Gives `orders` some records, and sets a copy rate at which they take minutes.
    pub fn stall_copies(&self) -> Result<()> {
        for _ in 0..8 {
            self.brokers.probe("orders")?;
        }
        let config = format!("{FLEET}/config");
        self.patch(&config, r#"{"values":{"placement.copy_rate":"1"}}"#)?;
        self.until(&config, |shown| shown["pending"] == json!([]))
    }

    /// Starts the center and the brokers, and adds sample data.
    pub fn start() -> Result<Fixture> {
        let mut fixture = Fixture::empty(Plan::default())?;
        for (node, rack) in (1..).zip(["a", "b", "c", "a", "b", "c"]) {
            fixture.brokers.add(node, rack)?;
        }
        fixture.brokers.create_group("orders", 30)?;
        for number in 1..=12 {
            fixture.write(
                &format!("app/config/setting-{number}"),
                &format!("{{\"value\": {number}}}"),
            )?;
        }
        fixture.write("app/color", "blue")?;
        for instance in ["p1", "p2"] {
            let path = format!("{FLEET}/services/payments/instances/{instance}");
            let run = "5".repeat(32);
            let body = json!({ "address": "127.0.0.1:80", "incarnation": run });
            fixture.put(&path, &body.to_string())?;
        }
        for (kind, name, node) in [
            ("locks", "jobs/nightly", 1),
            ("names", "scheduler", 2),
            ("elections", "controller", 3),
        ] {
            ensure!(fixture.take(kind, name, node)?, "{name} is free");
        }
        peers::enter_barrier(&fixture, "start-up", &[1, 2, 3])?;
        fixture.write(HOSTILE, "<script>document.title = 'broken'</script>")?;
        Ok(fixture)
    }

    /// The console's URL.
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

    /// Sends a PUT that must succeed.
    pub fn put(&self, path: &str, body: &str) -> Result<()> {
        let request = self.agent.put(format!("{}{path}", self.url()?));
        let response = request
            .header("content-type", "application/json")
            .send(body)?;
        ensure!(response.status() == 200, "PUT {path}: {response:?}");
        Ok(())
    }

    /// Sends a PATCH that must succeed.
    pub fn patch(&self, path: &str, body: &str) -> Result<()> {
        let request = self.agent.patch(format!("{}{path}", self.url()?));
        let response = request
            .header("content-type", "application/json")
            .send(body)?;
        ensure!(response.status() == 200, "PATCH {path}: {response:?}");
        Ok(())
    }

    /// Tries to acquire a lock, name or election for a broker. Returns whether it succeeded.
    fn take(&self, kind: &str, name: &str, node: u32) -> Result<bool> {
        let (path, body) = self.claim(kind, name, node, 0)?;
        taken(&self.agent, &path, &body)
    }

    /// Like `take`, but waits in a thread while the claim is held.
    pub fn wait_for(&self, kind: &str, name: &str, node: u32) -> Result<JoinHandle<bool>> {
        let (path, body) = self.claim(kind, name, node, 30_000)?;
        let agent = self.agent.clone();
        Ok(thread::spawn(move || {
            taken(&agent, &path, &body).unwrap_or(false)
        }))
    }

    /// URL and body of an acquire request.
    fn claim(&self, kind: &str, name: &str, node: u32, wait_ms: u64) -> Result<(String, String)> {
        let path = format!("{}{FLEET}/{kind}/{}", self.url()?, name.replace('/', "%2F"));
        let owner = json!({ "node": node, "epoch": peers::epoch(self, node)? });
        let request = json!({ "owner": owner, "value": format!("broker-{node}.example.org"), "wait_ms": wait_ms });
        Ok((path, request.to_string()))
    }

    /// Grants a lease through the etcd gateway and returns its ID in the HTTP API's hex form.
    pub fn lease(&self) -> Result<String> {
        let url = format!("{}/v3/lease/grant", self.center.url(1)?);
        let mut granted = self.agent.post(url).send("{\"TTL\": 600}")?;
        let granted: Value = serde_json::from_str(&granted.body_mut().read_to_string()?)?;
        let id = granted["ID"].as_str().with_context(|| granted.to_string());
        Ok(format!("{:x}", id?.parse::<i64>()?))
    }

    /// Sends a POST that must succeed.
    pub fn post(&self, path: &str, body: &str) -> Result<()> {
        let request = self.agent.post(format!("{}{path}", self.url()?));
        let response = match body {
            "" => request.send_empty()?,
            body => request
                .header("content-type", "application/json")
                .send(body)?,
        };
        ensure!(response.status().is_success(), "POST {path}: {response:?}");
        Ok(())
    }

    /// Sends a DELETE that must succeed.
    pub fn delete(&self, path: &str) -> Result<()> {
        let request = self.agent.delete(format!("{}{path}", self.url()?));
        let response = request.call()?;
        ensure!(response.status() == 200, "DELETE {path}: {response:?}");
        Ok(())
    }

    /// `http://host:port` of a gRPC listener.
    pub fn grpc(&self) -> Result<String> {
        self.center.url(1)
    }

    /// Sends a GET and returns the JSON body, whatever the status.
    pub fn get(&self, path: &str) -> Result<Value> {
        let mut response = self.agent.get(format!("{}{path}", self.url()?)).call()?;
        Ok(serde_json::from_str(
            &response.body_mut().read_to_string()?,
        )?)
    }

    /// Polls `path` until the response satisfies `predicate`.
    pub fn until(&self, path: &str, predicate: impl Fn(&Value) -> bool) -> Result<()> {
        let mut seen = Value::Null;
        let found = wait::until(path, TIMEOUT, || {
            seen = self.get(path).ok()?;
            predicate(&seen).then_some(())
        });
        found.with_context(|| seen.to_string())
    }
}

fn taken(agent: &ureq::Agent, url: &str, body: &str) -> Result<bool> {
    let request = agent.put(url).header("content-type", "application/json");
    let mut response = request.send(body)?;
    let json: Value = serde_json::from_str(&response.body_mut().read_to_string()?)?;
    json["acquired"].as_bool().with_context(|| json.to_string())
}
