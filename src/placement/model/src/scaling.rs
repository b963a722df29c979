//! The settings of a group that make it split and merge by itself.

use crate::entity::{Config, GroupOptions, Millis};
use crate::reply::Rejection;
use crate::state::OPEN_SHARDS_MAX;

/// The setting with the fewest open shards.
pub const MIN_SHARDS: &str = "placement.min_shards";
/// The setting with the most open shards.
pub const MAX_SHARDS: &str = "placement.max_shards";
/// The setting with the bytes per second that one shard should receive.
pub const TARGET_RATE: &str = "placement.target_rate";
/// The setting with the time for which two shards must be cool before they are merged.
pub const MERGE_AFTER: &str = "placement.merge_after_ms";

const DEFAULT_MERGE_AFTER_MS: Millis = 600_000;
/// The highest value of a rate or a time, so that their products cannot overflow.
const VALUE_MAX: u64 = 1_000_000_000_000;

/// The parsed settings of an elastic group.
#[derive(Clone, Copy, Debug)]
pub struct Scaling {
    /// See [`MIN_SHARDS`].
    pub min_shards: usize,
    /// See [`MAX_SHARDS`].
    pub max_shards: usize,
    /// See [`TARGET_RATE`].
    pub target: Option<u64>,
    /// See [`MERGE_AFTER`].
    pub merge_after_ms: Millis,
}

impl Scaling {
    /// `apply` refuses the settings that this refuses, so its checks are frozen.
    pub fn of(options: &GroupOptions, settings: &Config) -> Result<Scaling, Rejection> {
        let read = |name: &str, least: u64, most: u64| match settings
            .values
            .get(name)
            .map(|text| text.parse())
        {
            None => Ok(None),
            Some(_) if !options.is_elastic => {
                Err(Rejection::Invalid(format!("{name} needs an elastic group")))
            }
            Some(Ok(value)) if (least..=most).contains(&value) => Ok(Some(value)),
            Some(_) => Err(Rejection::Invalid(format!(
                "{name} must be a number from {least} to {most}"
            ))),
        };
        let limit = OPEN_SHARDS_MAX.into();
        let min_shards = read(MIN_SHARDS, 1, limit)?.unwrap_or(1);
        let target = read(TARGET_RATE, 1, VALUE_MAX)?;
        Ok(Scaling {
            min_shards: min_shards as usize,
            max_shards: read(MAX_SHARDS, min_shards, limit)?.unwrap_or(limit) as usize,
            target,
            merge_after_ms: read(MERGE_AFTER, 0, VALUE_MAX)?.unwrap_or(DEFAULT_MERGE_AFTER_MS),
        })
    }
}
