//! The status hook and its output.

use crate::assignment::ShardName;
use crate::backoff::Backoff;
use crate::clock::{self, Time};
use crate::config::Config;
use crate::core::Event;
use crate::hook::{Call, Cause, Excerpt, HookError, Kind};
use crate::load::{Amounts, BrokerLoad, Figures};
use crate::session::Session;
use conventions::bound::Bound;
use serde::Deserialize;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Names per run of the hook, and their size. Linux limits an environment variable or an argument to 128 KiB.
const NAMES_MAX: usize = 1_000;
const NAMES_BYTES_MAX: usize = 100_000;

/// Pause between two runs in failsafe mode. A leader that was replaced learns it only from losing its followers.
const FAILSAFE_INTERVAL: Duration = Duration::from_millis(50);

/// What the program says about itself. Every field is optional.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Status {
    /// Changes when the program restarts.
    pub instance: Option<String>,
    pub load: Option<Figures<BrokerLoad>>,
    pub capacity: Option<Figures<Amounts>>,
    /// By `GROUP/NUMBER`.
    pub shards: HashMap<String, ShardStatus>,
}

/// The program's replica of one shard.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ShardStatus {
    pub leading: Option<bool>,
    /// On a follower: whether it is connected to its leader, and replicates or copies.
    pub following: Option<bool>,
    /// On a follower: the address that it replicates from.
    pub leader: Option<String>,
    /// A fault that needs an administrator, and that another leader would not cure.
    pub problem: Option<String>,
    /// Whether it has any data; by default, whether `position` is above 0.
    pub has_data: Option<bool>,
    /// The end of its log.
    pub position: Option<u64>,
    /// With a `position` of 0: [`Bound::AtLeast`].
    pub position_at_least: Option<u64>,
    /// With a `position` of 0: [`Bound::AtMost`].
    pub position_at_most: Option<u64>,
    /// The leader epoch of its last record.
    pub epoch: u64,
    /// On a leader: the position that each connected follower has acknowledged, by address.
    pub followers: HashMap<String, u64>,
    pub load: Option<Figures<Amounts>>,
}

/// The output of the hook for all shards.
#[derive(Debug)]
pub struct Sample {
    /// When the hook started. It reflects what other hooks had done by then.
    pub started: Time,
    /// The time of its longest run.
    pub took: Duration,
    pub status: Status,
}

impl ShardStatus {
    /// The end of its log as the center takes it.
    pub fn reported_end(&self) -> Option<u64> {
        let bound = (self.position_at_least.map(Bound::AtLeast))
            .or(self.position_at_most.map(Bound::AtMost));
        let end = self.position?;
        Some(bound.filter(|_| end == 0).map_or(end, Bound::to_end))
    }

    /// `None` if it says nothing about data.
    pub fn claims_data(&self) -> Option<bool> {
        self.has_data.or(self.position.map(|position| position > 0))
    }
}

impl Status {
    /// No output means a healthy program with nothing to report.
    fn parse(output: &[u8]) -> Result<Status, Cause> {
        let output = &host::encoding::normalized(output);
        let parsed = match output.trim_ascii_start().first() {
            None => return Ok(Status::default()),
            Some(b'{') => serde_json::from_slice(output).map_err(|error| error.to_string()),
            Some(_) => Err("expected a JSON object or nothing".to_owned()),
        };
        parsed.map_err(|problem| Cause::Output {
            problem,
            output: Excerpt::of(output),
        })
    }

    pub fn shard(&self, name: &ShardName) -> Option<&ShardStatus> {
        self.shards.get(&name.to_string())
    }
}

/// Asks for the status of the shards with these names, in as many runs as that takes. `limit` applies to each.
pub async fn sample(
    config: &Config,
    mut names: Vec<String>,
    limit: Duration,
) -> Result<Sample, HookError> {
    let kind = Kind::Status;
    let mut sample = Sample {
        started: clock::now(),
        took: Duration::ZERO,
        status: Status::default(),
    };
    loop {
        let mut bytes = 0;
        let fitting = names.iter().take(NAMES_MAX).take_while(|name| {
            bytes += name.len() + 1;
            bytes <= NAMES_BYTES_MAX
        });
        let asked: Vec<String> = names.drain(..fitting.count()).collect();
        let (mut call, started) = (
            Call::new(config, kind, &config.values().with("shards", asked)),
            Instant::now(),
        );
        call.limit = limit;
        let mut status =
            Status::parse(&call.run().await?).map_err(|cause| HookError { kind, cause })?;
        sample.took = sample.took.max(started.elapsed());
        // A hook may report on more shards than it was asked for.
        names.retain(|name| !status.shards.contains_key(name));
        sample.status.shards.extend(status.shards.drain());
        sample.status = Status {
            shards: sample.status.shards,
            ..status
        };
        if names.is_empty() {
            return Ok(sample);
        }
    }
}

/// Keeps running the hook, and tells the core each result.
pub async fn watch(session: &Session) -> ! {
    let timing = &session.config.timing;
    if session.config.hook(Kind::Status).is_none() {
        std::future::pending().await
    }
    let mut backoff = Backoff::short();
    let mut retry = None;
    loop {
        match retry.take() {
            Some(pause) => sleep(pause).await,
            None if session.lease.is_failsafe() => sleep(FAILSAFE_INTERVAL).await,
            None => drop(timeout(timing.status, session.wants_status.notified()).await),
        }
        if session.core().is_halted() {
            continue;
        }
        let limit = timing.status_deadline(session.core().sample().took);
        let attempt = async || {
            (
                clock::now(),
                sample(&session.config, session.names(), limit).await,
            )
        };
        match session.program.while_online(attempt).await {
            (_, Ok(sample)) => {
                backoff = Backoff::short();
                if let Some(Figures(Ok(load))) = sample.status.load {
                    session.broker.busy(load.into());
                }
                session.handle(Event::Status(sample));
            }
            (started, Err(error)) => {
                retry = Some(backoff.next_delay().min(timing.status));
                session.handle(Event::NoStatus { started, error });
            }
        }
    }
}

/// Runs the hook until it succeeds, for at most `start_ms`.
pub async fn after_restart(session: &Session) -> Result<(), String> {
    let timing = &session.config.timing;
    let deadline = clock::now() + timing.start;
    let mut backoff = Backoff::short();
    loop {
        sleep(backoff.next_delay()).await;
        match sample(
            &session.config,
            session.names(),
            timing.deadline(Kind::Status).min(timing.start),
        )
        .await
        {
            Ok(sample) => {
                session.handle(Event::Status(sample));
                return Ok(());
            }
            Err(error) if clock::now() >= deadline => {
                return Err(format!("no status after a restart: {error}"));
            }
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_output_is_quoted_with_its_problem() {
        for (output, expected) in [
            ("PONG\n", r#"a JSON object or nothing): "PONG""#),
            ("[]", "a JSON object or nothing"),
            (r#"{"shard": {}}"#, "unknown field `shard`"),
            (r#"{"shards": {"a/0": {"position": -1}}}"#, "`-1`"),
            (r#"{"shards": {"#, "EOF"),
        ] {
            let error = Status::parse(output.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        assert!(Status::parse(b" \n").unwrap().shards.is_empty());
    }
}
