//! Opening the core: consistency checks between log and state, and the raft-rs configuration.

use super::check::is_valid_membership;
use super::reads::Origin;
use crate::log::codec::{self, CodecError};
use crate::log::{CACHE_BYTES_MAX, LogError, LogView};
use bytes::Bytes;
use mutants::mutant;
use raft::ReadOnlyOption;
use raft::eraftpb::ConfState;
use storage::{Applied, LogStore};

/// Maximum append messages in flight to one peer. Full ones total 32 MiB, which the driver reads in one go for a
/// returning member. A member that keeps up has one per leader sync.
pub(super) const MESSAGES_IN_FLIGHT_MAX: usize = 256;
/// Maximum bytes of committed entries per `Ready`.
const COMMITTED_BYTES_MAX: u64 = 4 << 20;

/// Memory and message size limits. The defaults suit any machine; simulations lower them in order to reach them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// Bytes of recent entries that stay cached after they are durable and applied.
    pub cache_bytes_max: usize,
    /// Bytes of emitted but unapplied entries at which the core stops emitting more, so that replaying a long log does
    /// not load all of it into memory.
    pub backlog_bytes_max: usize,
    /// Entry bytes per message to a peer. With the raft-rs default of 0, each entry would be sent alone.
    pub message_bytes_max: usize,
}

impl Default for Bounds {
    fn default() -> Self {
        Bounds {
            cache_bytes_max: CACHE_BYTES_MAX,
            backlog_bytes_max: 16 << 20,
            message_bytes_max: 128 << 10,
        }
    }
}

/// Parameters for opening a core.
#[derive(Clone, Debug)]
pub struct CoreConfig {
    /// ID of this member.
    pub node_id: u64,
    /// Boot epoch, different in every run of this member.
    pub incarnation: u64,
    /// Seed of the election timeouts.
    pub seed: u64,
    /// Ticks without a leader after which a member may campaign; see `election`. A heartbeat is one tick.
    pub election_ticks: usize,
    /// Ticks after which the leader considers a snapshot transfer lost. raft-rs sends that member no entries until the
    /// transfer is reported as delivered or failed.
    pub snapshot_ticks_max: u32,
    /// Bytes of proposals that may be uncommitted at once.
    pub uncommitted_bytes_max: u64,
    /// Memory and message size limits.
    pub bounds: Bounds,
    /// Applied position of the state machine.
    pub applied: Applied,
    /// Membership as of that position, encoded; `None` if none was ever stored with the state.
    pub conf_state: Option<Bytes>,
}

impl CoreConfig {
    pub(super) fn origin(&self) -> Origin {
        Origin {
            node_id: self.node_id,
            incarnation: self.incarnation,
        }
    }

    /// The raft-rs configuration, overriding every unsuitable default.
    pub(super) fn raft(&self) -> raft::Config {
        let message_bytes_max = self.bounds.message_bytes_max as u64;
        raft::Config {
            id: self.node_id,
            election_tick: self.election_ticks,
            heartbeat_tick: 1,
            // Not the commit index: the entries between the two would never be applied.
            applied: self.applied.index,
            max_size_per_msg: message_bytes_max,
            max_inflight_msgs: MESSAGES_IN_FLIGHT_MAX,
            check_quorum: true,
            pre_vote: true,
            // `LeaseBased` is not a real lease: a partitioned leader serves stale reads for an election timeout.
            read_only_option: ReadOnlyOption::Safe,
            batch_append: true,
            max_uncommitted_size: self.uncommitted_bytes_max.max(message_bytes_max),
            max_committed_size_per_ready: COMMITTED_BYTES_MAX,
            ..raft::Config::default()
        }
    }

    /// The raft-rs configuration with the active mutant applied.
    pub(super) fn raft_mutated(&self, commit: u64) -> raft::Config {
        let mut config = self.raft();
        if mutant!(ReadByLease) {
            config.read_only_option = ReadOnlyOption::LeaseBased;
        }
        if mutant!(AppliedIsCommit) {
            config.applied = commit;
        }
        config
    }
}

