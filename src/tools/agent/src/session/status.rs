//! Runs the status hook, and passes its output to the core.

use super::call::Call;
use crate::config::Config;
use crate::core::Event;
use crate::model::backoff::SHORT_BACKOFF;
use crate::model::clock;
use crate::model::figures::Figures;
use crate::model::hook::{HookError, Kind};
use crate::model::sample::{Sample, Status};
use crate::session::Session;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Names per run of the hook, and their size. Linux limits an environment variable or an argument to 128 KiB.
const NAMES_MAX: usize = 1_000;
const NAMES_BYTES_MAX: usize = 100_000;

/// Pause between two runs in failsafe mode. A leader that was replaced learns it only from losing its followers.
const FAILSAFE_INTERVAL: Duration = Duration::from_millis(50);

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
    let mut backoff = SHORT_BACKOFF;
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
                backoff = SHORT_BACKOFF;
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
    let mut backoff = SHORT_BACKOFF;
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
