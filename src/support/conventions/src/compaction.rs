//! The group setting `compaction` and its lags, as the broker library reads them.

use crate::retention::Limit;

/// The name of the setting.
pub const COMPACTION: &str = "compaction";
/// The remedy for a value that [`lifetime_ms`] refuses.
pub const SUGGESTION: &str = "write the tombstones' lifetime, such as compaction=1d";
/// The name of the setting with the *least lag*: the time for which compaction leaves every record as it is.
pub const MIN_LAG: &str = "compaction.min_lag";
/// The name of the setting with the *greatest lag*: the time within which compaction removes a replaced value.
pub const MAX_LAG: &str = "compaction.max_lag";
/// The remedy for a value that [`lag_ms`] refuses.
pub const LAG_SUGGESTION: &str = "write a time with its unit, such as 90m or 1d";

/// The lag that a value gives, if it is valid.
pub fn lag_ms(text: &str) -> Option<u64> {
    lifetime_ms(text)
}

/// The lifetime of tombstones that a value gives, if it is valid. Like a retention, it needs a unit.
pub fn lifetime_ms(text: &str) -> Option<u64> {
    Limit::parse(text)
        .filter(|limit| limit.bytes.is_none())?
        .age_ms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_time_with_its_unit_turns_compaction_on() {
        assert_eq!(["0ms", " 1d"].map(lifetime_ms), [Some(0), Some(86_400_000)]);
        for text in ["", "on", "true", "60", "1GiB", "1M", "time:1d,size:1GiB"] {
            assert_eq!(lifetime_ms(text), None, "{text}");
        }
    }
}
