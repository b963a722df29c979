//! The server's snapshot and append-only file on the disk: what they are, and how they are readied for a start.

use super::{Launch, OVERRIDES, saving};
use crate::redis::conf::Conf;
use crate::redis::marks::Part;
use crate::redis::persistence::{LastRun, Mode, Snapshot, Stored};
use crate::system::records;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// A snapshot's fields about itself are within this many bytes from its start.
const HEADER_BYTES: u64 = 512;
/// The name and the version of the format.
const MAGIC_BYTES: usize = 9;
/// The opcode before each such field.
const AUXILIARY: u8 = 0xfa;
/// From this version on, a replica by default exits when it cannot write its append-only file.
const IGNORES_DISK_ERRORS: (&str, saving::Version) = ("replica-ignore-disk-write-errors", (7, 0));

/// How a run of the server begins.
#[derive(Debug)]
pub(in crate::redis) struct Start {
    pub(in crate::redis) mode: Mode,
    /// The files as they were before the start.
    pub(in crate::redis) stored: Stored,
    pub(in crate::redis) source: Source,
    /// The last part of the append-only file, and its size.
    pub(in crate::redis) last_part: Option<(Part, u64)>,
    /// Whether the driver may use `CONFIG SET`.
    pub(in crate::redis) is_switchable: bool,
    /// Whether the server will refuse reads until the driver allows them.
    pub(in crate::redis) holds_reads: bool,
    /// Further arguments of the server. Unlike a file, they need no room on a full disk.
    pub(in crate::redis) arguments: Vec<String>,
}

/// What the server loads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::redis) enum Source {
    /// The append-only file of an earlier run.
    Log,
    /// A new append-only file, which is a copy of the snapshot, or else empty.
    NewLog,
    /// The snapshot, if there is one. The server starts without an append-only file.
    Snapshot,
}

impl Launch {
    pub(super) fn mode(&self, conf: &Conf) -> Mode {
        if conf.is("appendonly", "yes") {
            Mode::User
        } else if self.options.append_only == Some(false) {
            Mode::Off
        } else {
            Mode::Driver
        }
    }

    fn paths(&self, conf: &Conf) -> [PathBuf; 3] {
        data_files(conf).map(|name| self.data.join(name))
    }

    /// Looks at the files. Call it before the overrides are written, which show that an agent has run here.
    pub(super) fn stored(
        &self,
        conf: &Conf,
        last_run: LastRun,
        final_snapshot: Option<SystemTime>,
    ) -> Stored {
        let is_foreign = last_run == LastRun::Unknown && !self.data.join(OVERRIDES).exists();
        Stored {
            snapshot: read_snapshot(&self.paths(conf)[0]),
            log: self.log_time(conf),
            last_run: if is_foreign {
                LastRun::Foreign
            } else {
                last_run
            },
            final_snapshot,
            #[allow(clippy::disallowed_methods, reason = "it is compared with files")]
            now: SystemTime::now(),
        }
    }

    /// When the append-only file was last written. Without a manifest, Redis takes its directory for empty.
    fn log_time(&self, conf: &Conf) -> Option<SystemTime> {
        let [_, single, directory] = self.paths(conf);
        let name = data_files(conf)[1];
        let has_manifest = directory.join(format!("{name}.manifest")).exists();
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        // The files of an unfinished rewrite have other names.
        let parts = entries
            .filter(|entry| has_manifest && entry.file_name().to_string_lossy().starts_with(name));
        let paths = parts.map(|entry| entry.path()).chain([single]);
        paths.filter_map(|path| modified(&path)).max()
    }

    /// The part of the append-only file that receives writes, and its size.
    pub(in crate::redis) fn last_part(&self) -> Result<Option<(Part, u64)>, String> {
        Ok(self.last_part_in(&self.conf()?))
    }

