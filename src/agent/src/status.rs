//! The status hook and its output.

use crate::assignment::ShardName;
use crate::config::Config;
use crate::hook::{self, Cause, Excerpt, HookError, Kind};
use crate::load::{Amounts, BrokerLoad};
use serde::Deserialize;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

/// What the program says about itself. Every field is optional.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Status {
    /// Changes when the program restarts.
    pub instance: Option<String>,
    pub load: Option<BrokerLoad>,
    pub capacity: Option<Amounts>,
    /// By `GROUP/NUMBER`.
    shards: HashMap<String, ShardStatus>,
}

/// The program's replica of one shard.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ShardStatus {
    pub leading: Option<bool>,
    /// The end of its log.
    pub position: Option<u64>,
    /// The leader epoch of its last record.
    pub epoch: u64,
    /// On a leader: the position that each connected follower has acknowledged, by address.
    pub followers: HashMap<String, u64>,
    pub load: Option<Amounts>,
}

/// The output of one run of the hook.
#[derive(Debug)]
pub struct Sample {
    /// When the hook started. It reflects what other hooks had done by then.
    pub started: Instant,
    pub status: Status,
}

impl Status {
    /// No output means a healthy program with nothing to report.
    fn parse(output: &[u8]) -> Result<Status, Cause> {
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

/// Runs the hook once, for the shards with these names.
pub async fn sample(
    config: &Config,
    shards: Vec<String>,
    limit: Duration,
) -> Result<Sample, HookError> {
    let (kind, started) = (Kind::Status, Instant::now());
    let output = hook::run(config, kind, &config.values().with("shards", shards), limit).await?;
    let status = Status::parse(&output).map_err(|cause| HookError { kind, cause })?;
    Ok(Sample { started, status })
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
