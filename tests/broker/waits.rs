//! A thousand consumers that wait for jobs, and a client that pipelines, through faults of the leader. `FAULTS` sets
//! the number of faults.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use harness::job_queue::next_job;
use harness::process::Signal;
use harness::wait;
use placement_broker::NewBatch;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::DEADLINE;
use super::job_fleet::{self, JOBS, JobFleet};
use super::tiny::{BROKERS, CENTER};

const CONSUMERS: usize = 1_000;
const FAULT_KINDS: u64 = 8;
/// A delayed job becomes due after its fault has begun.
const DELAY_MS: u64 = 700;
/// Long enough for a silent leader to be replaced.
const SILENT_TIME: Duration = Duration::from_secs(3);

fn fault_count() -> Result<u64> {
    Ok(std::env::var("FAULTS").map_or(Ok(FAULT_KINDS), |text| text.parse())?)
}

/// Causes and ends one fault of a topic's leader, of the link to it, or of the center.
fn cause_fault(rig: &mut JobFleet, topic: &str, index: u64) -> Result<()> {
    let fleet = &mut rig.fleet;
    fleet.has_in_sync(topic, 3)?;
    let leader = wait::until("a leader", DEADLINE, || {
        fleet.shard(topic).ok()?["leader"].as_u64()
    })?;
    match index % FAULT_KINDS {
        0 => fleet.kill(leader)?,
        1 => fleet.stop(leader)?,
        2 => fleet.transfer(topic, leader % (BROKERS - 1) + 1)?,
        3 => {
            let process = fleet.processes.get_mut(&leader).context("a broker")?;
            process.signal(Signal::Pause)?;
            wait::outlast("the leader's silence", SILENT_TIME);
            process.signal(Signal::Resume)?;
        }
        4 => {
            fleet.network.isolate(leader);
            wait::outlast("the leader's silence", SILENT_TIME);
        }
        // The leader answers a caller, and the answer is lost.
        5 => {
            fleet.network.hold(leader, BROKERS);
            wait::outlast("the job's delay", Duration::from_millis(2 * DELAY_MS));
            fleet.network.sever(leader, BROKERS);
        }
        6 => {
            fleet.network.hold(leader, CENTER);
            wait::outlast("the leader's lease", 2 * SILENT_TIME);
        }
        _ => fleet.kill(leader % (BROKERS - 1) + 1)?,
    }
    fleet.network.heal();
    let ended = (1..BROKERS).find(|node| !fleet.processes.contains_key(node));
    ended.map_or(Ok(()), |node| rig.install(node, rig.launch(1)))
}

/// Lets new consumers wait through a fault. Each has to get a job or the end of the round, and none asks twice.
fn play_round(rig: &mut JobFleet, round: u64) -> Result<()> {
    let (anywhere, shard) = (rig.anywhere(), rig.shard(JOBS));
    let mut consumers = JoinSet::new();
    for _ in 0..CONSUMERS {
        let anywhere = anywhere.clone();
        let consuming = async move { next_job(&anywhere, shard, "mail", round).await };
        consumers.spawn_on(consuming, rig.runtime.handle());
    }
    let mut next_result = |runtime: &tokio::runtime::Runtime| {
        let ended = runtime.block_on(async { timeout(DEADLINE, consumers.join_next()).await });
        anyhow::Ok(
            ended
                .with_context(|| format!("a wake is missed in round {round}"))?
                .context("a consumer")???,
        )
    };
    rig.propose(JOBS, "put mail 0 0")?;
    assert_eq!(next_result(&rig.runtime)?, Some(0));

    // One job at a time, so that no wake can make up for a missed one.
    rig.propose(JOBS, &format!("put mail 1 {DELAY_MS}"))?;
    cause_fault(rig, JOBS, round)?;
    assert_eq!(next_result(&rig.runtime)?, Some(1));
    rig.propose(JOBS, "put mail 2 0")?;
    assert_eq!(next_result(&rig.runtime)?, Some(2));
    rig.propose(JOBS, "next")?;
    for _ in 3..CONSUMERS {
        assert_eq!(next_result(&rig.runtime)?, None);
    }
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn no_wake_is_missed_through_faults() -> Result<()> {
        job_fleet::run(
            module_path!(),
            "no_wake_is_missed_through_faults",
            1,
            |rig| (0..fault_count()?).try_for_each(|round| play_round(rig, round)),
        )
    }

    #[test]
    fn appender_on_any_broker_keeps_its_order_through_faults() -> Result<()> {
        const TOPIC: &str = "orders";
        const IN_FLIGHT: usize = 200;
        job_fleet::run(
            module_path!(),
            "appender_on_any_broker_keeps_its_order_through_faults",
            1,
            |rig| {
                let (anywhere, shard) = (rig.anywhere(), rig.shard(TOPIC));
                let mut appender = anywhere.appender(shard);
                let (stop, mut stopped) = oneshot::channel::<()>();
                let (results, mut pending) = mpsc::channel(IN_FLIGHT);
                let publishing = rig.runtime.spawn(async move {
                    for number in 0_u64.. {
                        let batch = NewBatch::new(&[number.to_string()]);
                        // A batch with a timestamp is not joined with others.
                        let batch = if number % 50 == 7 {
                            batch.timestamp(number)
                        } else {
                            batch
                        };
                        if stopped.try_recv().is_ok()
                            || results.send(appender.append(batch).await).await.is_err()
                        {
                            break;
                        }
                    }
                });
                let acknowledging = rig.runtime.spawn(async move {
                    let mut count = 0;
                    while let Some(result) = pending.recv().await {
                        assert_eq!(result.await?.offset, count);
                        count += 1;
                    }
                    anyhow::Ok(count)
                });
                (0..fault_count()?).try_for_each(|index| cause_fault(rig, TOPIC, index))?;
                let _ = stop.send(());
                rig.runtime.block_on(async {
                    publishing.await?;
                    let (count, mut offset, mut batches) = (acknowledging.await??, 0, 0);
                    assert_eq!(anywhere.committed(shard).await?, 0..count);
                    while offset < count {
                        for batch in anywhere.read_batches(shard, offset, 1 << 20).await?.records {
                            ensure!(
                                batch
                                    .entries()
                                    .all(|(offset, value)| *value == offset.to_string()),
                                "{batch:?}"
                            );
                            (offset, batches) = (batch.offsets.end, batches + 1);
                        }
                    }
                    ensure!(
                        batches < count / 2,
                        "{count} appends took {batches} batches"
                    );

                    // Nothing is committed behind a batch that has failed.
                    let mut appender = anywhere.appender(shard);
                    let mut results = Vec::new();
                    for values in [&["first"][..], &[], &["third"]] {
                        results.push(appender.append(NewBatch::new(values)).await);
                    }
                    let last = results.pop().context("a result")?.await;
                    ensure!(
                        last.is_err()
                            && try_join_all(results).await.is_err()
                            && appender.has_failed()
                    );
                    assert_eq!(anywhere.committed(shard).await?, 0..count + 1);
                    Ok(())
                })
            },
        )
    }
}
