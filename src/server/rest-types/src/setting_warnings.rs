//! Finds the settings of a group that are probably mistakes. The center refuses those without an effect in a cluster of
//! the broker library. Other brokers may read them, so `placement-ctl` and the console then show these sentences as
//! warnings.

use conventions::compaction::{self, COMPACTION, MAX_LAG, MIN_LAG};
use conventions::retention::{self, Limit, RETENTION};
use std::time::Duration;
use unit_prefix::NumberPrefix;

/// A name counts as misspelled if at most one in this many characters differs.
const EDITS_SHARE: usize = 3;

/// The names of Kafka's configs, and what has their effect here. The Kafka example does not read these names either: it
/// translates what its clients send, and stores the rest behind the prefix `kafka.`.
const KAFKA_CONFIGS: [(&[&str], &str); 15] = [
    (
        &["min.insync.replicas"],
        "set the min ISR of the policy, as with `group update --min-isr 2`",
    ),
    (
        &["replication.factor", "default.replication.factor"],
        "set the replicas of the policy, as with `group update --replicas 3`",
    ),
    (
        &["unclean.leader.election.enable"],
        "set the unclean elections of the policy, as with `group update --unclean allow`",
    ),
    (
        &["num.partitions"],
        "set the number of shards, as with `group update --shards 12`",
    ),
    (
        &["retention.ms", "retention.minutes", "retention.hours"],
        "set retention to a time, such as retention=7d",
    ),
    (
        &["retention.bytes"],
        "set retention to a size, such as retention=10GiB",
    ),
    (
        &["cleanup.policy"],
        "set compaction=1d to compact records, or retention=7d to delete them",
    ),
    (
        &["delete.retention.ms"],
        "set compaction to the tombstones' lifetime, such as compaction=1d",
    ),
    (
        &["min.compaction.lag.ms"],
        "set compaction.min_lag to a time, such as compaction.min_lag=1h",
    ),
    (
        &["max.compaction.lag.ms"],
        "set compaction.max_lag to a time, such as compaction.max_lag=1d",
    ),
    (
        &["min.cleanable.dirty.ratio"],
        "the setting compaction turns the cleaner on, which chooses its own times",
    ),
    (
        &["flush.messages", "flush.ms"],
        "the broker's program decides when writes are synced",
    ),
    (
        &[
            "segment.bytes",
            "segment.ms",
            "segment.jitter.ms",
            "segment.index.bytes",
            "index.interval.bytes",
            "file.delete.delay.ms",
            "preallocate",
        ],
        "the broker's program configures the files of all its logs",
    ),
    (
        &[
            "compression.type",
            "compression.gzip.level",
            "compression.lz4.level",
            "compression.zstd.level",
            "max.message.bytes",
            "message.timestamp.type",
            "message.timestamp.before.max.ms",
            "message.timestamp.after.max.ms",
        ],
        "the broker's program decides which records it accepts",
    ),
    (
        &[
            "remote.storage.enable",
            "local.retention.ms",
            "local.retention.bytes",
        ],
        "there is no remote storage, and the setting retention limits the local records",
    ),
];

/// The fields of a group that `group show` prints beside its settings, and the flags that change them.
const POLICY_FIELDS: [(&str, &str); 3] = [
    ("min_isr", "--min-isr"),
    ("replicas", "--replicas"),
    ("shards", "--shards"),
];

/// A sentence for each of these names and values that the broker library ignores, or that loses data. `is_own` names
/// the settings that the brokers' program reads itself.
pub fn warnings<'a>(
    settings: impl Iterator<Item = (&'a String, &'a String)> + Clone,
    is_own: impl Fn(&str) -> bool,
) -> Vec<String> {
    let ignored = ignored(settings.clone()).filter(|(name, _)| !is_own(name));
    let harmful = settings.filter_map(|(name, text)| match name.as_str() {
        RETENTION if keeps_nothing(text) => Some(format!(
            "retention={text} deletes every record; remove it to keep them all"
        )),
        COMPACTION if compaction::lifetime_ms(text) == Some(0) => Some(format!(
            "with compaction={text}, a reader can miss any tombstone"
        )),
        _ => None,
    });
    harmful
        .chain(ignored.map(|(_, sentence)| sentence))
        .collect()
}

/// The settings that are meant for the broker library but have no effect on it, each with a sentence on what has.
pub fn ignored<'a>(
    settings: impl Iterator<Item = (&'a String, &'a String)> + Clone,
) -> impl Iterator<Item = (&'a str, String)> {
    let has_retention = settings.clone().any(|(name, _)| name == RETENTION);
    settings.filter_map(move |(name, text)| {
        let sentence = match name.as_str() {
            RETENTION => check_retention(text),
            COMPACTION => check_compaction(text),
            MIN_LAG | MAX_LAG => check_lag(name, text),
            _ => check_kafka_name(name)
                .or_else(|| check_policy_name(name))
                .or_else(|| check_spelling(name, has_retention)),
        };
        Some((name.as_str(), sentence?))
    })
}

