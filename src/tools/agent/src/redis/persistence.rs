//! Decides which of its files a server starts from, and when its append-only file (the *log*) is turned on or given
//! up. No I/O.
//!
//! With `appendonly yes`, Redis loads the log and ignores the snapshot, however old the log is. It also forgets its
//! replication offset, and so needs a full copy. The driver therefore starts a server from the log only if that has
//! more than the snapshot, as after a crash. Any other server loads its snapshot, and then writes a new log.

use super::info::Info;
use std::time::SystemTime;

/// The room that a log needs beyond its first copy of the data.
const MARGIN_BYTES: u64 = 1 << 20;

/// Whether the user or the driver asks for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// `redis.conf` has `appendonly yes`.
    User,
    /// The driver's default.
    Driver,
    /// The agent's file opts out.
    Off,
}

/// What the agent has recorded about the log in the server's last run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LastRun {
    /// The server has written the log to the end.
    Logged,
    /// The server has run without a log, so any that exists is from an earlier run.
    Unlogged,
    /// The server has had neither data nor a role, so a snapshot with data was put there by hand.
    Empty,
    /// No agent has run in the directory.
    Foreign,
    /// The record is lost, or the log was turned off during the run.
    Unknown,
}

/// A snapshot on the disk.
#[derive(Clone, Debug)]
pub(super) struct Snapshot {
    /// The snapshot has every write from before this time.
    pub(super) begun: SystemTime,
    pub(super) finished: SystemTime,
    pub(super) bytes: u64,
    /// The snapshot's replication id and offset, unless a primary without a backlog has written it.
    pub(super) history: Option<(String, u64)>,
}

/// The files of a server that is about to start.
#[derive(Clone, Debug)]
pub(super) struct Stored {
    pub(super) snapshot: Option<Snapshot>,
    /// When the log was last written.
    pub(super) log: Option<SystemTime>,
    pub(super) last_run: LastRun,
    /// When the snapshot of the last clean stop was finished.
    pub(super) final_snapshot: Option<SystemTime>,
    pub(super) now: SystemTime,
}

impl Stored {
    /// Whether the server must load the log. `is_switchable`: the driver may turn the log on while the server runs.
    pub(super) fn needs_log(&self, mode: Mode, is_switchable: bool) -> bool {
        use LastRun::{Empty, Foreign, Logged, Unlogged};
        let Some(log) = self.log else { return false };
        match (self.last_run, &self.snapshot) {
            (last_run, _) if mode == Mode::Off && last_run != Logged => false,
            (Unlogged, _) | (Foreign | Empty, Some(_)) if mode != Mode::User => false,
            (_, None) => true,
            (Unlogged, Some(snapshot)) => snapshot.finished < log,
            (Logged, _) if mode == Mode::User || mode == Mode::Driver && !is_switchable => true,
            (_, Some(snapshot)) => {
                // A background save can end after later writes, so only its start says what it has. A start in the
                // future means that the clock was set back.
                let is_later = log < snapshot.begun && snapshot.begun <= self.now;
                let is_final =
                    self.final_snapshot == Some(snapshot.finished) && log <= snapshot.finished;
                !(is_later || is_final)
            }
        }
    }

    /// The free space that a new log needs. The next snapshot must still fit beside it.
    pub(super) fn room_for_log(&self) -> u64 {
        MARGIN_BYTES + 2 * self.snapshot.as_ref().map_or(0, |snapshot| snapshot.bytes)
    }
}

/// The free space to wait for after a log was given up, which has left `free` bytes.
pub(super) fn room_after_failure(free: u64) -> u64 {
    free + MARGIN_BYTES
}

/// Whether a write of the server has failed, and less than `free` bytes would explain that. Redis refuses clients'
/// writes while its log or its snapshots fail, so a log that only the driver wants has to make way.
pub(super) fn lacks_room(info: &Info, free: u64) -> bool {
    info.has_failed_log_write() || info.has_failed_save() && free < info.size_estimate()
}

#[cfg(test)]
mod tests {
    use super::LastRun::{Empty, Foreign, Logged, Unknown, Unlogged};
    use super::*;
    use std::time::Duration;

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    /// The log was last written at 50, and the time is 100.
    fn stored(last_run: LastRun, snapshot: Option<(u64, u64)>) -> Stored {
        Stored {
            snapshot: snapshot.map(|(begun, finished)| Snapshot {
                begun: at(begun),
                finished: at(finished),
                bytes: 0,
                history: None,
            }),
            log: Some(at(50)),
            last_run,
            final_snapshot: Some(at(55)),
            now: at(100),
        }
    }

    #[test]
    fn log_is_loaded_only_if_it_has_more_than_the_snapshot() {
        for (case, last_run, snapshot, [user, driver, off]) in [
            ("a crash", Logged, Some((10, 20)), [true, true, true]),
            ("no snapshot", Logged, None, [true, true, true]),
            ("a long save", Logged, Some((40, 60)), [true, true, true]),
            ("a clean stop", Logged, Some((50, 55)), [true, false, false]),
            ("a later save", Logged, Some((60, 61)), [true, false, false]),
            ("a clock", Logged, Some((200, 201)), [true, true, true]),
            ("off", Unlogged, Some((50, 51)), [false, false, false]),
            ("off, copied", Unlogged, Some((1, 2)), [true, false, false]),
            ("off, emptied", Unlogged, None, [true, false, false]),
            ("a restore", Empty, Some((1, 2)), [true, false, false]),
            ("a leftover", Foreign, Some((60, 61)), [false, false, false]),
            ("only a log", Foreign, None, [true, true, false]),
            ("no record", Unknown, Some((10, 20)), [true, true, false]),
        ] {
            let needs_log = |mode| stored(last_run, snapshot).needs_log(mode, true);
            let decisions = [Mode::User, Mode::Driver, Mode::Off].map(needs_log);
            assert_eq!(decisions, [user, driver, off], "{case}");
        }
    }
}
