//! A broker that sends heartbeats but does not work.

use super::Millis;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Why a broker gets only what no other broker can take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspicion {
    /// The worst that was observed.
    pub symptom: Symptom,
    /// Since when that is the worst.
    pub since: Millis,
    /// How long the broker must serve without the symptom to be trusted again.
    pub probation: Millis,
}

/// What makes a broker suspect. Later variants are worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Symptom {
    /// A leadership transfer or a copy to it has timed out.
    Slow,
    /// Shards have failed on it that work elsewhere.
    Failing,
    /// It keeps losing its lease, or its place in the ISRs.
    Flapping,
    /// Live followers do not stay in sync with it.
    Isolated,
    /// It does not stay in sync with its leaders.
    Lagging,
    /// Neither its followers nor the center can reach its address.
    Unreachable,
}

impl Symptom {
    /// Whether the broker gives up the leaderships that it has, besides getting no new ones.
    pub(crate) fn evicts_leaders(self) -> bool {
        self >= Symptom::Lagging
    }

    /// The evidence, for people.
    pub fn reason(self) -> &'static str {
        match self {
            Symptom::Slow => "it did not catch up in time for a leadership transfer or a move",
            Symptom::Failing => "shards have failed on it that work on other brokers",
            Symptom::Flapping => "it has repeatedly crashed, lost its lease or dropped out of sync",
            Symptom::Isolated => "live followers have not stayed in sync with it",
            Symptom::Lagging => "it has fallen behind on most of the shards that it follows",
            Symptom::Unreachable => {
                "it sends heartbeats, but its followers and the center could not reach its address"
            }
        }
    }
}
