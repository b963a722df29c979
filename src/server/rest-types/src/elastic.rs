//! Elastic groups.

use crate::Open;
use placement_model::entity::{KeyRange, Lineage, Phase};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The keys whose XXH3-64 is from `first` to `last`, both as 16 hexadecimal digits.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = KeyRange)]
pub struct RangeView {
    /// Of the shard.
    pub number: u32,
    pub first: String,
    pub last: String,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ElasticShards {
    /// The open and sealing shards, in the order of their keys.
    pub open: Vec<RangeView>,
    /// The number of sealed shards.
    pub sealed: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ShardPhase {
    Open,
    Sealing,
    Sealed,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Lineage)]
pub struct LineageView {
    #[serde(flatten)]
    pub range: RangeView,
    #[schema(value_type = ShardPhase)]
    pub phase: Open<ShardPhase>,
    /// Its nearest ancestors that are not deleted.
    pub parents: Vec<u32>,
    /// The offset after the last record of a sealed shard.
    pub end: Option<u64>,
    pub created_ms: u64,
    pub sealed_ms: Option<u64>,
    /// Why it was created.
    pub reason: String,
    /// Why it is not split, while its load asks for that.
    pub obstacle: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Resharded {
    /// The shards that have the parents' keys now. Empty while the parents are still sealing.
    pub children: Vec<u32>,
    pub revision: u64,
}

impl From<(u32, KeyRange)> for RangeView {
    fn from((number, KeyRange { first, last }): (u32, KeyRange)) -> RangeView {
        RangeView {
            number,
            first: format!("{first:016x}"),
            last: format!("{last:016x}"),
        }
    }
}

impl LineageView {
    pub fn new(number: u32, lineage: &Lineage) -> LineageView {
        let (phase, sealed_ms) = match lineage.phase {
            Phase::Open => (ShardPhase::Open, None),
            Phase::Sealing(..) => (ShardPhase::Sealing, None),
            Phase::Sealed(since) => (ShardPhase::Sealed, Some(since)),
        };
        LineageView {
            range: (number, lineage.range).into(),
            phase: phase.into(),
            parents: lineage.parents.clone(),
            end: lineage.sealed_end(),
            created_ms: lineage.created,
            sealed_ms,
            reason: lineage.reason.clone(),
            obstacle: lineage.obstacle.clone(),
        }
    }
}
