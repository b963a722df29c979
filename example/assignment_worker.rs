//! A worker for an assignment group: it runs a task for each shard that it owns, and no two workers own a shard at
//! once. Start a few, then create the group:
//!
//!     assignment_worker 127.0.0.1:8871
//!     placement-ctl group create jobs --shards 8 --mode assignment --cluster example:workers

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result};
use placement_client::Client;
use placement_client::broker::{Assignment, Broker, FleetCommand, OwnedShard, Registration};
use placement_client::cluster::cluster;
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<()> {
    let usage = "usage: assignment_worker ENDPOINT[,ENDPOINT...] [NODE]";
    let endpoints = std::env::args().nth(1).context(usage)?;
    let node = std::env::args().nth(2).map(|id| id.parse()).transpose()?;
    let client = Client::new(endpoints.split(','))?;
    let name = cluster("example", "workers");
    let registration = match node {
        Some(node) => Registration::new(name, node)?,
        None => Registration::ephemeral(name)?,
    };
    let waiting = |reason: &_| eprintln!("not registered yet: {reason}");
    let broker = client.register(&registration, waiting).await?;

    let mut assignments = broker.assignments()?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut shutdown = std::pin::pin!(async {
        // After either, a supervisor starts the next process.
        tokio::select! {
            _ = terminate.recv() => {}
            turn = obey(&broker) => turn?,
        }
        broker
            .shut_down_within(Duration::from_secs(10), |_| {})
            .await
    });
    let mut tasks = HashMap::new();
    loop {
        // The stream goes on during the shutdown, which hands the shards over.
        let assignment = tokio::select! {
            assignment = assignments.next() => assignment?,
            ended = &mut shutdown => return Ok(ended.map(drop)?),
        };
        match assignment {
            Assignment::Start(shard) => drop(tasks.insert(shard.id(), tokio::spawn(work(shard)))),
            Assignment::Stop(stopping) => {
                if let Some(task) = tasks.remove(&stopping.id()) {
                    task.abort();
                    let _ = task.await;
                }
                // Only now may the next owner start.
                drop(stopping);
            }
        }
    }
}

/// Applies the configuration and answers broadcasts, until it is this worker's turn in a rolling restart.
async fn obey(broker: &Broker) -> Result<(), placement_client::Error> {
    let mut commands = broker.commands();
    let mut view = broker.follow();
    let mut config = BTreeMap::new();
    loop {
        let command = tokio::select! {
            command = commands.next() => command?,
            layout = view.changed() => {
                let layout = layout?;
                config = layout.config_of(broker.member().node);
                broker.config_applied(layout.config_version());
                continue;
            }
        };
        match command {
            FleetCommand::Restart => return Ok(()),
            FleetCommand::Broadcast(request) if request.subject() == "setting" => {
                let value = config.get(request.payload()).cloned();
                tokio::spawn(request.answer(value.ok_or("no such setting".to_owned())));
            }
            // Dropping a broadcast declines it.
            _ => {}
        }
    }
}

/// Prints the shard, its fencing token and the time in microseconds, while this worker owns it.
async fn work(shard: OwnedShard) {
    let mut ticks = tokio::time::interval(Duration::from_millis(50));
    loop {
        ticks.tick().await;
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros();
        // After a pause of the process, this task may run before the stream has stopped it.
        if shard.is_held() {
            let (group, number, epoch) = (shard.group(), shard.number(), shard.epoch());
            println!("{group}/{number} epoch {epoch} at {now}");
        }
    }
}
