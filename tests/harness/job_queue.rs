//! A state machine of work queues, for the tests and the benchmark of versions and of waiting questions.
//!
//! The commands are `put QUEUE JOB DELAY_MS`, `take QUEUE` and `next`, which begins a new round. Version 1 of the
//! program adds `clear`. The waiting question is `QUEUE ROUND`.

use std::collections::{BTreeMap, BTreeSet};

use placement_broker::{Anywhere, Bytes, Error, Record, ShardId, Snapshot, StateMachine, Wake};

/// The answer to all callers that wait in an earlier round.
const NEXT_ROUND: &str = "next";

/// Whether a [`JobQueue`] says which questions its commands have changed.
#[derive(Clone, Debug, PartialEq)]
pub enum Changes {
    /// The queue lists the changed questions, and has these to report.
    Listed(Vec<Bytes>),
    /// The queue leaves that to the library.
    Unlisted,
}

/// The state machine, as the given version of its program has it.
#[derive(Clone, Debug, PartialEq)]
pub struct JobQueue<const VERSION: u32> {
    /// The jobs of each queue, with the times from which they can be taken.
    queues: BTreeMap<String, BTreeSet<(u64, u64)>>,
    round: u64,
    changes: Changes,
}

impl<const VERSION: u32> JobQueue<VERSION> {
    /// A state without jobs.
    pub fn new(changes: Changes) -> Self {
        JobQueue {
            queues: BTreeMap::new(),
            round: 0,
            changes,
        }
    }

    fn mark(&mut self, queue: &str) {
        if let Changes::Listed(changed) = &mut self.changes {
            changed.push(format!("{queue} {}", self.round).into());
        }
    }

    fn execute(&mut self, command: &str, time_ms: u64) -> Option<u64> {
        match Vec::from_iter(command.split(' '))[..] {
            ["put", queue, job, delay_ms] => {
                let job = (time_ms + delay_ms.parse::<u64>().ok()?, job.parse().ok()?);
                self.queues.entry(queue.to_owned()).or_default().insert(job);
                self.mark(queue);
                None
            }
            ["take", queue] => {
                let jobs = self.queues.get_mut(queue)?;
                jobs.first().filter(|(due_ms, _)| *due_ms <= time_ms)?;
                Some(jobs.pop_first()?.1)
            }
            ["next"] => {
                for queue in Vec::from_iter(self.queues.keys().cloned()) {
                    self.mark(&queue);
                }
                self.round += 1;
                Some(self.round)
            }
            ["clear"] if VERSION >= 1 => Some(std::mem::take(&mut self.queues).len() as u64),
            _ => None,
        }
    }
}

impl<const VERSION: u32> StateMachine for JobQueue<VERSION> {
    fn apply(&mut self, _offset: u64, record: Record) -> Bytes {
        let result = self.execute(&String::from_utf8_lossy(&record.value), record.time_ms);
        result.map_or(Bytes::new(), |number| number.to_string().into())
    }

    fn snapshot(&self) -> Snapshot {
        let state = serde_json::json!([self.round, self.queues]);
        Box::new(std::iter::once(state.to_string().into()))
    }

    fn restore(&mut self, piece: Bytes) -> std::io::Result<()> {
        (self.round, self.queues) = serde_json::from_slice(&piece)?;
        Ok(())
    }

    fn ask(&self, question: Bytes) -> Option<Bytes> {
        (VERSION >= 1 && question == "queues").then(|| self.queues.len().to_string().into())
    }

    fn wake(&self, question: &[u8], now_ms: u64) -> Option<Wake> {
        let (queue, round) = str::from_utf8(question).ok()?.split_once(' ')?;
        if round.parse::<u64>().ok()? < self.round {
            return Some(Wake::All(NEXT_ROUND.into()));
        }
        Some(match self.queues.get(queue).and_then(BTreeSet::first) {
            None => Wake::NotYet,
            Some((due_ms, _)) if *due_ms > now_ms => Wake::At(*due_ms),
            Some(_) => Wake::One(Bytes::new()),
        })
    }

    fn changed_questions(&mut self) -> Option<Vec<Bytes>> {
        match &mut self.changes {
            Changes::Listed(changed) => Some(std::mem::take(changed)),
            Changes::Unlisted => None,
        }
    }

    fn version_of(command: &[u8]) -> u32 {
        u32::from(VERSION >= 1 && command == b"clear")
    }
}

/// Waits for a job of a `queue` and takes it. `None` once the `round` has ended.
pub async fn next_job(
    anywhere: &Anywhere,
    shard: ShardId,
    queue: &str,
    round: u64,
) -> Result<Option<u64>, Error> {
    while anywhere
        .wait_until(shard, format!("{queue} {round}"))
        .await?
        != NEXT_ROUND
    {
        let taken = anywhere
            .propose(shard, format!("take {queue}"), None)
            .await?;
        if let Ok(job) = String::from_utf8_lossy(&taken).parse() {
            return Ok(Some(job));
        }
    }
    Ok(None)
}