    fn last_part_in(&self, conf: &Conf) -> Option<(Part, u64)> {
        let ([_, _, directory], name) = (self.paths(conf), data_files(conf)[1]);
        let manifest = records::open_plain(&directory.join(format!("{name}.manifest")));
        let manifest = manifest.and_then(io::read_to_string).ok()?;
        // A line is `file NAME seq NUMBER type i` for a part that is appended to, and the newest comes last.
        let line = manifest
            .lines()
            .rev()
            .find_map(|line| line.rsplit_once(" type i"));
        let sequence = line?.0.rsplit_once(" seq ")?.1.parse().ok()?;
        let file = directory.join(format!("{name}.{sequence}.incr.aof"));
        let metadata = file.metadata().ok()?;
        let created = metadata.created().ok();
        Some((Part { sequence, created }, metadata.len()))
    }

    /// Chooses what the server loads, and creates its append-only file if it cannot do that while it runs.
    pub(super) fn ready_files(&self, conf: &Conf, stored: Stored) -> Result<Start, String> {
        let (mode, is_switchable) = (self.mode(conf), self.may_config(conf, "set"));
        let source = if stored.needs_log(mode, is_switchable) {
            Source::Log
        } else if mode == Mode::Off || mode == Mode::Driver && is_switchable {
            Source::Snapshot
        } else {
            self.discard_log()?;
            self.begin_log(conf, &stored)
        };
        let has_log = source != Source::Snapshot;
        let mut arguments = Vec::new();
        if has_log != (mode == Mode::User) {
            arguments.push(("appendonly", if has_log { "yes" } else { "no" }));
        }
        let (directive, since) = IGNORES_DISK_ERRORS;
        if mode == Mode::Driver && conf.get(directive).is_none() && self.version() >= Some(since) {
            arguments.push((directive, "yes"));
        }
        let words = |(name, value): (&str, &str)| [format!("--{name}"), value.to_owned()];
        Ok(Start {
            mode,
            stored,
            source,
            last_part: self.last_part_in(conf),
            is_switchable,
            holds_reads: self.holds_reads(conf),
            arguments: arguments.into_iter().flat_map(words).collect(),
        })
    }

    /// Redis would ignore the snapshot, start empty, and overwrite it. An append-only file may begin with one.
    fn begin_log(&self, conf: &Conf, stored: &Stored) -> Source {
        let [snapshot, log, _] = self.paths(conf);
        let is_short = |free| free < stored.room_for_log();
        if self.mode(conf) == Mode::Driver && self.free_bytes().is_ok_and(is_short) {
            return Source::Snapshot;
        }
        if stored.snapshot.is_none() {
            return Source::NewLog;
        }
        log::info!("starting the append-only file from {}", snapshot.display());
        let content = records::open_plain(&snapshot).map_err(failed(&snapshot));
        match content.and_then(|content| self.create(&log, content)) {
            Ok(()) => Source::NewLog,
            Err(error) => {
                log::error!("Redis starts without its append-only file: {error}");
                Source::Snapshot
            }
        }
    }

    /// Removes an append-only file that the server has not loaded. One that was written after the snapshot is renamed.
    pub(in crate::redis) fn discard_log(&self) -> Result<(), String> {
        let conf = self.conf()?;
        let [snapshot, logs @ ..] = self.paths(&conf);
        if self.log_time(&conf) <= modified(&snapshot) {
            return self.delete_log();
        }
        for path in logs.iter().filter(|path| path.exists()) {
            let aside = path.with_added_extension("unused");
            log::warn!(
                "the server's last run has not used {}, which becomes {}",
                path.display(),
                aside.display()
            );
            remove(&aside)?;
            fs::rename(path, aside).map_err(failed(path))?;
        }
        Ok(())
    }

    pub(in crate::redis) fn delete_log(&self) -> Result<(), String> {
        let conf = self.conf()?;
        let [_, single, directory] = self.paths(&conf);
        // The manifest goes first, so that an interruption leaves no log with missing parts.
        let manifest = directory.join(format!("{}.manifest", data_files(&conf)[1]));
        [manifest, directory, single]
            .iter()
            .try_for_each(|path| remove(path))
    }

    pub(in crate::redis) fn delete_data(&self) -> Result<(), String> {
        remove(&self.paths(&self.conf()?)[0])?;
        self.delete_log()
    }

