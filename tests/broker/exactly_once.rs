//! Clients that retry through kills, pauses, transfers and splits. `FAULTS` sets how many.

use std::collections::{BTreeMap, HashMap};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use harness::process::Signal;
use harness::{binary, wait};
use placement_broker::{Delivery, Error, Producer};
use placement_client::cluster::{Leaders, cluster};
use serde_json::Value;
use tempfile::TempDir;

use super::DEADLINE;
use super::tiny::{BROKERS, Client, Fleet, Launch};

const CLIENTS: u64 = 4;
/// One in this many responses is lost.
const LOSS: u64 = 23;

fn call(method: &str, address: &str, path: &str, body: &str) -> Result<String, Error> {
    static CALLS: AtomicU64 = AtomicU64::new(1);
    let unknown = |error: ureq::Error| Error::OutcomeUnknown(error.to_string());
    let config = ureq::Agent::config_builder()
        .max_redirects(0)
        .http_status_as_error(false);
    let agent = config
        .timeout_global(Some(Duration::from_secs(2)))
        .build()
        .new_agent();
    let request = ureq::http::Request::builder()
        .method(method)
        .uri(format!("http://{address}/{path}"));
    let mut response = agent.run(request.body(body).unwrap()).map_err(unknown)?;
    let text = response.body_mut().read_to_string().map_err(unknown)?;
    Err(match response.status().as_u16() {
        _ if CALLS.fetch_add(1, Relaxed).is_multiple_of(LOSS) => {
            Error::OutcomeUnknown("lost".into())
        }
        200 => return Ok(text),
        307 => Error::NotLeader(
            response.headers()["location"]
                .to_str()
                .unwrap()
                .split('/')
                .nth(2)
                .map(str::to_owned),
        ),
        404 => Error::NotFound(text),
        409 => Error::OutOfSequence(0),
        503 if text.trim() == Error::Sealed.to_string() => Error::Sealed,
        503 => Error::Unavailable(text),
        504 => Error::OutcomeUnknown(text),
        _ => Error::Fatal(text),
    })
}

/// Repeats a request until it succeeds, and returns the body. Some responses are dropped on purpose.
pub fn insist(client: &Client, method: &str, path: &str, body: &str) -> Result<String> {
    let mut nodes = (1..=BROKERS).cycle();
    wait::until(path, DEADLINE, || {
        match call(method, &client.address(nodes.next()?), path, body) {
            Err(Error::NotLeader(Some(leader))) => call(method, &leader, path, body).ok(),
            result => result.ok(),
        }
    })
}

/// Repeats `step` with its client and round while the faults hit a topic. Returns each client's rounds.
fn with_faults(
    fleet: &mut Fleet,
    topic: &str,
    leaders: &Leaders,
    step: impl Fn(u64, u64) -> Result<()> + Sync,
) -> Result<Vec<u64>> {
    let count = std::env::var("FAULTS").map_or(Ok(4), |text| text.parse())?;
    let rounds = [const { AtomicU64::new(0) }; CLIENTS as usize];
    let progress = || rounds.each_ref().map(|done| done.load(Relaxed));
    std::thread::scope(|scope| {
        let faults = std::sync::Arc::new(scope.spawn(|| {
            (0..count).try_for_each(|index| {
                let advance = || {
                    let before = progress();
                    let has_advanced = || {
                        progress()
                            .iter()
                            .zip(before)
                            .all(|(now, then)| *now > then + 2)
                    };
                    wait::until("progress", DEADLINE, || has_advanced().then_some(()))
                };
                advance()?;
                cause_fault(fleet, topic, leaders, index, advance)
            })
        }));
        let clients = Vec::from_iter((0..).zip(&rounds).map(|(client, done)| {
            let (faults, step) = (faults.clone(), &step);
            scope.spawn(move || {
                while !faults.is_finished() {
                    step(client, done.load(Relaxed))?;
                    done.fetch_add(1, Relaxed);
                }
                anyhow::Ok(())
            })
        }));
        clients
            .into_iter()
            .try_for_each(|client| client.join().unwrap())?;
        std::sync::Arc::into_inner(faults).unwrap().join().unwrap()
    })?;
    Ok(progress().into())
}

