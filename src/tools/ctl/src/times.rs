//! Reads the durations and points in time of the command line and of profiles.

use std::time::{Duration, SystemTime};

use chrono::{DateTime, Local, Offset};
use host::duration::{DurationError, parse_duration};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const DATE_BYTES: usize = "2027-01-31".len();
const MINUTES_BYTES: usize = "08:00".len();

/// Why a text is no duration or point in time.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    /// The text has no known form.
    #[error("{}", DurationError::Malformed)]
    Malformed,
    /// The text is a duration with two meanings.
    #[error(transparent)]
    Ambiguous(DurationError),
    /// A time has no zone, and would differ between UTC and this machine's zone, which has this offset.
    #[error(
        "this machine is not in UTC, so the time needs a zone: append {0} for local time, or Z for UTC"
    )]
    NoZone(chrono::FixedOffset),
}

impl TimeError {
    /// The text of this error, where `expected` says what a malformed text should be.
    pub fn or_expected(self, expected: &str) -> String {
        match self {
            TimeError::Malformed => expected.to_owned(),
            ambiguous => ambiguous.to_string(),
        }
    }
}

/// Parses a duration such as `90s`, `1h 30m` or `7D`.
pub fn duration(text: &str) -> Result<Duration, TimeError> {
    parse_duration(text).map_err(|error| match error {
        DurationError::Malformed => TimeError::Malformed,
        DurationError::CapitalM => TimeError::Ambiguous(error),
    })
}

/// Parses a time in RFC 3339, or one before `now` such as `-2h`. The seconds and the time of day may be left out, and
/// so may the zone if this machine is in UTC at that time.
pub fn instant(text: &str, now: SystemTime) -> Result<SystemTime, TimeError> {
    if let Some(ago) = text.strip_prefix('-') {
        return now.checked_sub(duration(ago)?).ok_or(TimeError::Malformed);
    }
    let (time, has_zone) = absolute(text).ok_or(TimeError::Malformed)?;
    let offset = DateTime::<Local>::from(time).offset().fix();
    if !has_zone && offset.local_minus_utc() != 0 {
        return Err(TimeError::NoZone(offset));
    }
    Ok(time)
}

/// The time, and whether the text has a zone. Without one, it is read as UTC.
fn absolute(text: &str) -> Option<(SystemTime, bool)> {
    let text = text.to_ascii_uppercase().replace(" UTC", "Z");
    let (date, rest) = text.split_at_checked(DATE_BYTES)?;
    let is_zone = rest.starts_with(['+', '-']) && rest.len() <= 1 + MINUTES_BYTES;
    let (clock, zone) = if is_zone || rest.is_empty() || rest == "Z" {
        ("00:00", rest)
    } else {
        // Any character may stand between the date and the time of day.
        let rest = rest.get(1..)?;
        rest.split_at(rest.find(['Z', '+', '-']).unwrap_or(rest.len()))
    };
    let seconds = if clock.len() == MINUTES_BYTES {
        ":00"
    } else {
        ""
    };
    let has_zone = !zone.is_empty();
    let zone = match zone.split_at_checked("+08".len()) {
        Some((hours, minutes)) => {
            format!("{hours}:{}", minutes.strip_prefix(':').unwrap_or(minutes))
        }
        None if zone.is_empty() => "Z".to_owned(),
        None => zone.to_owned(),
    };
    let complete = format!("{date}T{clock}{seconds}{zone}");
    Some((
        OffsetDateTime::parse(&complete, &Rfc3339).ok()?.into(),
        has_zone,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_a_time_may_be_left_out() {
        let utc = |text| humantime::parse_rfc3339(text).expect(text);
        let now = utc("2027-01-08T12:00:00Z");
        for (text, expected) in [
            ("2026-12-31", "2026-12-31T00:00:00Z"),
            ("2026-12-31Z", "2026-12-31T00:00:00Z"),
            ("2026-12-31+08:00", "2026-12-30T16:00:00Z"),
            ("2026-12-31-05:00", "2026-12-31T05:00:00Z"),
            ("2026-12-31T08:00", "2026-12-31T08:00:00Z"),
            ("2026-12-31T08:00Z", "2026-12-31T08:00:00Z"),
            ("2026-12-31 08:00+01:00", "2026-12-31T07:00:00Z"),
            ("2026-12-31-08:00:01", "2026-12-31T08:00:01Z"),
            ("2026-12-31t08:00:01.5z", "2026-12-31T08:00:01.5Z"),
            ("2026-12-31+0800", "2026-12-30T16:00:00Z"),
            ("2026-12-31T08:00:00+0800", "2026-12-31T00:00:00Z"),
            ("2026-12-31 08:00:00 UTC", "2026-12-31T08:00:00Z"),
        ] {
            assert_eq!(
                absolute(text).map(|(time, _)| time),
                Some(utc(expected)),
                "{text}"
            );
        }
        assert_eq!(instant("-7D", now), Ok(utc("2027-01-01T12:00:00Z")));
        for text in [
            "",
            "-",
            "2026-12-31T",
            "2026-12-31T08",
            "2026-12-31T08:00+8",
            "2026-12-31T08:00+01:00 UTC",
            "2026-02-30",
            "2026-12-3é",
        ] {
            assert_eq!(instant(text, now), Err(TimeError::Malformed), "{text}");
        }
    }
}
