//! The position of a server's data: the leader epoch of its last write, which Redis does not know, and its offset in
//! that epoch. No I/O.
//!
//! An offset orders two data sets only if both have the same replication id, and not always then:
//!
//! | The server has | Its offset is | Its position is |
//! |---|---|---|
//! | loaded a snapshot | exact, but maybe of a history that was abandoned | in the epoch of the snapshot's id |
//! | loaded one that a primary wrote without a backlog | 0 | just after the backlog ended |
//! | loaded an append-only file | 0, or since Redis 8 an estimate | [bounded](super::marks), in its epoch |
//! | loaded a snapshot in place of that file | exact | that of the file, to compare with servers that have crashed |
//! | had no role since it began that file | 0 | that of the snapshot from which it began |
//! | no backlog, as a primary without replicas | frozen, or counts commands | at least 1, in its own epoch |
//! | been promoted by hand | counted on, under a new id | where it left the old id |
//! | copied a foreign server, or loaded a foreign file | unrelated | [`Position::UNKNOWN`] |
//! | emptied itself for a full copy that broke off | that of the deleted data | [`Position::EMPTY`] |

mod file;

pub(super) use file::File;

use super::info::Info;
use super::marks::{History, Marks, Part};
use super::min_replicas::Raised;
use super::persistence::{LastRun, Snapshot};
use super::{NOWHERE, join_address};
use conventions::bound::Bound;
use serde::{Deserialize, Serialize};
use std::time::SystemTime;

const STARTS_MAX: usize = 64;
/// In place of the id of a primary without a backlog, which its snapshots do not record.
const NO_BACKLOG: &str = "-";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct Position {
    pub(super) epoch: u64,
    /// 0 if it is unknown.
    pub(super) offset: u64,
}

impl Position {
    const EMPTY: Position = Position::new(0, 0);
    /// Beats only an empty server.
    const UNKNOWN: Position = Position::new(0, 1);

    const fn new(epoch: u64, offset: u64) -> Position {
        Position { epoch, offset }
    }
}

/// The epochs that outlast a restart, like Kafka's leader epoch checkpoint. Version 0.4.0 reads and writes the first
/// two fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Checkpoint {
    /// Each epoch with its first offset, in order. An epoch is repeated if the replication id has changed in it.
    starts: Vec<(u64, u64)>,
    /// In the last epoch.
    was_primary: bool,
    /// The replication id of each start; empty if it was not recorded.
    ids: Vec<String>,
    /// The epoch that the append-only file reaches. A primary's file has all of its epoch, and so reaches the next.
    log_epoch: Option<u64>,
    /// The position of the data from which the append-only file was begun, until the server has led or replicated.
    log_origin: Option<Position>,
    /// The server writes no append-only file, although it may have had one earlier in its run.
    is_log_off: bool,
    /// When the snapshot of the last clean stop was finished.
    pub(super) final_snapshot: Option<SystemTime>,
    pub(super) raised: Option<Raised>,
    marks: Marks,
}

impl Checkpoint {
    pub(super) fn last_run(&self) -> LastRun {
        match self.log_epoch {
            None if self.starts.is_empty() => LastRun::Unknown,
            None => LastRun::Unlogged,
            Some(_) if self.is_log_off => LastRun::Unknown,
            Some(_) if self.log_origin == Some(Position::EMPTY) => LastRun::Empty,
            Some(_) => LastRun::Logged,
        }
    }

    fn starts_of(&self, id: &str) -> impl DoubleEndedIterator<Item = (u64, u64)> {
        let starts = self.starts.iter().zip(&self.ids);
        starts.filter_map(move |(start, own)| (own == id).then_some(*start))
    }

    fn locate(&self, id: &str, offset: u64) -> Option<Position> {
        let reached = self.starts_of(id).rfind(|(_, start)| *start <= offset);
        // A start is noted a moment after the id has changed.
        let (epoch, _) = reached.or_else(|| self.starts_of(id).next())?;
        Some(Position::new(epoch, offset.max(1)))
    }

    fn note(&mut self, id: &str, epoch: u64, offset: u64) {
        // Epochs start over in a center that was created anew.
        let kept = self.starts.partition_point(|(known, _)| *known <= epoch);
        let range = kept.saturating_sub(STARTS_MAX - 1)..kept;
        self.starts = [&self.starts[range.clone()], &[(epoch, offset)]].concat();
        self.ids = [&self.ids[range], &[id.to_owned()]].concat();
    }