fn cause_fault(
    fleet: &mut Fleet,
    topic: &str,
    leaders: &Leaders,
    index: u64,
    advance: impl Fn() -> Result<()>,
) -> Result<()> {
    let led = || leaders.locate("0").filter(|leader| leader.node > 0);
    let leader = wait::until("a leader", DEADLINE, led)?;
    let node = u64::from(leader.node);
    let shard = format!("{topic}/{}", leader.number);
    let open = Vec::from_iter(
        leaders
            .ranges()
            .iter()
            .map(|range| format!("{topic}/{}", range.number)),
    );
    let ctl = fleet.center.ctl();
    match (index % 4, open.len()) {
        (0, _) => {
            fleet.kill(node)?;
            fleet.spawn(node)?;
            fleet.has_registered(node)?;
        }
        (1, 1) => drop(ctl.retry(&format!("shard split {shard}"), DEADLINE)?),
        (1, 2) => drop(ctl.retry(&format!("shard merge {}", open.join(" ")), DEADLINE)?),
        (2, _) => {
            fleet.processes[&node].signal(Signal::Pause)?;
            advance()?;
            fleet.processes[&node].signal(Signal::Resume)?;
        }
        _ => {
            // Repeated faults make all brokers suspect.
            (1..=BROKERS)
                .try_for_each(|node| ctl.output(&format!("broker uncordon {node}")).map(drop))?;
            ctl.retry(&format!("shard transfer {shard}"), DEADLINE)?;
        }
    }
    advance()
}

