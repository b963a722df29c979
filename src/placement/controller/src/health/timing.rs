//! Every time and threshold of the health model, with its reason.

use placement_model::entity::Millis;
use std::ops::RangeInclusive;

/// Brokers repeat their shard reports this often, so a more frequent scan of the ISRs would learn little.
pub const REPORT_INTERVAL_MS: Millis = 1_000;
/// Every broker has had the chance to report this long after a term began, with half an interval to spare.
pub const FIRST_REPORTS_MS: Millis = 3 * REPORT_INTERVAL_MS / 2;
/// How long a report or probe counts. After that, the process may have hung or recovered.
pub const EVIDENCE_VALID_MS: Millis = 10_000;
/// How long a fault or a recovery must last. Anything shorter may be a pause, or a report that is late.
pub const CONFIRM_MS: Millis = 5_000;
/// Events further apart than this are not one series. No shard has to work for longer than this to be trusted again.
pub const RECENT_MS: Millis = 600_000;
/// Failures are forgotten after this time, so that a broker that was repaired is used again without a command.
pub const MEMORY_MS: Millis = 3_600_000;
/// This many failures are a pattern. One failure happens, and two can be a coincidence.
pub const PATTERN_COUNT: usize = 3;

/// The agent treats a run that is shorter than this as a crash loop. The jobs that one cause hits therefore fail within
/// this time, and a run whose start was not seen is assumed to be this long.
pub const CRASH_LOOP_MS: Millis = 30_000;
/// A shard that has not recovered for this long is probably at fault itself, and may have been fixed when it does.
pub const CHRONIC_MS: Millis = 120_000;
/// The longest pause before a shard tries a broker again. Each try can stop its writes.
pub const RETRY_MAX_MS: Millis = 300_000;
/// The pauses between the failovers of one shard.
pub const FAILOVER_BACKOFF: RangeInclusive<Millis> = CONFIRM_MS..=RETRY_MAX_MS;

/// How long a broker must serve without a symptom. The shortest probation is twice the lag limit of common leaders.
pub const PROBATION: RangeInclusive<Millis> = 20_000..=MEMORY_MS;
/// How long replication may stand still with an innocent cause, such as the copy of a large replica.
pub const CATCH_UP_MS: Millis = 60_000;
/// How long a replica that has every committed record may take to rejoin the ISR.
pub const REJOIN_MS: Millis = 10_000;
/// A follower lags if it is behind on more than this many shards for each one on which it is in sync.
pub const LAG_RATIO: u32 = 3;

/// How long an orchestrator may take to replace an ephemeral worker. After that, the worker was scaled in.
pub const REPLACEMENT_MS: Millis = 30_000;
/// A soak ends when this percentage of the turn's timeout has passed, or a short timeout would fail every restart.
pub const SOAK_DEADLINE_PERCENT: u64 = 80;

/// About this many shards of a cluster are examined in one scan, because commands wait meanwhile.
pub const SAMPLE_MAX: usize = 20_000;
/// The most leaders of a cluster that one scan probes. Each probe is a connection.
pub const PROBED_LEADERS_MAX: usize = 16;
/// The most details of one kind in a summary, which has to fit into a message between members.
pub const DETAILS_MAX: usize = 1_000;
