//! Idempotent appends and linearizable reads on `tiny_broker`, for the tests of silent faults.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::examples::{Examples, GROUP};
use harness::wait;
use serde_json::Value;

use super::DEADLINE;
use super::crashes::{SHARDS, addresses, insist};

const WRITE_INTERVAL: Duration = Duration::from_millis(20);
const READ_INTERVAL: Duration = Duration::from_millis(100);
/// Short, so that a broker that resumes finds a read that has begun after its successor's first appends.
const READ_TIME: Duration = Duration::from_millis(700);

/// The log of one shard, in which each record is its own offset.
#[derive(Default)]
struct Log {
    shard: u32,
    acknowledged: AtomicU64,
    reads: AtomicU64,
}

/// Checks the records of a response to a read at `offset`, and returns their number.
fn check_page(page: &str, offset: u64) -> Result<u64> {
    let parsed: Value = page.parse()?;
    let records = parsed["records"].as_array().context("records")?;
    let mut placed = records.iter().zip(offset..);
    ensure!(
        placed.all(|(record, offset)| record.as_str() == Some(&offset.to_string())),
        "other records from offset {offset} on: {page}"
    );
    Ok(records.len() as u64)
}

impl Log {
    fn append(&self, addresses: &[String]) -> Result<()> {
        let (shard, sequence) = (self.shard, self.acknowledged.load(Relaxed));
        let path = format!("?shard={shard}&producer=1&sequence={sequence}");
        let written: Value = insist(addresses, &path, Some(&sequence.to_string()))?.parse()?;
        ensure!(
            written["offset"] == sequence,
            "sequence {sequence} gets {written}"
        );
        self.acknowledged.fetch_add(1, Relaxed);
        Ok(())
    }

    /// Asks one broker for the last acknowledged record. The broker may refuse or redirect, but not deny that record.
    fn read_last(&self, agent: &ureq::Agent, address: &str) -> Result<()> {
        let Some(last) = self.acknowledged.load(Relaxed).checked_sub(1) else {
            return Ok(());
        };
        let url = format!("http://{address}/{GROUP}/{}?offset={last}", self.shard);
        let response = agent.get(&url).call().and_then(|mut response| {
            let text = response.body_mut().read_to_string()?;
            Ok((response.status().as_u16(), text))
        });
        match response {
            Ok((307 | 404 | 503 | 504, _)) | Err(_) => {}
            Ok((status, text)) => {
                ensure!(
                    status == 200 && check_page(&text, last)? > 0,
                    "{url} is stale: {status}, {text}"
                );
                self.reads.fetch_add(1, Relaxed);
            }
        }
        Ok(())
    }

    /// Checks that the log has the acknowledged records, each once, and no others.
    fn check(&self, addresses: &[String]) -> Result<()> {
        let (shard, acknowledged) = (self.shard, self.acknowledged.load(Relaxed));
        let mut end = 0;
        while end <= acknowledged
            && let page = insist(addresses, &format!("/{shard}?offset={end}"), None)?
            && let count @ 1.. = check_page(&page, end)?
        {
            end += count;
        }
        ensure!(
            end == acknowledged,
            "shard {shard} has {end} of {acknowledged} records"
        );
        Ok(())
    }
}

/// Appends to each shard with a sequence, and reads its end at every broker, while `faults` runs. `faults` gets a
/// function that waits for new records in all shards.
pub(super) fn append_during(
    examples: &mut Examples,
    faults: impl FnOnce(&mut Examples, &dyn Fn() -> Result<()>) -> Result<()>,
) -> Result<()> {
    let (addresses, has_ended) = (addresses(examples), AtomicBool::new(false));
    let logs = Vec::from_iter((0..SHARDS).map(|shard| Log {
        shard,
        ..Log::default()
    }));
    let repeat = |interval, step: &mut dyn FnMut() -> Result<()>| {
        while !has_ended.load(Relaxed) {
            step()?;
            wait::pace(interval);
        }
        anyhow::Ok(())
    };
    let write = |log: &Log| {
        let mut addresses = addresses.clone();
        repeat(WRITE_INTERVAL, &mut || {
            addresses.rotate_left(1);
            log.append(&addresses)
        })
    };
    let read = |log: &Log, address: &str| {
        let config = ureq::Agent::config_builder().max_redirects(0);
        let config = config.http_status_as_error(false);
        let agent = config.timeout_global(Some(READ_TIME)).build().new_agent();
        repeat(READ_INTERVAL, &mut || log.read_last(&agent, address))
    };
    let counts = || logs.iter().map(|log| log.acknowledged.load(Relaxed));
    let progress = || {
        let before = Vec::from_iter(counts());
        let has_advanced = || counts().zip(&before).all(|(now, then)| now > then + 1);
        wait::until("progress", DEADLINE, || has_advanced().then_some(()))
    };
    std::thread::scope(|scope| {
        let mut clients = Vec::new();
        for log in &logs {
            clients.push(scope.spawn(|| write(log)));
            for address in &addresses {
                clients.push(scope.spawn(|| read(log, address)));
            }
        }
        let result = progress().and_then(|()| faults(examples, &progress));
        has_ended.store(true, Relaxed);
        clients
            .into_iter()
            .try_for_each(|client| client.join().unwrap())
            .and(result)
    })?;
    logs.iter().try_for_each(|log| log.check(&addresses))?;
    let reads: u64 = logs.iter().map(|log| log.reads.load(Relaxed)).sum();
    let records: u64 = counts().sum();
    println!("{records} records, each once, and {reads} reads, none stale");
    Ok(())
}