/// Why the core could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The log cannot be read.
    #[error("open the log")]
    Log(#[from] LogError),
    /// The stored membership cannot be read.
    #[error("read the membership")]
    Membership(#[from] CodecError),
    /// The stored membership is inconsistent.
    #[error("the stored membership is inconsistent")]
    ImpossibleMembership,
    /// Neither the state nor the log stores a membership.
    #[error("the data directory has no membership")]
    NoMembership,
    /// The state is ahead of the log: the log lost its tail.
    #[error("the state has applied entry {applied}, but the log ends at {last}")]
    AppliedBeyondLog {
        /// Applied index of the state.
        applied: u64,
        /// Last index of the log.
        last: u64,
    },
    /// There is a gap between the state and the start of the log, which cannot be replayed.
    #[error("the state has applied entry {applied}, but the log starts at {first}")]
    LogStartsLate {
        /// Applied index of the state.
        applied: u64,
        /// First index of the log.
        first: u64,
    },
    /// The state was built from a different log.
    #[error(
        "the state has applied entry {index} of term {state}, but the log holds one of term {log}"
    )]
    StateOfAnotherLog {
        /// Applied index.
        index: u64,
        /// Term in the state.
        state: u64,
        /// Term in the log.
        log: u64,
    },
    /// The log lost entries that were committed.
    #[error("entries up to {commit} were committed, but the log ends at {last}")]
    CommitBeyondLog {
        /// Persisted commit index.
        commit: u64,
        /// Last index of the log.
        last: u64,
    },
    /// The hard state is older than the log.
    #[error("the log holds an entry of term {entry}, but the hard state is at term {hard_state}")]
    HardStateBehindLog {
        /// Term of the last entry.
        entry: u64,
        /// Term of the hard state.
        hard_state: u64,
    },
    /// raft-rs refused the configuration.
    #[error("configure raft-rs")]
    Raft(#[from] raft::Error),
}

/// Opens the log and checks that it is consistent with the state.
///
/// The state may be ahead of the persisted commit index, which is written lazily, but never ahead of the log. raft-rs
/// panics if applied exceeds commit, so the commit index is raised first.
pub(super) fn open_log(config: &CoreConfig, store: LogStore) -> Result<LogView, OpenError> {
    let founders = store.value(codec::FOUNDERS).map_err(LogError::from)?;
    let conf_state = config
        .conf_state
        .clone()
        .or(founders)
        .ok_or(OpenError::NoMembership)?;
    let conf_state: ConfState = codec::decode_conf_state(&conf_state)?;
    // A joining member has an empty membership. raft-rs panics on any other invalid one.
    if conf_state != ConfState::default() && !is_valid_membership(&conf_state) {
        return Err(OpenError::ImpossibleMembership);
    }
    let mut log = LogView::open(store, conf_state, config.bounds.cache_bytes_max)?;
    let (applied, first, last) = (config.applied, log.first(), log.last());
    if applied.index > last {
        return Err(OpenError::AppliedBeyondLog {
            applied: applied.index,
            last,
        });
    }
    if applied.index + 1 < first {
        return Err(OpenError::LogStartsLate {
            applied: applied.index,
            first,
        });
    }
    let log_term = log.term_at(applied.index)?;
    if applied.index > 0 && log_term != applied.term {
        return Err(OpenError::StateOfAnotherLog {
            index: applied.index,
            state: applied.term,
            log: log_term,
        });
    }
    let commit = log.hard_state().commit;
    if commit > last {
        return Err(OpenError::CommitBeyondLog { commit, last });
    }
    let (last_term, hard_state_term) = (log.term_at(last)?, log.hard_state().term);
    if last_term > hard_state_term {
        return Err(OpenError::HardStateBehindLog {
            entry: last_term,
            hard_state: hard_state_term,
        });
    }
    if mutant!(CommitNotRaised) {
        return Ok(log);
    }
    log.set_commit(commit.max(applied.index));
    Ok(log)
}
