//! The CPU time of one job in a work queue, with one waiting consumer and with many. Three brokers and the consumers
//! run in this process, and the loads alternate. Prints a Markdown table.

use std::time::Duration;

use anyhow::{Context, Result};
use clap::Parser;
use futures::future::try_join_all;
use harness::job_queue::{Changes, JobQueue, next_job};
use harness::usage::Usage;
use harness::{Server, ports, wait};
use placement_broker::{Broker, FileLog, Options, Running};
use placement_client::Client;
use placement_client::broker::Registration;
use placement_client::cluster::{NewGroup, cluster};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;

const DEADLINE: Duration = Duration::from_secs(60);
/// The time in which new consumers begin to wait, and cancelled ones leave.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// The group whose state machine lists its changed questions, and the one whose state machine does not.
const LISTED: &str = "listed";
const UNLISTED: &str = "unlisted";

#[derive(Parser)]
struct Flags {
    /// Consumers in the loads that have many
    #[arg(long, default_value_t = 1_000)]
    consumers: usize,
    /// Jobs in each round of a load
    #[arg(long, default_value_t = 2_000)]
    jobs: usize,
    /// Rounds of each load
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Passed by cargo; ignored
    #[arg(long, hide = true)]
    bench: bool,
}

struct Load {
    group: &'static str,
    consumers: usize,
    queues: usize,
    cpu_times: Vec<Duration>,
}

async fn start(server: &Server, node: u32, port: u16) -> Result<(Broker, Running)> {
    let address = format!("127.0.0.1:{port}");
    let registration = Registration::new(cluster("jobs", "main"), node)?.address(&address);
    let options = Options::new(registration, server.dir().join(format!("broker{node}")))
        .replication(address)
        .fail_over_fast()
        .group(NewGroup::new(LISTED, 1))
        .group(NewGroup::new(UNLISTED, 1))
        .state_machine(
            |group| group == LISTED,
            || JobQueue::<0>::new(Changes::Listed(Vec::new())),
        )
        .state_machine(
            |group| group == UNLISTED,
            || JobQueue::<0>::new(Changes::Unlisted),
        );
    let (broker, running) =
        Broker::start(Client::new([server.url()])?, options, FileLog::open).await?;
    broker.wait_for_group(LISTED).await?;
    broker.wait_for_group(UNLISTED).await?;
    wait::until_async("its lease", DEADLINE, || broker.has_lease()).await?;
    Ok((broker, running))
}

/// Puts `jobs` one after another, each once the last was taken, and returns the CPU time of one.
async fn measure(brokers: &[Broker], load: &Load, jobs: usize) -> Result<Duration> {
    let shard = brokers[0].shard(load.group, 0)?;
    // All requests enter at brokers that do not lead, so that a single consumer pays for relaying too.
    let relays = brokers
        .iter()
        .filter(|broker| broker.writer(shard).is_err());
    let relays = Vec::from_iter(relays.map(|broker| broker.anywhere(DEADLINE)));
    let (taken, mut results) = mpsc::channel(1);
    let mut consumers = JoinSet::new();
    for (index, anywhere) in (0..load.consumers).zip(relays.iter().cloned().cycle()) {
        let (taken, queue) = (taken.clone(), (index % load.queues).to_string());
        consumers.spawn(async move {
            while taken
                .send(next_job(&anywhere, shard, &queue, 0).await)
                .await
                .is_ok()
            {}
        });
    }
    sleep(SETTLE_TIME).await;
    let before = Usage::of(std::process::id())?.cpu;
    for job in 0..jobs {
        let command = format!("put {} {job} 0", job % load.queues);
        relays[0].propose(shard, command, None).await?;
        results.recv().await.context("a consumer")??;
    }
    Ok((Usage::of(std::process::id())?.cpu - before) / jobs as u32)
}

#[tokio::main]
async fn main() -> Result<()> {
    let flags = Flags::parse();
    let server = Server::center()?;
    let starts = (1..)
        .zip(ports::several::<3>()?)
        .map(|(node, port)| start(&server, node, port));
    let (brokers, _running): (Vec<_>, Vec<_>) = try_join_all(starts).await?.into_iter().unzip();
    let many = flags.consumers;
    let shapes = [
        (LISTED, 1, 1),
        (LISTED, many, 1),
        (LISTED, many, many),
        (UNLISTED, many, 1),
        (UNLISTED, many, many),
    ];
    let mut loads = shapes.map(|(group, consumers, queues)| Load {
        group,
        consumers,
        queues,
        cpu_times: Vec::new(),
    });
    for _ in 0..flags.rounds {
        for load in &mut loads {
            load.cpu_times
                .push(measure(&brokers, load, flags.jobs).await?);
            load.cpu_times.sort();
        }
    }
    let median = |load: &Load| load.cpu_times[load.cpu_times.len() / 2];
    println!(
        "| Consumers | Queues | Changed questions | CPU for a job | / one consumer |\n|---|---|---|---|---|"
    );
    for load in &loads {
        let ratio = median(load).div_duration_f64(median(&loads[0]));
        println!(
            "| {} | {} | {} | {:.2?} | {ratio:.2} |",
            load.consumers,
            load.queues,
            load.group,
            median(load)
        );
    }
    Ok(())
}
