//! Durations on a command line: `90s`, `1h 30m`, `7D`.

use std::time::Duration;

/// Why a text is no duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    /// The text has no known form.
    #[error("expected a time with its unit, such as 90s or 10m")]
    Malformed,
    /// The unit `M` is minutes to some programs, and months to others.
    #[error("the unit M could be minutes or months: write `min` or `months`")]
    CapitalM,
}

/// Parses a duration such as `90s`, `1h 30m` or `7D`, for the value of a flag.
///
/// # Errors
/// For a text without a unit, and for `5M`, which could be minutes or months.
pub fn parse_duration(text: &str) -> Result<Duration, DurationError> {
    let duration =
        humantime::parse_duration(&text.to_lowercase()).map_err(|_| DurationError::Malformed)?;
    match humantime::parse_duration(text) {
        Ok(with_months) if with_months != duration => Err(DurationError::CapitalM),
        _ => Ok(duration),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capital_m_is_refused_where_it_could_be_months() {
        for (text, seconds) in [
            ("30M", Err(DurationError::CapitalM)),
            ("1h 30M", Err(DurationError::CapitalM)),
            ("1HOUR30M", Ok(5_400)),
            ("30m", Ok(1_800)),
            ("30MIN", Ok(1_800)),
            ("2months", Ok(2 * 2_630_016)),
            ("7D", Ok(7 * 86_400)),
            ("7 fortnights", Err(DurationError::Malformed)),
        ] {
            assert_eq!(
                parse_duration(text),
                seconds.map(Duration::from_secs),
                "{text}"
            );
        }
    }
}
