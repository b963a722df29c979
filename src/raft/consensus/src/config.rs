//! Configuration of a Raft group. The caller decides where the values come from.

use std::time::Duration;

/// Configuration of one Raft group on one node.
#[derive(Clone, Debug)]
pub struct Config {
    /// ID of this member; never zero.
    pub node_id: u64,
    /// Initial voters, identical on all members. Only used when the data directory is new.
    pub founding_voters: Vec<u64>,
    /// Join an existing cluster instead of bootstrapping one. Only used when the data directory is new.
    pub joining: bool,
    /// Random instance ID for the data directory, if it is new.
    pub new_instance: u128,
    /// The cluster the data directory must belong to.
    pub cluster_id: u64,
    /// Heartbeat interval, which is also the length of a tick.
    pub heartbeat: Duration,
    /// Minimum election timeout. With up to five voters, the maximum is 1.5 times this.
    pub election: Duration,
    /// Seed of the deterministic election timeouts.
    pub seed: u64,
    /// Maximum number of proposals in flight.
    pub proposals_count_max: usize,
    /// Maximum total size of the proposals in flight.
    pub proposals_bytes_max: usize,
    /// Maximum size of one command.
    pub command_bytes_max: usize,
    /// Log entries kept behind the flushed applied index for slow followers.
    pub log_retention_entries: u64,
    /// Log bytes kept behind the flushed applied index. The limit that is reached first applies.
    pub log_retention_bytes: u64,
    /// Timing of background actions.
    pub tuning: Tuning,
}

/// Timing of background actions. The defaults suit any cluster; tests shorten them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tuning {
    /// Maximum duration of a snapshot transfer.
    pub snapshot_timeout: Duration,
    /// How often a leader checks the health of its disk and state machine. It transfers leadership when eight of ten
    /// checks fail.
    pub fitness_interval: Duration,
}

impl Default for Tuning {
    fn default() -> Self {
        Tuning {
            snapshot_timeout: Duration::from_secs(900),
            fitness_interval: Duration::from_secs(1),
        }
    }
}

impl Config {
    /// Configuration for a member of a new group, with defaults for a local network: 100 ms heartbeats, a 1 s election
    /// timeout, and 8192 commands in flight of at most 1.5 MiB each. For a group with peers, also set `cluster_id`
    /// (identical on all members) and `new_instance` (a random number).
    pub fn new(node_id: u64, founding_voters: Vec<u64>) -> Config {
        Config {
            node_id,
            founding_voters,
            joining: false,
            new_instance: 1,
            cluster_id: 1,
            heartbeat: Duration::from_millis(100),
            election: Duration::from_secs(1),
            seed: 0,
            proposals_count_max: 8192,
            proposals_bytes_max: 64 << 20,
            command_bytes_max: 3 << 19,
            log_retention_entries: 100_000,
            log_retention_bytes: 256 << 20,
            tuning: Tuning::default(),
        }
    }

    /// Validates the configuration. The error names the offending field.
    pub(crate) fn validate(&self) -> Result<(), String> {
        if self.node_id == 0 {
            return Err("node_id must not be 0".into());
        }
        if self.founding_voters.contains(&0) {
            return Err("founding_voters must not contain 0".into());
        }
        if self.heartbeat.is_zero() {
            return Err("heartbeat must not be zero".into());
        }
        if self.election < self.heartbeat * 2 {
            return Err("election must be at least twice the heartbeat".into());
        }
        if self.proposals_count_max == 0 || self.proposals_bytes_max == 0 {
            return Err("proposals_count_max and proposals_bytes_max must not be 0".into());
        }
        if self.command_bytes_max == 0 || self.command_bytes_max > COMMAND_BYTES_LIMIT {
            return Err(format!(
                "command_bytes_max must be within 1..={COMMAND_BYTES_LIMIT}"
            ));
        }
        Ok(())
    }

    /// Ticks in `time`, at least one.
    pub(crate) fn ticks(&self, time: Duration) -> u32 {
        let ticks = time.as_nanos().div_ceil(self.heartbeat.as_nanos().max(1));
        u32::try_from(ticks).unwrap_or(u32::MAX).max(1)
    }

    /// Ticks of the shortest election timeout.
    pub(crate) fn election_ticks(&self) -> usize {
        let ticks = self.election.as_nanos().div_ceil(self.heartbeat.as_nanos());
        // raft-rs requires more election ticks than heartbeat ticks (one).
        usize::try_from(ticks)
            .unwrap_or(usize::MAX / 4)
            .clamp(2, usize::MAX / 4)
    }
}

/// Upper bound of `command_bytes_max`. A command is stored in one entry, which must stay well below the size limits of
/// a message and a log record.
const COMMAND_BYTES_LIMIT: usize = 64 << 20;
