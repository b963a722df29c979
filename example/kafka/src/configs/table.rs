//! Kafka's configs of a topic, with their defaults and the values that this broker can honor.

use crate::records::{BATCH_BYTES_MAX, Rules};

pub const CLEANUP_POLICY: &str = "cleanup.policy";
pub const RETENTION_MS: &str = "retention.ms";
pub const RETENTION_BYTES: &str = "retention.bytes";
pub const DELETE_RETENTION_MS: &str = "delete.retention.ms";
pub const MIN_LAG_MS: &str = "min.compaction.lag.ms";
pub const MAX_LAG_MS: &str = "max.compaction.lag.ms";
pub const MIN_ISR: &str = "min.insync.replicas";
pub const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
pub const TIMESTAMP_AFTER_MS: &str = "message.timestamp.after.max.ms";
pub const TIMESTAMP_BEFORE_MS: &str = "message.timestamp.before.max.ms";
pub const TIMESTAMP_TYPE: &str = "message.timestamp.type";
/// A value of [`TIMESTAMP_TYPE`].
pub const LOG_APPEND_TIME: &str = "LogAppendTime";
/// The items of [`CLEANUP_POLICY`].
pub const COMPACT: &str = "compact";
pub const DELETE: &str = "delete";

const DAY_MS: i64 = 24 * 3_600_000;
/// Clients spell "forever" as the highest number, which the center's setting cannot hold.
const TIME_MS_MAX: i64 = 36_500 * DAY_MS;

/// The values of a config.
#[derive(Clone, Copy)]
pub enum Kind {
    /// `compact`, `delete` or both.
    Cleanup,
    /// From 1 to the number of replicas. The default is a majority.
    MinIsr,
    Number {
        default: i64,
        least: i64,
    },
    Bounded {
        default: i64,
        least: i64,
        most: i64,
    },
    Ratio {
        default: f64,
    },
    /// One of these words, by default the first.
    Choice(&'static [&'static str]),
    /// False by default.
    Flag,
    /// Another value would promise what this broker does not do.
    FixedText(&'static str),
}

const fn number(default: i64, least: i64) -> Kind {
    Kind::Number { default, least }
}

const fn bounded(default: i64, least: i64, most: i64) -> Kind {
    Kind::Bounded {
        default,
        least,
        most,
    }
}

pub const CONFIGS: [(&str, Kind); 29] = [
    (RETENTION_MS, number(7 * DAY_MS, -1)),
    (RETENTION_BYTES, number(-1, -1)),
    (MIN_ISR, Kind::MinIsr),
    (CLEANUP_POLICY, Kind::Cleanup),
    (DELETE_RETENTION_MS, number(DAY_MS, 0)),
    (MIN_LAG_MS, number(0, 0)),
    (MAX_LAG_MS, number(i64::MAX, 1)),
    (
        MAX_MESSAGE_BYTES,
        bounded(Rules::DEFAULT.bytes_max, 0, BATCH_BYTES_MAX),
    ),
    (TIMESTAMP_AFTER_MS, number(Rules::DEFAULT.future_ms_max, 0)),
    (TIMESTAMP_BEFORE_MS, number(Rules::DEFAULT.past_ms_max, 0)),
    (
        TIMESTAMP_TYPE,
        Kind::Choice(&["CreateTime", LOG_APPEND_TIME]),
    ),
    // Batches keep their producer's codec, since consumers read any.
    (
        "compression.type",
        Kind::Choice(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
    ),
    ("compression.gzip.level", bounded(-1, -1, 9)),
    ("compression.lz4.level", bounded(9, 1, 17)),
    ("compression.zstd.level", bounded(3, -131_072, 22)),
    // These apply only with remote storage.
    ("local.retention.bytes", number(-2, -2)),
    ("local.retention.ms", number(-2, -2)),
    // These tune Kafka's files and its cleaner, and have no effect here.
    ("file.delete.delay.ms", number(60_000, 0)),
    ("index.interval.bytes", number(4_096, 0)),
    ("min.cleanable.dirty.ratio", Kind::Ratio { default: 0.5 }),
    ("preallocate", Kind::Flag),
    ("segment.bytes", number(1 << 30, 14)),
    ("segment.index.bytes", number(10 << 20, 4)),
    ("segment.jitter.ms", number(0, 0)),
    ("segment.ms", number(7 * DAY_MS, 1)),
    // Every value is kept, because each write is synced before its response.
    ("flush.messages", number(i64::MAX, 1)),
    ("flush.ms", number(i64::MAX, 0)),
    ("remote.storage.enable", Kind::FixedText("false")),
    ("unclean.leader.election.enable", Kind::FixedText("false")),
];

pub fn find(name: &str) -> Option<(&'static str, Kind)> {
    CONFIGS.into_iter().find(|(known, _)| *known == name)
}

/// The items of a list, such as `compact, delete`.
pub fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim)
}

