//! Random watchers over a randomly changing store, checked against its history. The hub, the recent-revision buffer,
//! the store and compaction are production code, with limits set low so that small runs reach every path.

mod client;
mod store;

use client::{Client, Ending};
use simulator::watches::check;
use state_machine::watch::{Hub, Limits, Parts, RevisionBuffer, Tuning};
use std::sync::Arc;
use std::time::Duration;
use store::Store;
use test_random::Random;
use tokio::task::{JoinSet, yield_now};
use tokio_util::sync::CancellationToken;

/// Number of runs, and steps per run.
const SEEDS: u64 = 300;
const STEPS: u64 = 250;
/// Streams per run.
const CLIENTS: usize = 5;
/// A generous timeout.
const TIMEOUT: Duration = Duration::from_secs(60);

fn tuning(rng: &mut Random) -> Tuning {
    Tuning {
        recent_revisions_max: rng.between(1, 30) as usize,
        recent_bytes_max: rng.between(500, 20_000) as usize,
        outbox_batches_max: rng.between(1, 10) as usize,
        outbox_bytes_max: rng.between(300, 10_000) as usize,
        group_max: rng.between(1, 5) as usize,
        step_revisions_max: rng.between(1, 20) as usize,
        step_bytes_max: rng.between(300, 10_000) as usize,
        revision_bytes_max: usize::MAX,
        step_rows_max: rng.between(1, 40) as usize,
        inline_revisions_max: rng.between(1, 10) as usize,
    }
}

/// Coverage over all runs, to detect a test that exercises nothing.
#[derive(Debug, Default)]
struct Coverage {
    events: usize,
    fell_behind: u64,
    replays: u64,
    compacted: usize,
    progress: usize,
}

async fn run(seed: u64, coverage: &mut Coverage) {
    let mut rng = Random::scrambled(seed);
    let tuning = tuning(&mut rng);
    let recent = Arc::new(RevisionBuffer::new(&tuning));
    let mut store = Store::new(Arc::clone(&recent));
    let (hub, runner) = Hub::new(Parts {
        state: store.stores.state.clone(),
        published: Arc::clone(&store.published),
        recent,
        limits: Limits {
            watchers_per_stream_max: 20,
            watchers_max: 60,
            key_bytes_max: 100,
            progress_interval: Duration::from_millis(1),
        },
        tuning,
    });
    let stop = CancellationToken::new();
    let mut tasks = JoinSet::new();
    tasks.spawn(runner.run(stop.clone()));
    let mut clients: Vec<Client> = (0..CLIENTS).map(|_| Client::new(&hub)).collect();
    for _ in 0..STEPS {
        step(&mut rng, &mut store, &mut clients).await;
    }
    settle(&mut rng, &mut store, &mut clients).await;
    let metrics = hub.metrics();
    let load = std::sync::atomic::AtomicU64::load;
    let relaxed = std::sync::atomic::Ordering::Relaxed;
    coverage.fell_behind += load(&metrics.fell_behind, relaxed);
    coverage.replays += load(&metrics.replays, relaxed);
    for watcher in clients.iter().flat_map(Client::watchers) {
        let broken = check(&store.past, &watcher.watched);
        assert_eq!(broken, [], "seed {seed}: {watcher:?}");
        coverage.events += watcher.events();
        coverage.progress += watcher.progress();
        coverage.compacted += usize::from(watcher.ending == Some(Ending::Compacted));
    }
    drop(clients);
    stop.cancel();
    while let Some(ended) = tasks.join_next().await {
        let Ok(()) = ended.expect("the hub does not panic");
    }
    assert_eq!(load(&metrics.watchers, relaxed), 0, "seed {seed}");
    assert_eq!(load(&metrics.slow, relaxed), 0, "seed {seed}");
    assert_eq!(load(&metrics.pending, relaxed), 0, "seed {seed}");
}

async fn step(rng: &mut Random, store: &mut Store, clients: &mut [Client]) {
    let which = rng.below(CLIENTS as u64) as usize;
    match rng.below(100) {
        0..40 => store.write(rng),
        40..42 => store.compact(rng),
        42..46 => store.sweep(),
        // Like a snapshot install: the changes bypass the buffer.
        46..47 => store.write_unbuffered(rng),
        47..57 => clients[which].create(rng, store.revision()).await,
        57..60 => clients[which].cancel(rng).await,
        60..64 => clients[which].request_progress().await,
        64..65 => clients[which].leave(),
        // Two of the five clients read rarely.
        65..90 if which > 1 || rng.chance(100) => {
            let count = rng.below(12);
            clients[which].take(count);
        }
        _ => {
            for _ in 0..rng.below(20) {
                yield_now().await;
            }
        }
    }
}

/// Writes past every start revision, then waits until each client has seen everything.
async fn settle(rng: &mut Random, store: &mut Store, clients: &mut [Client]) {
    let furthest = clients.iter().flat_map(Client::starts).max();
    while store.revision() <= furthest.unwrap_or(0) {
        store.write(rng);
    }
    for client in clients {
        client.finish(store.revision()).await;
    }
}

mod stress {
    use super::*;

    #[test]
    fn watchers_receive_the_store_history() {
        let mut coverage = Coverage::default();
        for seed in 0..SEEDS {
            // One thread for the hub and one for the test, so that they really race.
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(2)
                .enable_time()
                .build()
                .expect("a runtime");
            let run = run(seed, &mut coverage);
            let ended = runtime.block_on(async { tokio::time::timeout(TIMEOUT, run).await });
            ended.unwrap_or_else(|_| panic!("seed {seed} does not end"));
        }
        println!("{coverage:?}");
        assert!(coverage.events > 10_000, "{coverage:?}");
        // How often a watcher falls behind also depends on how busy the machine is.
        assert!(coverage.fell_behind > 0 && coverage.replays > 100);
        assert!(coverage.compacted > 20 && coverage.progress > 100);
    }
}
