//! The system under test: a placement-center or etcd cluster.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::try_join_all;
use harness::usage::Usage;
use harness::{Cluster, Kind, client, cluster};
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::maintenance_client::MaintenanceClient;
use protocol::etcdserverpb::{LeaseGrantRequest, StatusRequest};

use crate::data::{self, BENCH_KEYS};
use crate::operation::Fixture;

/// Lease TTL in seconds; longer than any round.
const TTL: i64 = 36_000;

/// A server counts as idle once it uses less than a tenth of a core for this long.
const IDLE_INTERVAL: Duration = Duration::from_millis(300);

/// Intervals to wait for that at most.
const IDLE_INTERVALS_MAX: usize = 400;

/// A server implementation.
#[derive(Clone, Debug)]
pub struct Program {
    /// Which one.
    pub kind: Kind,
    /// Its binary, if it is not the default one.
    pub path: Option<PathBuf>,
}

/// A running cluster, stopped on drop.
#[derive(Debug)]
pub struct Subject {
    /// The server implementation.
    pub kind: Kind,
    cluster: Cluster,
}

impl Subject {
    /// Starts `size` members on fresh directories and waits until they serve.
    pub async fn start(program: &Program, size: u64, etcd_flags: &[&str]) -> Result<Self> {
        let config = match program.kind {
            Kind::Etcd => etcd_flags.join("\n"),
            Kind::Center => String::new(),
        };
        Self::start_with(program, size, config).await
    }

    /// Like [`Subject::start`], with further lines for each member's configuration.
    pub async fn start_with(program: &Program, size: u64, config: String) -> Result<Self> {
        let kind = program.kind;
        let plan = cluster::Plan {
            kind,
            size,
            program: program.path.clone(),
            config,
            ..cluster::Plan::default()
        };
        let cluster = tokio::task::spawn_blocking(|| Cluster::start(plan)).await??;
        Ok(Self { kind, cluster })
    }

    /// Loads the keys and grants a lease. Uses one writer, because etcd 3.4 keeps the buffer of its largest burst of
    /// writes and copies it on every read.
    pub async fn prepare(&self) -> Result<Fixture> {
        let url = &self.urls().await?[0];
        data::load(url, BENCH_KEYS, 1).await?;
        let listed = client::revision(&mut client::kv(url).await?).await?;
        let mut leases = LeaseClient::new(client::connect(url).await?);
        let grant = LeaseGrantRequest { ttl: TTL, id: 0 };
        let lease = leases.lease_grant(grant).await?.into_inner().id;
        Ok(Fixture { listed, lease })
    }

    /// Waits until all members have finished their background work.
    pub async fn settle(&self) -> Result<()> {
        try_join_all(self.pids()?.into_iter().map(idle))
            .await
            .map(drop)
    }

    /// Mean resident memory of a member, in bytes.
    pub fn resident_bytes(&self) -> Result<f64> {
        self.mean(|usage| usage.resident_bytes)
    }

    /// The mean of the members' highest resident memory since their start, in bytes.
    pub fn peak_bytes(&self) -> Result<f64> {
        self.mean(|usage| usage.peak_bytes)
    }

    fn mean(&self, figure: impl Fn(Usage) -> u64) -> Result<f64> {
        let pids = self.pids()?;
        let each = pids.iter().map(|pid| Usage::of(*pid).map(&figure));
        Ok(each.sum::<Result<u64>>()? as f64 / pids.len() as f64)
    }

    /// Each member's value of a metric that is a whole number and has no labels.
    pub async fn metric(&self, name: &str) -> Result<Vec<u64>> {
        let mut values = Vec::new();
        for id in self.cluster.ids() {
            let url = format!("{}/metrics", self.cluster.member(id)?.http_url());
            let page = tokio::task::spawn_blocking(move || fetch(&url)).await??;
            let value = page
                .lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
                .with_context(|| format!("member {id} has no metric {name}"))?;
            values.push(value.parse::<u64>()?);
        }
        Ok(values)
    }

    /// Member URLs, leader first, so that the election result does not decide whether a single client's writes are
    /// forwarded.
    pub async fn urls(&self) -> Result<Vec<String>> {
        let mut urls = Vec::new();
        for url in self.cluster.urls() {
            let mut member = MaintenanceClient::new(client::connect(&url).await?);
            let status = member.status(StatusRequest {}).await?.into_inner();
            let header = status.header.context("a status has a header")?;
            if header.member_id == status.leader {
                urls.insert(0, url)
            } else {
                urls.push(url)
            }
        }
        Ok(urls)
    }

    /// The processes of all members.
    pub fn pids(&self) -> Result<Vec<u32>> {
        let ids = self.cluster.ids().into_iter();
        ids.map(|id| Ok(self.cluster.member(id)?.pid())).collect()
    }
}

fn fetch(url: &str) -> Result<String> {
    let request = ureq::get(url)
        .config()
        .timeout_global(Some(client::CALL_TIMEOUT));
    let mut response = request
        .build()
        .call()
        .with_context(|| format!("get {url}"))?;
    Ok(response.body_mut().read_to_string()?)
}

/// Waits until the process has finished its background work, such as compactions.
pub async fn idle(pid: u32) -> Result<()> {
    for _ in 0..IDLE_INTERVALS_MAX {
        let before = Usage::of(pid)?.cpu;
        tokio::time::sleep(IDLE_INTERVAL).await;
        if Usage::of(pid)?.cpu - before < IDLE_INTERVAL / 10 {
            return Ok(());
        }
    }
    anyhow::bail!("the server does not become idle")
}
