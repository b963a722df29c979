//! The output of the status hook.

use std::collections::HashMap;
use std::time::Duration;

use conventions::bound::Bound;
use serde::Deserialize;

use super::assignment::ShardName;
use super::clock::Time;
use super::figures::{Amounts, BrokerLoad, Figures};
use super::hook::{Cause, Excerpt};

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
    /// The offset for [`Bound::AtLeast`], if `position` is 0.
    pub position_at_least: Option<u64>,
    /// The offset for [`Bound::AtMost`], if `position` is 0.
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
    pub(crate) fn parse(output: &[u8]) -> Result<Status, Cause> {
        let output = host::encoding::decode_lossy(output);
        let output = output.as_bytes();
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
