//! A `tiny_broker` whose log has 100,000 segments, beside one whose log is empty. Each unlink takes 2 ms.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use harness::process::Process;
use harness::usage::Usage;
use harness::{Server, binary, logs, ports, wait};
use serde_json::Value;

use super::{DEADLINE, Flags, MIB};

/// The id of the first topic, which has the segments.
const GROUP: u32 = 1;
const SHARDS: u32 = 500;
const SEGMENTS_PER_SHARD: u64 = 200;
const RECORD_BYTES: usize = 256 << 10;
const RECORDS: usize = 1_024;
/// How long another topic is written to after the deletion has begun.
const DELETION_TIME: Duration = Duration::from_secs(20);

struct Lone {
    process: Option<Process>,
    center: Server,
    ports: [u16; 2],
    agent: ureq::Agent,
}

impl Lone {
    fn with_segments(per_shard: u64) -> Result<Lone> {
        let mut lone = Lone {
            process: None,
            center: Server::center()?,
            ports: ports::several()?,
            agent: ureq::Agent::new_with_defaults(),
        };
        binary::compile_preload("tests/broker/slow_unlink.c", &lone.preload())?;
        lone.spawn()?;
        let ctl = lone.center.ctl();
        for (topic, shards) in [("large", SHARDS), ("other", 1)] {
            ctl.retry(
                &format!("group create {topic} --shards {shards} --replicas 1"),
                DEADLINE,
            )?;
        }
        let shard: Value = serde_json::from_str(&ctl.run("shard show large/0 -o json")?)?;
        let epoch = shard["leader_epoch"].as_u64().context("an epoch")?;
        lone.kill()?;
        logs::add_segments(&lone.data(), GROUP, SHARDS, epoch, per_shard)?;
        Ok(lone)
    }

    fn data(&self) -> PathBuf {
        self.center.dir().join("broker")
    }

    fn preload(&self) -> PathBuf {
        self.center.dir().join("slow_unlink.so")
    }

    /// Starts the broker, and returns how long it takes to open its log and register.
    fn spawn(&mut self) -> Result<Duration> {
        let [http, replication] = self.ports;
        let line = format!(
            "--node 1 --listen 127.0.0.1:{http} --replication 127.0.0.1:{replication} --center {}",
            self.center.endpoint()
        );
        let mut command = Command::new(binary::example("tiny_broker")?);
        command.args(line.split(' ')).arg("--data").arg(self.data());
        command.env("LD_PRELOAD", self.preload());
        let output = self.center.dir().join("broker.out");
        std::fs::write(&output, "")?;
        let began = Instant::now();
        let process = self
            .process
            .insert(Process::spawn("broker", command, &output)?);
        wait::until("the registration", DEADLINE, || {
            process
                .printed()
                .contains("registered, epoch")
                .then_some(())
        })?;
        Ok(began.elapsed())
    }

    fn kill(&mut self) -> Result<()> {
        self.process
            .take()
            .map_or(Ok(()), |mut process| process.kill())
    }

    fn usage(&self) -> Result<Usage> {
        Usage::of(self.process.as_ref().context("a broker")?.pid())
    }

    /// The time until the other topic has acknowledged `value`.
    fn write(&self, value: &str) -> Result<Duration> {
        let (url, began) = (
            format!("http://127.0.0.1:{}/other", self.ports[0]),
            Instant::now(),
        );
        wait::until("a write", DEADLINE, || {
            self.agent
                .post(&url)
                .send(value)
                .ok()?
                .body_mut()
                .read_to_vec()
                .ok()
        })?;
        Ok(began.elapsed())
    }

    /// Disk bytes for each byte, p99 in milliseconds, resident MiB, and the seconds of a start after a kill.
    fn measure(&mut self) -> Result<[f64; 4]> {
        let start = self.spawn()?;
        let value = "7".repeat(RECORD_BYTES);
        self.write(&value)?;
        let before = self.usage()?;
        let mut times: Vec<_> = (0..RECORDS)
            .map(|_| self.write(&value))
            .collect::<Result<_>>()?;
        times.sort_unstable();
        let after = self.usage()?;
        self.kill()?;
        Ok([
            (after.written_bytes - before.written_bytes) as f64 / (RECORDS * RECORD_BYTES) as f64,
            times[RECORDS * 99 / 100].as_secs_f64() * 1_000.0,
            after.resident_bytes as f64 / MIB,
            start.as_secs_f64(),
        ])
    }

    /// The other topic's longest pause after the large one was deleted.
    fn delete(&mut self) -> Result<Duration> {
        self.spawn()?;
        self.write("small")?;
        std::thread::scope(|scope| {
            let ctl = self.center.ctl();
            let deleting = scope.spawn(move || ctl.run("group delete large --yes"));
            let (began, mut longest) = (Instant::now(), Duration::ZERO);
            while began.elapsed() < DELETION_TIME {
                longest = longest.max(self.write("small")?);
            }
            deleting
                .join()
                .ok()
                .context("the deletion has panicked")??;
            self.kill().map(|()| longest)
        })
    }
}

pub fn compare(flags: &Flags) -> Result<()> {
    let mut logs = [
        Lone::with_segments(SEGMENTS_PER_SHARD)?,
        Lone::with_segments(0)?,
    ];
    let mut rounds = [Vec::new(), Vec::new()];
    for _ in 0..flags.rounds {
        for (log, rounds) in logs.iter_mut().zip(&mut rounds) {
            rounds.push(log.measure()?);
        }
    }
    let segments = u64::from(SHARDS) * SEGMENTS_PER_SHARD;
    let names = [
        "disk bytes for each byte",
        "p99 in ms",
        "resident MiB",
        "seconds of a start",
    ];
    for (index, name) in names.into_iter().enumerate() {
        let [large, empty] = rounds.each_mut().map(|rounds| {
            rounds.sort_by(|one, other| one[index].total_cmp(&other[index]));
            rounds[rounds.len() / 2][index]
        });
        println!("| {segments} segments, and none: {name} | {large:.2}, {empty:.2} |");
    }
    let [large, empty] = logs.each_mut().map(Lone::delete);
    println!(
        "| {segments} segments, and none: another topic's longest pause during their deletion | {:.0?}, {:.0?} |",
        large?, empty?
    );
    Ok(())
}
