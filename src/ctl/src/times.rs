//! Reads the durations and points in time of the command line and of profiles.

use std::time::{Duration, SystemTime};

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::output::notify;

const DATE_BYTES: usize = "2027-01-31".len();
const MINUTES_BYTES: usize = "08:00".len();

/// Parses a duration such as `90s`, `1h 30m` or `7D`, and warns if its unit is ambiguous.
pub fn duration(text: &str) -> Result<Duration, humantime::DurationError> {
    let (duration, warning) = read_duration(text)?;
    if let Some(warning) = warning {
        notify(&warning);
    }
    Ok(duration)
}

/// `30M` has always been months here, and minutes in the configuration. Neither can change.
fn read_duration(text: &str) -> Result<(Duration, Option<String>), humantime::DurationError> {
    let (duration, meaning) = match humantime::parse_duration(text) {
        Ok(duration) => (duration, "months"),
        Err(error) => {
            let lower = humantime::parse_duration(&text.to_lowercase());
            (lower.map_err(|_| error)?, "minutes")
        }
    };
    let mut units = text.split(|letter: char| !letter.is_alphabetic());
    let warning = units.any(|unit| unit == "M").then(|| {
        format!(
            "warning: the M in {text:?} was read as {meaning}; write `min` or `months` to be clear"
        )
    });
    Ok((duration, warning))
}

/// Parses a time in RFC 3339, or one before `now` such as `-2h`. The seconds, the time of day and the zone may be left
/// out, which means zero, midnight and UTC.
pub fn instant(text: &str, now: SystemTime) -> Option<SystemTime> {
    if let Some(ago) = text.strip_prefix('-') {
        return now.checked_sub(duration(ago).ok()?);
    }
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
    let zone = match zone.split_at_checked("+08".len()) {
        Some((hours, minutes)) => {
            format!("{hours}:{}", minutes.strip_prefix(':').unwrap_or(minutes))
        }
        None if zone.is_empty() => "Z".to_owned(),
        None => zone.to_owned(),
    };
    let complete = format!("{date}T{clock}{seconds}{zone}");
    Some(OffsetDateTime::parse(&complete, &Rfc3339).ok()?.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capital_m_keeps_its_meaning_and_gets_a_warning() {
        const MONTH: u64 = 2_630_016;
        for (text, seconds, meaning) in [
            ("30M", 30 * MONTH, Some("read as months")),
            ("1h 30M", 3_600 + 30 * MONTH, Some("read as months")),
            ("1HOUR30M", 5_400, Some("read as minutes")),
            ("30m", 1_800, None),
            ("30MIN", 1_800, None),
            ("2months", 2 * MONTH, None),
            ("7D", 7 * 86_400, None),
        ] {
            let (duration, warning) = read_duration(text).expect(text);
            assert_eq!(duration, Duration::from_secs(seconds), "{text}");
            assert_eq!(warning.is_some(), meaning.is_some(), "{text}");
            assert!(
                warning
                    .unwrap_or_default()
                    .contains(meaning.unwrap_or_default())
            );
        }
        assert!(read_duration("7 fortnights").is_err());
    }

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
            ("-7D", "2027-01-01T12:00:00Z"),
        ] {
            assert_eq!(instant(text, now), Some(utc(expected)), "{text}");
        }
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
            assert_eq!(instant(text, now), None, "{text}");
        }
    }
}
