//! What a `tiny_broker` costs that pauses for a little more than the limit of silence, again and again. The baseline
//! runs at the same time.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result};
use harness::Cluster;
use harness::examples::Examples;
use harness::process::Signal;

use crate::Flags;
use crate::failover::{FEW_SHARDS, programs};
use crate::writes::Writer;

const VICTIM: u32 = 1;
const PAUSE: Duration = Duration::from_millis(1_200);
const PERIOD: Duration = Duration::from_secs(30);
/// A write that takes longer counts as unavailability.
const SLOW_WRITE: Duration = Duration::from_millis(100);
const ISR_CHANGE: &str = "the ISR is";

struct Subject {
    writer: Writer,
    examples: Examples,
}

impl Subject {
    /// Gives the victim a leadership, which an earlier pause may have cost it.
    fn prepare(&self) -> Result<()> {
        self.examples.await_replicas()?;
        self.examples.transfer(0, VICTIM)?;
        sleep(PAUSE);
        self.writer.collect().map(drop)
    }

    /// Pauses the victim once. Returns the unavailability of the worst shard in that period.
    fn period(&mut self) -> Result<Duration> {
        let process = self.examples.process(VICTIM)?;
        process.signal(Signal::Pause)?;
        sleep(PAUSE);
        process.signal(Signal::Resume)?;
        sleep(PERIOD - PAUSE);
        let mut by_shard = BTreeMap::<u32, Duration>::new();
        for write in self.writer.collect()? {
            if write.time > SLOW_WRITE {
                *by_shard.entry(write.shard).or_default() += write.time;
            }
        }
        by_shard.into_values().max().context("a slow write")
    }
}

/// The unavailability of the first pause, its mean in the later ones, and their changes of ISRs.
fn measure(examples: Examples, repeats: usize) -> Result<(Duration, Duration, usize)> {
    let mut subject = Subject {
        writer: Writer::new(&examples, FEW_SHARDS)?,
        examples,
    };
    subject.writer.start();
    subject.prepare()?;
    let first = subject.period()?;
    subject.prepare()?;
    let changes = subject.examples.count_printed(ISR_CHANGE);
    let later = (0..repeats).map(|_| subject.period());
    let mean = later.sum::<Result<Duration>>()? / repeats as u32;
    let changes = subject.examples.count_printed(ISR_CHANGE) - changes;
    Ok((first, mean, changes))
}

pub(crate) fn compare(flags: &Flags) -> Result<()> {
    let programs = programs(flags)?;
    let results = std::thread::scope(|scope| {
        let threads = Vec::from_iter(programs.into_iter().map(|program| {
            scope.spawn(|| {
                let examples = Examples::start(Cluster::three()?, program, FEW_SHARDS)?;
                measure(examples, flags.faults)
            })
        }));
        let results = threads.into_iter().map(|thread| thread.join().unwrap());
        results.collect::<Result<Vec<_>>>()
    })?;
    for (build, (first, mean, changes)) in ["this build", "the baseline"].iter().zip(results) {
        println!(
            "| a pause of {PAUSE:?} every {PERIOD:?}, {build}: unavailability in the first, mean of the next {}, their changes of ISRs | {:.2} s, {:.2} s, {changes} |",
            flags.faults,
            first.as_secs_f64(),
            mean.as_secs_f64(),
        );
    }
    Ok(())
}