    /// When the snapshot was finished, if a clean stop writes one.
    pub(in crate::redis) fn final_snapshot(&self) -> Result<Option<SystemTime>, String> {
        let conf = self.conf()?;
        let is_saved = self.mode(&conf) != Mode::User && !saving::discards(&conf);
        Ok(modified(&self.paths(&conf)[0]).filter(|_| is_saved))
    }

    pub(in crate::redis) fn free_bytes(&self) -> Result<u64, String> {
        let found = rustix::fs::statvfs(&self.data).map_err(io::Error::from);
        let found = found.map_err(failed(&self.data))?;
        Ok(found.f_bavail.saturating_mul(found.f_frsize))
    }
}

/// The names of the snapshot, the single append-only file, and the directory of several.
pub(super) fn data_files(conf: &Conf) -> [&str; 3] {
    let is_name = |name: &&str| !name.contains('/') && !name.trim_matches('.').is_empty();
    [
        ("dbfilename", "dump.rdb"),
        ("appendfilename", "appendonly.aof"),
        ("appenddirname", "appendonlydir"),
    ]
    .map(|(directive, default)| conf.get(directive).filter(is_name).unwrap_or(default))
}

fn failed(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().ok()?.modified().ok()
}

fn remove(path: &Path) -> Result<(), String> {
    let result = if path.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    };
    match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(path)(error)),
        _ => Ok(()),
    }
}

fn read_snapshot(path: &Path) -> Option<Snapshot> {
    let metadata = path.metadata().ok()?;
    let finished = metadata.modified().ok()?;
    let mut header = Vec::new();
    // A snapshot without a readable header counts as older than any append-only file.
    let _ =
        records::open_plain(path).and_then(|file| file.take(HEADER_BYTES).read_to_end(&mut header));
    let fields = header_fields(&header);
    let number = |name: &str| fields.get(name)?.parse::<u64>().ok();
    let since_epoch = Duration::from_secs(number("ctime").unwrap_or_default());
    // A replica's snapshot can come from its primary, whose clock may be ahead.
    let begun = SystemTime::UNIX_EPOCH.checked_add(since_epoch);
    Some(Snapshot {
        begun: begun.map_or(finished, |begun| begun.min(finished)),
        finished,
        bytes: metadata.len(),
        history: fields.get("repl-id").cloned().zip(number("repl-offset")),
    })
}

/// The fields at the start of a snapshot, up to the first that is long or compressed.
fn header_fields(header: &[u8]) -> BTreeMap<String, String> {
    let mut rest = header.get(MAGIC_BYTES..).unwrap_or_default();
    let next = || {
        rest.split_off_first().filter(|byte| **byte == AUXILIARY)?;
        Some((take_text(&mut rest)?, take_text(&mut rest)?))
    };
    std::iter::from_fn(next).collect()
}

/// A string of up to 63 bytes after its length, or an integer of one, two or four bytes.
fn take_text(rest: &mut &[u8]) -> Option<String> {
    let kind = *rest.split_off_first()?;
    let mut take = |count: usize| rest.split_off(..count);
    Some(match kind {
        ..0x40 => String::from_utf8_lossy(take(kind.into())?).into_owned(),
        0xc0 => i8::from_le_bytes(take(1)?.try_into().ok()?).to_string(),
        0xc1 => i16::from_le_bytes(take(2)?.try_into().ok()?).to_string(),
        0xc2 => i32::from_le_bytes(take(4)?.try_into().ok()?).to_string(),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_is_read_up_to_a_field_that_is_cut_off() {
        let header = b"REDIS0010\xfa\x05ctime\xc2\x01\x00\x00\x60\xfa\x07repl-id\x02ab\xfa\x0brepl-offset\xc1\x00\x01";
        let values = |bytes| Vec::from_iter(header_fields(bytes).into_values());
        assert_eq!(values(header), ["1610612737", "ab", "256"]);
        assert_eq!(values(&header[..header.len() - 1]), ["1610612737", "ab"]);
    }
}