/// How the broker library reads a setting; `None` if it does not, or if the value gets a warning instead.
pub fn meaning(name: &str, text: &str) -> Option<String> {
    match name {
        RETENTION => explain_retention(text),
        COMPACTION => explain_compaction(text),
        _ => None,
    }
}

/// `None` for a value that gets a warning instead.
fn explain_compaction(text: &str) -> Option<String> {
    let lifetime_ms = compaction::lifetime_ms(text).filter(|lifetime_ms| *lifetime_ms > 0)?;
    Some(format!(
        "unless the group is elastic or has a state machine, brokers with a compactor keep the last record of each \
         key, and tombstones for at least {}",
        humantime::format_duration(Duration::from_millis(lifetime_ms))
    ))
}

/// `None` for a value that gets a warning instead.
fn explain_retention(text: &str) -> Option<String> {
    if keeps_nothing(text) {
        return None;
    }
    let limit = Limit::parse(text).unwrap_or_default();
    let age = limit
        .age_ms
        .map(|age_ms| humantime::format_duration(Duration::from_millis(age_ms)));
    let meaning = match (age, limit.bytes.map(binary_size)) {
        (Some(age), Some(size)) => format!("{age}, and at most {size} for each shard"),
        (None, Some(size)) => format!("a size: {size} for each shard"),
        (Some(age), None) => match retention::as_size(text) {
            Some(size) => format!("a time in minutes: {age}; for a size, write {size}"),
            None => format!("a time: {age}"),
        },
        (None, None) if retention::is_unlimited(text) => {
            "no limit: all records are kept".to_owned()
        }
        (None, None) => return None,
    };
    Some(format!(
        "the broker library reads retention={text} as {meaning}"
    ))
}

/// Such as `512 B` or `1.50 GiB`.
fn binary_size(bytes: u64) -> String {
    match NumberPrefix::binary(bytes as f64) {
        NumberPrefix::Standalone(amount) => format!("{amount} B"),
        NumberPrefix::Prefixed(prefix, amount) => format!("{amount:.2} {prefix}B"),
    }
}

fn check_spelling(name: &str, has_retention: bool) -> Option<String> {
    let lowered = name.to_lowercase();
    // Beside `retention`, a longer name such as `retention_comment` is the broker's own.
    let extended = (!has_retention && lowered.starts_with(RETENTION)).then_some(RETENTION);
    let meant = extended.or_else(|| misspelled(&lowered))?;
    Some(format!(
        "the broker library ignores the setting {name:?}; did you mean {meant}?"
    ))
}

/// Whether a value of `retention` is zero, which elsewhere often means no limit.
pub fn keeps_nothing(text: &str) -> bool {
    Limit::parse(text).is_some_and(|limit| [limit.age_ms, limit.bytes].contains(&Some(0)))
}

fn misspelled(name: &str) -> Option<&'static str> {
    let edits_max = name.chars().count().div_ceil(EDITS_SHARE);
    let edits = [RETENTION, COMPACTION, MIN_LAG, MAX_LAG]
        .map(|known| (strsim::damerau_levenshtein(name, known), known));
    let (edits, known) = edits.into_iter().min()?;
    (edits <= edits_max).then_some(known)
}

fn check_kafka_name(name: &str) -> Option<String> {
    let lowered = name.to_lowercase();
    // Kafka's brokers have the defaults of many configs behind this prefix.
    let config = lowered.strip_prefix("log.").unwrap_or(&lowered);
    let (_, remedy) = KAFKA_CONFIGS
        .iter()
        .find(|(names, _)| names.contains(&config))?;
    Some(format!(
        "the broker library ignores Kafka's config {name:?}; {remedy}"
    ))
}

fn check_policy_name(name: &str) -> Option<String> {
    let field = name.to_lowercase().replace(['-', '.'], "_");
    let (_, flag) = POLICY_FIELDS.iter().find(|(known, _)| *known == field)?;
    Some(format!(
        "the setting {name:?} does not change the group; use `group update {flag}`"
    ))
}

fn check_retention(text: &str) -> Option<String> {
    (Limit::parse(text).is_none() && !retention::is_unlimited(text)).then(|| {
        let remedy = retention::suggestion(text);
        format!(
            "the broker library ignores retention={text}, and keeps all records; write {remedy}"
        )
    })
}

fn check_compaction(text: &str) -> Option<String> {
    compaction::lifetime_ms(text).is_none().then(|| {
        let remedy = compaction::SUGGESTION;
        format!("the broker library ignores compaction={text}; {remedy}")
    })
}

fn check_lag(name: &str, text: &str) -> Option<String> {
    compaction::lag_ms(text).is_none().then(|| {
        let remedy = compaction::LAG_SUGGESTION;
        format!("the broker library cannot read {name}={text}, and compacts nothing; {remedy}")
    })
}