/// `tiny_broker` takes one record at a time, so a batch becomes one, and its sequence the number of the batch.
fn producer(leaders: Leaders) -> Producer {
    let batches = Mutex::new(HashMap::<u128, HashMap<u64, usize>>::new());
    Producer::idempotent(
        leaders,
        DEADLINE,
        move |Delivery {
                  address,
                  shard,
                  values,
                  sequence,
                  ..
              }| {
            let sequence = sequence.unwrap();
            let mut batches = batches.lock().unwrap();
            let known = batches.entry(sequence.producer).or_default();
            let next = known.len();
            let number = known.entry(sequence.number).or_insert(next);
            let path = format!(
                "events?shard={shard}&producer={}&sequence={number}",
                sequence.producer as u64
            );
            let body = String::from_utf8(values.concat()).unwrap();
            let sent = tokio::task::spawn_blocking(move || call("POST", &address, &path, &body));
            async { sent.await.unwrap().map(|_| 0) }
        },
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_writes_no_duplicate_and_no_gap() -> Result<()> {
    const RECORDS: u64 = 10;
    let data = TempDir::new_in(binary::scratch()?)?;
    let (mut fleet, client) = Fleet::start(data.path())?;
    fleet
        .center
        .ctl()
        .run("group create events --shards 1 --elastic")?;
    let center = placement_client::Client::new([fleet.center.url()])?;
    let leaders = center.leaders(cluster("tiny", "main"), "events").await?;
    let producer = producer(leaders.clone());
    let runtime = tokio::runtime::Handle::current();
    let rounds = with_faults(&mut fleet, "events", &leaders, |key, round| {
        let send = |index| {
            producer.send(
                key.to_string(),
                format!("{key}:{} ", round * RECORDS + index),
            )
        };
        runtime.block_on(try_join_all((0..RECORDS).map(send)))?;
        Ok(())
    })?;
    let mut counts = vec![0; rounds.len()];
    for shard in 0..=leaders
        .ranges()
        .iter()
        .map(|range| range.number)
        .max()
        .context("a shard")?
    {
        let mut offset = 0;
        while let batch = insist(
            &client,
            "GET",
            &format!("events/{shard}?offset={offset}"),
            "",
        )?
        .parse::<Value>()?
            && let Some(records) = batch["records"]
                .as_array()
                .filter(|records| !records.is_empty())
        {
            offset += records.len();
            for record in records
                .iter()
                .filter_map(Value::as_str)
                .flat_map(str::split_whitespace)
            {
                let (key, number) = record.split_once(':').context("a record")?;
                let count = &mut counts[key.parse::<usize>()?];
                assert_eq!(number.parse(), Ok(*count), "of key {key} in shard {shard}");
                *count += 1;
            }
        }
    }
    println!("{counts:?} records, each once");
    ensure!(
        counts
            .into_iter()
            .eq(rounds.into_iter().map(|rounds| rounds * RECORDS))
    );
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn increments_of_the_store_are_linearizable() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let program = Some(binary::example("tiny_store")?);
        let launches = (1..=BROKERS).map(|node| {
            (
                node,
                Launch {
                    program: program.clone(),
                    ..Launch::default()
                },
            )
        });
        let (mut fleet, client) = Fleet::start_with(data.path(), launches.collect())?;
        fleet.add_topic("counters")?;
        let center = placement_client::Client::new([fleet.center.url()])?;
        let leaders = center.leaders(cluster("store", "main"), "counters").await?;
        // When each value was asked for and returned, by increments and then by reads.
        let history = Mutex::new(BTreeMap::<(u64, &str), Vec<[Instant; 2]>>::new());
        let rounds = with_faults(&mut fleet, "counters", &leaders, |producer, round| {
            // For frequent snapshots.
            insist(&client, "PUT", "counters/padding", &"x".repeat(100_000))?;
            for (kind, method, query) in [
                (
                    "increment",
                    "POST",
                    format!("?producer={producer}&sequence={round}"),
                ),
                ("read", "GET", String::new()),
            ] {
                let began = Instant::now();
                let value = insist(&client, method, &format!("counters/0{query}"), "")?.parse()?;
                history
                    .lock()
                    .unwrap()
                    .entry((value, kind))
                    .or_default()
                    .push([began, Instant::now()]);
            }
            Ok(())
        })?;
        let history = history.into_inner()?;
        let total: u64 = rounds.iter().sum();
        ensure!(
            history
                .keys()
                .filter(|(_, kind)| *kind == "increment")
                .map(|(value, _)| *value)
                .eq(1..=total)
        );
        let mut latest_start = None;
        for (operation, times) in history {
            ensure!(
                times.iter().all(|[_, ended]| Some(*ended) >= latest_start),
                "{operation:?} ends before an earlier one begins"
            );
            latest_start = latest_start.max(times.iter().map(|[began, _]| *began).max());
        }
        let ctl = fleet.center.ctl();
        ctl.run(&format!("broker uncordon {BROKERS}"))?;
        ctl.retry(
            &format!("shard move counters/0 --from 1 --to {BROKERS}"),
            DEADLINE,
        )?;
        fleet.transfer("counters", BROKERS)?;
        assert_eq!(insist(&client, "GET", "counters/0", "")?, total.to_string());
        println!("{total} increments");
        Ok(())
    }
}

mod stress {
    use super::*;

    #[test]
    fn copied_replica_accepts_the_new_producers_that_its_leader_would() -> Result<()> {
        const PRODUCERS: u64 = 600;
        let data = TempDir::new_in(binary::scratch()?)?;
        let (fleet, client) = Fleet::start(data.path())?;
        let ctl = fleet.center.ctl();
        let write = |producer: u64, sequence: u64| {
            let path = format!("orders?shard=0&producer={producer}&sequence={sequence}");
            let is_final = |(status, _): &(u16, String)| !matches!(status, 307 | 503 | 504);
            wait::until("a response", DEADLINE, || {
                (1..=BROKERS)
                    .filter_map(|node| client.ask(node, &path, Some("x")).ok())
                    .find(is_final)
            })
        };
        let write_all = |first: u64, sequences: std::ops::Range<u64>| {
            std::thread::scope(|scope| {
                let threads = Vec::from_iter((0..8).map(|thread| {
                    let sequences = sequences.clone();
                    scope.spawn(move || {
                        let producers = (thread..PRODUCERS)
                            .step_by(8)
                            .map(|index| first + 10 * index);
                        let writes = producers.flat_map(|producer| {
                            sequences.clone().map(move |sequence| (producer, sequence))
                        });
                        writes
                            .filter(|(producer, sequence)| {
                                write(*producer, *sequence).unwrap().0 != 200
                            })
                            .count()
                    })
                }));
                threads
                    .into_iter()
                    .map(|thread| thread.join().unwrap())
                    .sum::<usize>()
            })
        };
        // A copy begins with the leader's table only if the log no longer begins at 0.
        fleet.transfer_to(1)?;
        ensure!(write(1, 0)?.0 == 200);
        ctl.run("group settings orders retention=1s")?;
        client.sees_all_expire()?;
        ctl.run("group settings orders --remove retention")?;
        assert_eq!(write_all(10, 0..7), 0);
        ctl.retry("shard move orders/0 --from 2 --to 4", DEADLINE)?;
        fleet.transfer_to(4)?;
        assert_eq!(write_all(15, 0..1), 0, "new producers are refused");
        Ok(())
    }
}
