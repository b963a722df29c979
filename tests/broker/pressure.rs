//! Brokers that are alive, but slow, overloaded or short of descriptors.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::brokers::Brokers;
use harness::cluster::{Cluster, Plan};
use harness::usage::Usage;
use harness::{binary, wait};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tempfile::TempDir;
use tokio::time::Instant;

use super::DEADLINE;
use super::tiny::{Client, Fleet, Launch, beside};

const MIB: usize = 1 << 20;
const DESCRIPTORS: u64 = 400;

/// A fleet on `slow_disk.c`. Broker 1 leads the topics `busy` and `quiet`.
pub struct Slow {
    pub fleet: Fleet,
    pub client: Client,
    data: TempDir,
}

#[derive(Clone, Copy)]
pub enum Disk {
    SyncMs(u64),
    BytesPerSecond(usize),
    ReadMs(u64),
}

pub fn preloading(library: &std::path::Path, name: &str, value: impl ToString) -> Launch {
    let environment = vec![
        ("LD_PRELOAD".to_owned(), library.display().to_string()),
        (name.to_owned(), value.to_string()),
    ];
    Launch {
        environment,
        ..Launch::default()
    }
}

impl Slow {
    pub fn start() -> Result<Slow> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let library = data.path().join("slow_disk.so");
        binary::compile_preload("tests/broker/slow_disk.c", &library)?;
        let launches = (1..=3).map(|node| {
            let settings = data.path().join(format!("disk{node}"));
            (node, preloading(&library, "SLOW_DISK", settings.display()))
        });
        let (fleet, client) = Fleet::start_with(data.path(), launches.collect())?;
        for topic in ["busy", "quiet"] {
            fleet.add_topic(topic)?;
            wait::until("a write", DEADLINE, || write(&client, topic, 1).ok())?;
        }
        Ok(Slow {
            fleet,
            client,
            data,
        })
    }

    pub fn set(&self, node: u64, disk: Disk) -> Result<()> {
        let text = match disk {
            Disk::SyncMs(time) => format!("{time} 0 0"),
            Disk::BytesPerSecond(rate) => format!("0 {rate} 0"),
            Disk::ReadMs(time) => format!("0 0 {time}"),
        };
        // The broker may read the file at any time.
        let path = self.data.path().join(format!("disk{node}"));
        std::fs::write(path.with_extension("new"), text)?;
        Ok(std::fs::rename(path.with_extension("new"), path)?)
    }
}

fn write(client: &Client, topic: &str, bytes: usize) -> Result<()> {
    let (status, text) = client.ask(1, topic, Some(&"x".repeat(bytes)))?;
    ensure!(status == 200, "{status}: {text}");
    Ok(())
}

/// Many appends to `quiet` must end before the first `request` does.
fn is_overtaken(
    client: &Client,
    threads: usize,
    request: impl Fn() + Sync,
    then: impl Fn() -> Result<()>,
) -> Result<()> {
    let ended = AtomicU64::new(0);
    let counted = || {
        request();
        ended.fetch_add(1, Relaxed);
    };
    beside(threads, counted, || {
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(3) {
            write(client, "quiet", 1)?;
        }
        write(client, "quiet", 1)?;
        let ended = ended.load(Relaxed);
        then()?;
        ensure!(ended == 0, "the appends have waited");
        Ok(())
    })
}

/// Returns the clients, once the broker has had time to accept them.
async fn use_up_descriptors(pid: u32, address: &str) -> Result<Vec<TcpStream>> {
    let limit = Rlimit {
        current: Some(DESCRIPTORS),
        maximum: Some(DESCRIPTORS),
    };
    prlimit(Pid::from_raw(pid as i32), Resource::Nofile, limit)?;
    let idle = (0..DESCRIPTORS + 26)
        .map(|_| TcpStream::connect(address))
        .collect::<Result<_, _>>()?;
    wait::rest(Duration::from_secs(1)).await;
    Ok(idle)
}

