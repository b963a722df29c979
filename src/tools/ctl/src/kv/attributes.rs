//! Labels and deadlines on the command line and in tables.

use std::time::{Duration, SystemTime};

use protocol::placement::v1::item::Deadline;
use protocol::placement::v1::{Item, Label};

use crate::output::escaped;
use crate::times;

/// Parses `NAME=VALUE`.
pub fn label(text: &str) -> Result<Label, &'static str> {
    let (name, value) = text
        .split_once('=')
        .ok_or("expected NAME=VALUE, such as user=ann")?;
    Ok(Label {
        name: name.to_owned(),
        value: value.to_owned(),
    })
}

/// Parses a duration, rounded up so that no deadline is early. The center refuses one that is too long.
pub fn milliseconds(text: &str) -> Result<i64, String> {
    let duration = times::duration(text).map_err(|error| {
        error.or_expected("expected a time from 0s on, with its unit, such as 90s or 10m")
    })?;
    Ok(duration
        .as_nanos()
        .div_ceil(1_000_000)
        .try_into()
        .unwrap_or(i64::MAX))
}

/// The further columns of a table of keys. Each is there only if some key has a value for it.
pub struct Columns {
    has_labels: bool,
    has_deadline: bool,
}

impl Columns {
    pub const ALL: Columns = Columns {
        has_labels: true,
        has_deadline: true,
    };

    pub fn of(items: &[Item]) -> Columns {
        Columns {
            has_labels: items.iter().any(|item| !item.labels.is_empty()),
            has_deadline: items.iter().any(|item| item.deadline.is_some()),
        }
    }

    /// `first`, and then the names of these columns.
    pub fn header(&self, first: &[&'static str]) -> Vec<&'static str> {
        let own = [
            self.has_labels.then_some("LABELS"),
            self.has_deadline.then_some("DEADLINE"),
        ];
        first
            .iter()
            .copied()
            .chain(own.into_iter().flatten())
            .collect()
    }

    /// `first`, and then the cells of `item`.
    pub fn row(&self, mut first: Vec<String>, item: &Item) -> Vec<String> {
        if self.has_labels {
            let labels = item
                .labels
                .iter()
                .map(|(name, value)| format!("{name}={value}"));
            first.push(escaped(labels.collect::<Vec<_>>().join(",").as_bytes()));
        }
        if self.has_deadline {
            first.push(match item.deadline {
                None => String::new(),
                Some(Deadline::ExpiresAtMs(time_ms)) => format!("expires {}", time(time_ms)),
                Some(Deadline::DueAtMs(time_ms)) => format!("due {}", time(time_ms)),
            });
        }
        first
    }
}

fn time(time_ms: i64) -> String {
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(time_ms.unsigned_abs());
    chrono::DateTime::<chrono::Utc>::from(time).to_rfc3339_opts(chrono::SecondsFormat::Secs, true)
}