    /// The position of a server that has just loaded its files. See [`Epochs::had_log`].
    fn position_at_start(&self, info: &Info, had_log: bool) -> Option<Position> {
        if info.has_log() {
            if let Some(origin) = self.log_origin {
                return Some(origin).filter(|origin| origin.epoch > 0);
            }
            let last = self.starts.last();
            let epoch = self
                .log_epoch
                .or(last.map(|(epoch, _)| epoch + u64::from(self.was_primary)))?;
            let has_history = had_log || info.has_data() || info.has_logged_writes();
            return (has_history && epoch > 0).then_some(Position::new(epoch, 0));
        }
        let exact = self.position_of_snapshot(info.replication_id(), info.offset());
        // An origin with an offset means that the file had no more than an earlier snapshot.
        let is_beyond_snapshots = self.log_origin.is_none_or(|origin| origin.offset == 0);
        match self.log_epoch {
            Some(logged @ 1..) if had_log && is_beyond_snapshots => {
                exact.map(|exact| Position::new(logged.max(exact.epoch), 0))
            }
            _ => exact.filter(|_| info.offset() > 0 || info.has_data()),
        }
    }

    fn position_of_snapshot(&self, id: &str, offset: u64) -> Option<Position> {
        if offset == 0 {
            let (epoch, start) = self.starts_of(NO_BACKLOG).next_back()?;
            return Some(Position::new(epoch, start + 1));
        }
        self.locate(id, offset).or_else(|| self.locate("", offset))
    }
}

#[derive(Debug)]
struct Role {
    epoch: u64,
    /// The address of the primary; `None` on the primary.
    source: Option<String>,
}

/// Follows one run of the server.
#[derive(Debug, Default)]
pub(super) struct Epochs {
    pub(super) checkpoint: Checkpoint,
    role: Option<Role>,
    /// The run has begun with the append-only file of the last run, or with a snapshot that has all of that file.
    pub(super) had_log: bool,
    /// The replication id and the offset at the last look.
    last: Option<(String, u64)>,
    /// The replication id and the position after loading, until the server has led or replicated.
    loaded: Option<(String, Position)>,
    /// A full copy has begun, and has not succeeded.
    is_copying: bool,
    /// The append-only file keeps the data from before a full copy until it has been rewritten.
    is_log_outdated: bool,
    /// What the marks say about the append-only file that the run has begun with.
    loaded_bound: Option<(u64, Bound)>,
}

impl Epochs {
    pub(super) fn new(mut checkpoint: Checkpoint) -> Epochs {
        checkpoint
            .ids
            .resize(checkpoint.starts.len(), String::new());
        Epochs {
            checkpoint,
            ..Epochs::default()
        }
    }

    /// Notes that the server is about to be made a replica of `source`, or the primary.
    pub(super) fn assign(&mut self, epoch: u64, source: Option<(&str, &str)>) {
        self.role = (source != Some(NOWHERE)).then(|| Role {
            epoch,
            source: source.map(|(host, port)| join_address(host, port)),
        });
    }

    /// Notes that the running server is about to begin an append-only file.
    pub(super) fn begin_log(&mut self, info: &Info) {
        let position = self.observe(info);
        self.checkpoint.log_epoch.get_or_insert(position.epoch);
        self.checkpoint.log_origin = self.loaded.is_some().then_some(position);
    }

    /// Notes that the server is about to load an append-only file that is a copy of `snapshot`, or else empty.
    pub(super) fn begin_log_from(&mut self, snapshot: Option<&Snapshot>) {
        let checkpoint = &mut self.checkpoint;
        checkpoint.log_origin = Some(snapshot.map_or(Position::EMPTY, |snapshot| {
            let (id, offset) = snapshot.history.clone().unwrap_or_default();
            let position = checkpoint.position_of_snapshot(&id, offset);
            position.unwrap_or(Position::UNKNOWN)
        }));
    }

    /// Notes that the server is about to load its append-only file, whose last part has this size.
    pub(super) fn load_log(&mut self, last: Option<(Part, u64)>) {
        self.had_log = true;
        self.loaded_bound =
            last.and_then(|(part, bytes)| self.checkpoint.marks.bound(&part, bytes));
    }

    /// The bound of the offset, while the server has just what it has loaded from its append-only file.
    pub(super) fn bound(&self, position: Position) -> Option<Bound> {
        let (epoch, bound) = self.loaded_bound?;
        (self.loaded.is_some() && position == Position::new(epoch, 0)).then_some(bound)
    }