#[tokio::test]
async fn idle_clients_keep_no_follower_out_of_a_shared_port() -> Result<()> {
    let center = Cluster::start(Plan {
        size: 1,
        ..Plan::default()
    })?;
    let mut brokers = Brokers::under(&center)?;
    (1..=3).try_for_each(|node| brokers.add(node, ""))?;
    brokers.create_group("orders", 1)?;
    let shard = || center.get_json(1, "/v1/clusters/example:test/shards/orders/0");
    let leader = shard()?["leader"].as_u64().context("a leader")? as u32;
    let follower = leader % 3 + 1;
    brokers.stop(follower, DEADLINE)?;
    let address = shard()?["address"]
        .as_str()
        .context("an address")?
        .to_owned();
    let _idle = use_up_descriptors(brokers.process(leader)?.pid(), &address).await?;
    brokers.start(follower)?;
    wait::until("three in sync", DEADLINE, || {
        shard().ok()?["isr"].get(2).map(drop)
    })?;
    ensure!(shard()?["leader"] == leader);
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn cold_reads_delay_no_append() -> Result<()> {
        let slow = Slow::start()?;
        let client = &slow.client;
        // By the end of the second checkpoint, the records of the first have left the memory.
        (0..45).try_for_each(|_| write(client, "busy", MIB))?;
        slow.set(1, Disk::ReadMs(8_000))?;
        let read = || assert_eq!(client.ask(1, "busy/0", None).unwrap().0, 200);
        is_overtaken(client, 16, read, || slow.set(1, Disk::ReadMs(0)))
    }

    #[test]
    fn large_record_on_a_slow_link_delays_no_other_topic() -> Result<()> {
        let Slow { fleet, client, .. } = &Slow::start()?;
        // `tiny_broker` takes up to 2 MiB. This record needs as long here as 16 MiB at 20 Mbit/s.
        for follower in [2, 3] {
            fleet.network.throttle(1, follower, 200_000);
        }
        let epoch = fleet.shard("busy")?["shard_epoch"].clone();
        is_overtaken(
            client,
            1,
            || write(client, "busy", 3 * MIB / 2).unwrap(),
            || Ok(()),
        )?;
        ensure!(fleet.shard("busy")?["shard_epoch"] == epoch);
        Ok(())
    }

    #[test]
    fn slow_follower_is_reported_and_leaves_the_isr_if_min_isr_allows() -> Result<()> {
        let slow = Slow::start()?;
        let Slow { fleet, client, .. } = &slow;
        fleet.center.ctl().run("group update quiet --min-isr 3")?;
        slow.set(3, Disk::SyncMs(3_000))?;
        beside(
            1,
            || write(client, "busy", 1).unwrap(),
            || {
                fleet.shows("cluster health", "broker 3, is much slower")?;
                fleet.has_in_sync("busy", 2)?;
                write(client, "quiet", 1)
            },
        )?;
        slow.set(3, Disk::SyncMs(0))?;
        fleet.has_in_sync("busy", 3)
    }

    #[tokio::test]
    async fn idle_clients_leave_descriptors_for_the_log() -> Result<()> {
        let Slow { fleet, client, .. } = &Slow::start()?;
        fleet.center.ctl().run("group update busy --min-isr 3")?;
        let _idle = use_up_descriptors(fleet.processes[&2].pid(), &client.address(2)).await?;
        (0..45).try_for_each(|_| write(client, "busy", MIB))?;
        fleet.has_printed(2, "for lack of file descriptors")
    }

    #[test]
    fn hung_name_lookup_does_not_spoil_a_shutdown() -> Result<()> {
        let Slow { fleet, data, .. } = &mut Slow::start()?;
        let library = data.path().join("resolver.so");
        binary::compile_preload("tests/center/network/slow_resolver.c", &library)?;
        for (node, lookup_ms) in [(1, 0), (3, 600_000), (2, 0)] {
            fleet.stop(node)?;
            let name = fleet.network.addresses()[&node].replace("127.0.0.1", "broker.slow.test");
            let mut launch = preloading(&library, "LOOKUP_MS", lookup_ms);
            launch.replication = (node == 2).then_some(name);
            fleet.launches.insert(node, launch);
            fleet.spawn(node)?;
            fleet.has_in_sync("busy", 3)?;
        }
        fleet.transfer("busy", 2)?;
        fleet.has_in_sync("busy", 2)?;
        fleet.stop(3)
    }
}

mod stress {
    use super::*;

    #[test]
    fn overload_is_refused_while_other_topics_go_on() -> Result<()> {
        let slow = Slow::start()?;
        let Slow { fleet, client, .. } = &slow;
        (1..=3).try_for_each(|node| slow.set(node, Disk::BytesPerSecond(8 * MIB)))?;
        let epoch = fleet.shard("busy")?["shard_epoch"].clone();
        let value = "x".repeat(MIB);
        let statuses = Mutex::new(BTreeMap::<u16, u64>::new());
        let produce = || {
            let status = client.ask(1, "busy", Some(&value)).unwrap_or_default().0;
            *statuses.lock().unwrap().entry(status).or_default() += 1;
        };
        beside(100, produce, || {
            let began = Instant::now();
            while began.elapsed() < Duration::from_secs(25) {
                write(client, "quiet", 1)?;
            }
            Ok(())
        })?;
        let statuses = statuses.into_inner()?;
        ensure!(statuses.keys().eq(&[200, 503]), "{statuses:?}");
        ensure!(fleet.shard("busy")?["shard_epoch"] == epoch);
        fleet.shows("cluster health", "it refuses appends")?;
        let peak = Usage::of(fleet.processes[&1].pid())?.peak_bytes >> 20;
        ensure!(peak < 350, "{peak} MiB");
        Ok(())
    }

    #[test]
    fn follower_with_slow_syncs_catches_up() -> Result<()> {
        const RECORD_BYTES: usize = 128 << 10;
        const INTERVAL: Duration = Duration::from_micros(15_625);
        let mut slow = Slow::start()?;
        slow.set(3, Disk::SyncMs(80))?;
        let Slow { fleet, client, .. } = &mut slow;
        fleet.stop(3)?;
        (0..40).try_for_each(|_| write(client, "busy", MIB))?;
        let began = Instant::now();
        let sent = AtomicU64::new(0);
        let produce = || {
            let due = began + INTERVAL * sent.fetch_add(1, Relaxed) as u32;
            let _ = wait::until("its turn", DEADLINE, || {
                (Instant::now() >= due).then_some(())
            });
            let _ = write(client, "busy", RECORD_BYTES);
        };
        beside(16, produce, || {
            fleet.spawn(3)?;
            fleet.has_in_sync("busy", 3)
        })
    }
}
