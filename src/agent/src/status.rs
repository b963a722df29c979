//! The status hook and its output.

use crate::assignment::ShardName;
use crate::backoff::Backoff;
use crate::config::Config;
use crate::error::Failure;
use crate::hook::{Call, Cause, Excerpt, HookError, Kind};
use crate::lease::TICK;
use crate::load::{Amounts, BrokerLoad, Figures};
use crate::session::Session;
use serde::Deserialize;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// Names per run of the hook, and their size. Linux limits an environment variable or an argument to 128 KiB.
const NAMES_MAX: usize = 1_000;
const NAMES_BYTES_MAX: usize = 100_000;

/// What the program says about itself. Every field is optional.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Status {
    /// Changes when the program restarts.
    pub instance: Option<String>,
    pub load: Option<Figures<BrokerLoad>>,
    pub capacity: Option<Figures<Amounts>>,
    /// By `GROUP/NUMBER`.
    shards: HashMap<String, ShardStatus>,
}

/// The program's replica of one shard.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ShardStatus {
    pub leading: Option<bool>,
    /// Whether it has any data; by default, whether `position` is above 0.
    pub has_data: Option<bool>,
    /// The end of its log.
    pub position: Option<u64>,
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
    pub started: Instant,
    /// The time of its longest run.
    pub took: Duration,
    pub status: Status,
}

impl Status {
    /// No output means a healthy program with nothing to report.
    fn parse(output: &[u8]) -> Result<Status, Cause> {
        let output = &input::encoding::normalized(output);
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
        started: Instant::now(),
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

/// Keeps the session's status current, until the hook has failed for too long or shows that the program has restarted.
pub async fn watch(session: &Session) -> Failure {
    if session.config.hook(Kind::Status).is_none() {
        return std::future::pending().await;
    }
    loop {
        let _ = timeout(
            session.config.timing.status,
            session.wants_status.notified(),
        )
        .await;
        let sample = match session
            .program
            .while_online(|| sample_with_retries(session))
            .await
        {
            Ok(sample) => sample,
            Err(failure) => return failure,
        };
        if sample.status.instance != session.status.borrow().status.instance {
            return Failure("the status hook reports another instance of the program".into());
        }
        if let Some(Figures(Ok(load))) = sample.status.load {
            session.broker.busy(load.into());
        }
        session.status_error.take();
        session.status.send_replace(Rc::new(sample));
    }
}

async fn sample_with_retries(session: &Session) -> Result<Sample, Failure> {
    let (timing, started) = (&session.config.timing, Instant::now());
    let limit = timing.status_deadline(session.status.borrow().took);
    let error = match sample(&session.config, session.names(), limit).await {
        Ok(sample) => return Ok(sample),
        Err(error) => error,
    };
    log::error!("{error}");
    session.status_error.replace(Some(error.to_string()));
    let given_up = async {
        sleep_until(started + timing.failure).await;
        // A follower may be too busy to respond while it catches up, and a restart would make it begin again.
        while session.only_follows() && started.elapsed() < timing.restart_after {
            sleep(TICK).await;
        }
    };
    tokio::select! {
        sample = next_sample(session, limit) => Ok(sample),
        () = given_up => Err(Failure(format!("no status for {} ms: {error}", started.elapsed().as_millis()))),
    }
}

/// Runs the hook until it succeeds.
pub async fn next_sample(session: &Session, limit: Duration) -> Sample {
    let mut backoff = Backoff::short();
    loop {
        sleep(backoff.next_delay()).await;
        match sample(&session.config, session.names(), limit).await {
            Ok(sample) => return sample,
            Err(error) => session.status_error.replace(Some(error.to_string())),
        };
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