    /// The epoch in which the server's append-only file and its offset grow together, if they do.
    pub(super) fn marked_epoch(&self, info: &Info) -> Option<u64> {
        let is_counting = info.has_backlog() && (info.source().is_none() || info.is_linked());
        let is_logged = info.has_log() && !self.is_log_outdated && !info.is_copying();
        let (epoch, _) = self
            .checkpoint
            .starts_of(info.replication_id())
            .next_back()?;
        let is_current = self.role.as_ref()?.epoch == epoch && self.loaded.is_none();
        (is_counting && is_logged && is_current).then_some(epoch)
    }

    /// Notes the size of the append-only file's last part at the offset in `info`. See [`Marks::add`].
    pub(super) fn mark(&mut self, info: &Info, part: Part, bytes: u64) {
        let Some(epoch) = self.marked_epoch(info) else {
            return;
        };
        let history = History {
            part,
            replication_id: info.replication_id().to_owned(),
            epoch,
            is_primary: info.source().is_none(),
        };
        self.checkpoint.marks.add(history, bytes, info.offset());
    }

    /// Takes in the server's state, and returns the position of its data.
    pub(super) fn observe(&mut self, info: &Info) -> Position {
        let id = info.replication_id();
        let unknown = if info.has_data() {
            Position::UNKNOWN
        } else {
            Position::EMPTY
        };
        if self.last.is_none() {
            if info.is_loading() {
                return unknown;
            }
            let position = self.checkpoint.position_at_start(info, self.had_log);
            let position = position.unwrap_or(unknown);
            self.loaded = Some((id.to_owned(), position));
            self.checkpoint.log_epoch = info.has_log().then_some(position.epoch);
        }
        if !info.is_copying() {
            self.checkpoint.is_log_off = !info.has_log();
        }
        self.track_history(info);
        if self.is_copying && !info.has_data() {
            return Position::EMPTY;
        }
        let (former_id, former_end) = info.former_history();
        if let Some((loaded_id, position)) = &self.loaded
            && [id, former_id].contains(&loaded_id.as_str())
        {
            return *position;
        }
        let position = self
            .checkpoint
            .locate(id, info.offset())
            .or_else(|| self.checkpoint.locate(former_id, former_end))
            .unwrap_or(unknown);
        self.track_log(info, position.epoch);
        // An empty primary has nothing that its replicas would have to reach.
        let offset = if info.is_pristine() {
            0
        } else {
            position.offset
        };
        Position { offset, ..position }
    }

    /// Records the replication id, if the server has got it in the role that it was given.
    fn track_history(&mut self, info: &Info) {
        let id = info.replication_id();
        let offset = info.offset();
        let last = self.last.replace((id.to_owned(), offset));
        let replaced = last.filter(|(last_id, _)| last_id != id);
        let source = info.source().map(|(host, port)| join_address(host, port));
        let is_primary = source.is_none();
        // The link may have come and gone between two looks.
        let has_received = replaced
            .as_ref()
            .is_some_and(|(_, before)| *before != offset);
        let is_active = is_primary || info.is_linked() || has_received;
        let has_copied =
            !is_primary && replaced.is_some_and(|(last_id, _)| last_id != info.former_history().0);
        self.is_copying = info.is_copying() || self.is_copying && !is_active;
        self.is_log_outdated = !info.is_log_settled()
            && (self.is_log_outdated || has_copied || info.is_copying() || !info.has_log());
        let role = self.role.as_ref();
        let Some(role) = role.filter(|role| is_active && role.source == source) else {
            return;
        };
        self.loaded = None;
        self.checkpoint.log_origin = None;
        self.checkpoint.was_primary = is_primary;
        if self
            .checkpoint
            .starts_of(id)
            .any(|(epoch, _)| epoch == role.epoch)
        {
            return;
        }
        self.checkpoint.note(id, role.epoch, offset);
        // The id changes whenever the backlog is created or freed.
        if is_primary && !info.has_backlog() {
            self.checkpoint.note(NO_BACKLOG, role.epoch, offset);
        }
    }

    fn track_log(&mut self, info: &Info, epoch: u64) {
        let checkpoint = &mut self.checkpoint;
        if !self.is_log_outdated {
            checkpoint.log_epoch = Some(epoch + u64::from(checkpoint.was_primary && epoch > 0));
        } else if info.source().is_none() {
            // It takes writes that the file does not get.
            checkpoint.log_epoch = checkpoint.log_epoch.map(|logged| logged.min(epoch));
        }
    }
}

#[cfg(test)]
mod tests;
