//! Increments without a sequence, through brokers of `tiny_store` that do not lead. `FAULTS` sets the number of faults.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use harness::process::Signal;
use harness::{binary, wait};
use tempfile::TempDir;

use super::DEADLINE;
use super::tiny::{BROKERS, Client, Fleet, Launch, beside};

const TABLE: &str = "table";
/// Long enough for a write to be on its way.
const HOLD_TIME: Duration = Duration::from_millis(300);

/// A counter that one client increments through one broker.
#[derive(Default)]
struct Counter {
    value: AtomicU64,
    /// The increments since `value` whose outcome the client does not know.
    in_doubt: AtomicU64,
    /// All responses that have said so.
    unknown_outcomes: AtomicU64,
}

impl Counter {
    fn increment(&self, client: &Client, node: u64) -> Result<()> {
        match client.ask(node, &format!("{TABLE}/{node}"), Some("")) {
            Ok((200, text)) => {
                let value = text.parse()?;
                let least = self.value.swap(value, Relaxed) + 1;
                let expected = least..=least + self.in_doubt.swap(0, Relaxed);
                ensure!(
                    expected.contains(&value),
                    "{value} through broker {node}, not {expected:?}"
                );
            }
            Ok((503, _)) => {}
            Ok((504, _)) => {
                self.unknown_outcomes.fetch_add(1, Relaxed);
                self.in_doubt.fetch_add(1, Relaxed);
            }
            Ok(response) => bail!("{response:?}"),
            Err(error) if error.to_string().contains("refused") => pass(HOLD_TIME)?,
            Err(_) => _ = self.in_doubt.fetch_add(1, Relaxed),
        }
        Ok(())
    }
}

fn pass(time: Duration) -> Result<()> {
    let began = std::time::Instant::now();
    wait::until("a pause", DEADLINE, || {
        (began.elapsed() > time).then_some(())
    })
}

/// Causes and ends one fault of the leader, of a broker that relays to it, or of the link between the two.
fn cause_fault(fleet: &mut Fleet, index: u64) -> Result<()> {
    let leader = wait::until("a leader", DEADLINE, || {
        fleet.shard(TABLE).ok()?["leader"].as_u64()
    })?;
    let relay = (leader + index / 6 % (BROKERS - 1)) % BROKERS + 1;
    match index % 6 {
        kind @ (0 | 1) => {
            let node = if kind == 0 { leader } else { relay };
            fleet.kill(node)?;
            fleet.spawn(node)
        }
        // The leader applies the write, and its response is lost.
        2 => {
            fleet.network.hold(leader, relay);
            pass(HOLD_TIME)?;
            fleet.network.sever(leader, relay);
            fleet.network.heal();
            Ok(())
        }
        3 => {
            fleet.network.hold(leader, relay);
            pass(HOLD_TIME)?;
            fleet.kill(leader)?;
            fleet.network.heal();
            fleet.spawn(leader)
        }
        4 => {
            fleet.stop(leader)?;
            fleet.spawn(leader)
        }
        _ => {
            let process = fleet.processes.get_mut(&relay).context("a broker")?;
            process.signal(Signal::Pause)?;
            pass(3 * HOLD_TIME)?;
            process.signal(Signal::Resume)
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn relayed_increments_count_once() -> Result<()> {
        let faults = std::env::var("FAULTS").map_or(Ok(6), |text| text.parse())?;
        let data = TempDir::new_in(binary::scratch()?)?;
        let program = binary::example("tiny_store")?;
        let launches = (1..=BROKERS).map(|node| {
            let program = Some(program.clone());
            (
                node,
                Launch {
                    program,
                    ..Launch::default()
                },
            )
        });
        let (mut fleet, client) = Fleet::start_with(data.path(), launches.collect())?;
        fleet.add_topic(TABLE)?;
        let counters: [Counter; BROKERS as usize] = Default::default();
        let progress = || {
            let before = counters
                .each_ref()
                .map(|counter| counter.value.load(Relaxed));
            let mut pairs = counters.iter().zip(before);
            pairs.try_for_each(|(counter, then)| {
                wait::until("progress", DEADLINE, || {
                    (counter.value.load(Relaxed) > then + 1).then_some(())
                })
            })
        };
        let (threads, violation) = (AtomicU64::new(0), std::sync::OnceLock::new());
        thread_local!(static NODE: std::cell::OnceCell<u64> = const { std::cell::OnceCell::new() });
        let increment = || {
            let node = NODE.with(|own| *own.get_or_init(|| threads.fetch_add(1, Relaxed) + 1));
            if let Err(error) = counters[node as usize - 1].increment(&client, node) {
                let _ = violation.set(error);
            }
        };
        for index in 0..faults {
            threads.store(0, Relaxed);
            beside(counters.len(), increment, || {
                progress()?;
                cause_fault(&mut fleet, index)?;
                progress()?;
                fleet.has_in_sync(TABLE, 3)
            })?;
            ensure!(violation.get().is_none(), "fault {index}: {violation:?}");
        }
        let sum = |field: fn(&Counter) -> &AtomicU64| -> u64 {
            counters
                .iter()
                .map(|counter| field(counter).load(Relaxed))
                .sum()
        };
        println!(
            "{} increments through {faults} faults; {} responses with an unknown outcome",
            sum(|counter| &counter.value),
            sum(|counter| &counter.unknown_outcomes)
        );
        Ok(())
    }
}
