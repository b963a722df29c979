//! The scheduling API of the client: the stream of assignments, rules and load reports.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use harness::{Server, wait};
use placement_client::Client;
use placement_client::broker::{Assignment, Broker, LoadReport, OwnedShard, Registration};
use placement_client::cluster::{
    LoadSettings, NewGroup, NodeState, Policy, Resource, Resources, Rules, ShardId,
    is_assignment_group,
};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::brokers::{name, registration, serving};
use super::{DEADLINE, client};

fn on_rack(node: u32) -> Rules {
    Rules {
        require: vec![format!("rack=r{node}")],
        ..Rules::default()
    }
}

/// A serving broker whose assignments are read in the background.
pub struct Worker {
    pub broker: Broker,
    events: mpsc::Receiver<Assignment>,
}

impl Worker {
    pub async fn start(client: &Client, node: u32) -> Result<Worker> {
        Worker::of(client, &registration(node)?).await
    }

    pub async fn of(client: &Client, registration: &Registration) -> Result<Worker> {
        let broker = client.register(registration, |_| {}).await?;
        let (mut assignments, (sender, events)) = (broker.assignments()?, mpsc::channel(8));
        tokio::spawn(async move {
            while let Ok(assignment) = assignments.next().await
                && sender.send(assignment).await.is_ok()
            {}
        });
        let serves = || broker.state() == NodeState::Serving;
        wait::until_async("the worker serves", DEADLINE, serves).await?;
        Ok(Worker { broker, events })
    }

    pub async fn next(&mut self) -> Result<Assignment> {
        timeout(DEADLINE, self.events.recv())
            .await?
            .context("the stream has ended")
    }

    pub async fn started(&mut self) -> Result<OwnedShard> {
        match self.next().await? {
            Assignment::Start(shard) => Ok(shard),
            Assignment::Stop(shard) => bail!("shard {} stops instead", shard.number()),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn next_owner_starts_only_after_the_last_has_stopped() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    let mut old = Worker::start(&client, 1).await?;
    let mut new = Worker::start(&client, 2).await?;
    let group = client
        .create_assignment_group(&name(), "jobs", 1, on_rack(1))
        .await?;
    ensure!(is_assignment_group(&group));
    let before = old.started().await?;
    ensure!(before.is_held() && before.group() == "jobs");

    client.set_rules(&name(), "jobs", on_rack(2)).await?;
    ensure!(client.rules(&name(), "jobs").await? == on_rack(2));
    let Assignment::Stop(stopping) = old.next().await? else {
        bail!("the shard starts twice");
    };
    let early = timeout(Duration::from_millis(500), new.next()).await;
    ensure!(early.is_err(), "the next owner did not wait");

    drop(stopping);
    let after = new.started().await?;
    ensure!(after.epoch() > before.epoch() && after.is_held() && !before.is_held());
    ensure!(old.broker.lease().holds(), "the handover took a fence");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn reported_load_reaches_the_center_and_follows_changes() -> Result<()> {
    let disk = |disk_bytes| Resources {
        disk_bytes,
        ..Resources::default()
    };
    let server = Server::center()?;
    let client = client([server.url()])?;
    let (broker, _view) = serving(&client, 1).await?;
    let policy = Policy {
        replicas: 1,
        ..Policy::default()
    };
    let group = client
        .create_group_with_rules(&name(), "orders", policy, 2, on_rack(1))
        .await?;
    ensure!(!is_assignment_group(&group));
    let settings = LoadSettings {
        report_interval_ms: Some(100),
        ..LoadSettings::default()
    };
    client.set_load_settings(&name(), settings).await?;

    let (mut reporter, mut report) = (broker.load_reporter(), LoadReport::new(disk(1_000)));
    // The second round changes one shard, so its reports are partial.
    for (number, size) in [(0, 100), (1, 300)] {
        let shard = ShardId {
            group: group.id,
            number,
        };
        report.shards.insert(shard, disk(size));
        report.disk_used_bytes += size;
        let shown = async {
            loop {
                reporter.send(&report).await?;
                let load = client.load(&name()).await?;
                let hottest = load.hottest.first().and_then(|it| it.shard);
                if hottest == Some(shard) && load.peak_permille == report.disk_used_bytes {
                    return anyhow::Ok(());
                }
                wait::back_off().await;
            }
        };
        timeout(DEADLINE, shown).await??;
    }
    ensure!(reporter.interval() == Duration::from_millis(100));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn cpu_and_memory_reach_the_center() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    let worker = Worker::start(&client, 1).await?;
    let group = client
        .create_assignment_group(&name(), "jobs", 1, Rules::default())
        .await?;
    let settings = LoadSettings {
        report_interval_ms: Some(100),
        ..LoadSettings::default()
    };
    client.set_load_settings(&name(), settings).await?;
    let mut reporter = worker.broker.load_reporter();
    let mut report = LoadReport::default();
    reporter
        .send(report.set_capacity(Resource::Requests, 100))
        .await?;

    let shard = ShardId {
        group: group.id,
        number: 0,
    };
    report
        .set_capacity(Resource::Cpu, 2_000)
        .set_load(shard, Resource::Cpu, 500);
    report
        .set_capacity(Resource::Memory, 9_000)
        .set_load(shard, Resource::Memory, 300);
    report.memory_used_bytes = 400;
    let shown = async {
        loop {
            reporter.send(&report).await?;
            let loads = client.broker_loads(&name()).await?;
            let used = [Resource::Cpu, Resource::Memory, Resource::Disk]
                .map(|resource| loads.first()?.used(resource));
            if used == [Some(500), Some(400), None] {
                return anyhow::Ok(());
            }
            wait::back_off().await;
        }
    };
    timeout(DEADLINE, shown).await??;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_adoption_needs_only_the_broker_with_the_data() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    let _source = serving(&client, 1).await?;
    let group = NewGroup::new("orders", 1);
    ensure!(client.create(&name(), group.clone()).await.is_err());
    let adopted = client.create(&name(), group.adopt_from(1)).await?;
    ensure!(adopted.policy.context("a policy")?.replicas == 3);
    Ok(())
}