impl Kind {
    pub fn is_fixed(self) -> bool {
        matches!(self, Kind::FixedText(_))
    }

    pub fn default(self, replicas: u32) -> String {
        match self {
            Kind::Cleanup => DELETE.to_owned(),
            Kind::MinIsr => (replicas / 2 + 1).to_string(),
            Kind::Number { default, .. } | Kind::Bounded { default, .. } => default.to_string(),
            Kind::Ratio { default } => default.to_string(),
            Kind::Choice(words) => words[0].to_owned(),
            Kind::Flag => false.to_string(),
            Kind::FixedText(text) => text.to_owned(),
        }
    }

    /// The usual spelling of a value, or else what to use in its place.
    pub fn parse(self, name: &str, value: &str, replicas: u32) -> Result<String, String> {
        let value = value.trim();
        match (self, value.parse::<i64>()) {
            (Kind::Cleanup, _) => {
                parse_cleanup(value).ok_or(format!("use {COMPACT}, {DELETE} or both"))
            }
            (Kind::MinIsr, Ok(count @ 1..)) if count <= replicas.into() => Ok(count.to_string()),
            (Kind::MinIsr, _) => Err(format!("use 1 to {replicas}")),
            (Kind::Number { .. }, Ok(TIME_MS_MAX..))
                if [DELETE_RETENTION_MS, MIN_LAG_MS].contains(&name) =>
            {
                Ok(TIME_MS_MAX.to_string())
            }
            (Kind::Number { default, .. }, Ok(TIME_MS_MAX..)) if name == MAX_LAG_MS => {
                Ok(default.to_string())
            }
            (Kind::Number { least, .. }, Ok(number)) if number >= least => Ok(number.to_string()),
            (Kind::Number { least: -1, .. }, _) => Err("use a number, or -1".to_owned()),
            (Kind::Number { least, .. }, _) => Err(format!("use a number of at least {least}")),
            (Kind::Bounded { least, most, .. }, Ok(number)) if (least..=most).contains(&number) => {
                Ok(number.to_string())
            }
            (Kind::Bounded { least, most, .. }, _) => Err(format!("use {least} to {most}")),
            (Kind::Choice(words), _) if words.contains(&value) => Ok(value.to_owned()),
            (Kind::Choice(words), _) => Err(format!("use one of {}", words.join(", "))),
            (Kind::Ratio { .. }, _) => match value.parse::<f64>() {
                Ok(ratio @ 0.0..=1.0) => Ok(ratio.to_string()),
                _ => Err("use 0 to 1".to_owned()),
            },
            (Kind::Flag, _) => match value.to_lowercase().parse::<bool>() {
                Ok(flag) => Ok(flag.to_string()),
                Err(_) => Err("use true or false".to_owned()),
            },
            (Kind::FixedText(fixed), _) if fixed == value => Ok(fixed.to_owned()),
            (Kind::FixedText(fixed), _) => Err(format!("it is always {fixed}")),
        }
    }
}

fn parse_cleanup(list: &str) -> Option<String> {
    if !items(list).all(|item| [COMPACT, DELETE].contains(&item)) {
        return None;
    }
    let mut policies = vec![COMPACT, DELETE];
    policies.retain(|policy| items(list).any(|item| item == *policy));
    Some(policies.join(","))
}
