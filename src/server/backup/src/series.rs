//! A series of backups in one directory, named `NAME-TIME.snap`, and its retention.
//!
//! Backups of another cluster id or of a higher revision are neither counted nor deleted, because the running cluster
//! may be an empty successor of the one that had the data. The same holds for files that fail verification.

use super::check::check;
use super::file::{AnyHeader, HEADER_BYTES};
use super::partial::PARTIAL_PREFIX;
use host::clock::{seconds_since_epoch, unix_seconds};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

/// A partial backup of this age was left behind by a killed process.
const ABANDONED_SECONDS: u64 = 24 * 3600;

/// The backups of one name in one directory. Its methods block on the disk.
#[derive(Clone, Debug)]
pub struct Series {
    pub directory: PathBuf,
    name: String,
}

/// The result of a verification. It is cached in a hidden file, because it takes reading the whole backup.
#[derive(Serialize, Deserialize)]
struct Summary {
    cluster_id: String,
    revision: i64,
}

impl Series {
    /// A slash in `name` becomes an underscore.
    pub fn new(directory: &Path, name: &str) -> Series {
        Series {
            directory: directory.to_owned(),
            name: name.replace('/', "_"),
        }
    }

    /// Deletes abandoned partial backups to make room, and returns the path for a backup that is taken now.
    ///
    /// # Errors
    /// The directory cannot be read or changed.
    pub fn prepare(&self) -> io::Result<PathBuf> {
        let now = unix_seconds();
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            let modified = || entry.metadata()?.modified().map(seconds_since_epoch);
            if entry
                .file_name()
                .to_string_lossy()
                .starts_with(PARTIAL_PREFIX)
                && modified().is_ok_and(|time| time + ABANDONED_SECONDS < now)
            {
                remove(&entry.path())?;
            }
        }
        let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(now));
        Ok(self.directory.join(format!(
            "{}-{}.snap",
            self.name,
            time.to_string().replace(['-', ':'], "")
        )))
    }

    /// Deletes the partial backups with this prefix, whose writer is known to be gone.
    pub fn remove_partials(&self, prefix: &str) -> io::Result<()> {
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(prefix) {
                remove(&entry.path())?;
            }
        }
        Ok(())
    }

    /// Keeps the backup `new` and the newest others of its cluster, `keep` in all. Returns the deleted ones.
    ///
    /// # Errors
    /// `new` is not intact, or the directory cannot be read or changed.
    pub fn rotate(&self, new: &Path, keep: usize) -> io::Result<Vec<PathBuf>> {
        let own = summary(new)?;
        let precedes = |path: &PathBuf| {
            path != new
                && summary(path).is_ok_and(|other| {
                    other.cluster_id == own.cluster_id && other.revision <= own.revision
                })
        };
        let others = self.list()?.map(|(_, path)| path).filter(precedes);
        let surplus: Vec<PathBuf> = others.skip(keep.saturating_sub(1)).collect();
        remove_backups(surplus)
    }

    /// Deletes ahead of time what the rotation after the next backup would, for a disk that has no room for that
    /// backup. The newest intact backup always stays. `revision` is the cluster's current one. Returns the deleted
    /// backups.
    ///
    /// # Errors
    /// The directory cannot be read or changed.
    pub fn make_room(
        &self,
        cluster_id: u64,
        revision: i64,
        keep: usize,
    ) -> io::Result<Vec<PathBuf>> {
        let (cluster_id, now) = (format!("{cluster_id:016x}"), unix_seconds());
        let is_own =
            |backup: Summary| backup.cluster_id == cluster_id && backup.revision <= revision;
        let own = self
            .list()?
            .filter(|(time, path)| *time <= now && summary(path).is_ok_and(is_own));
        // The others go only for a backup that is intact now, whatever its cached summary says.
        let from_newest = own
            .map(|(_, path)| path)
            .skip_while(|path| verify(path).is_err());
        let deleted = remove_backups(from_newest.skip(keep.saturating_sub(1).max(1)).collect())?;
        // A journaling file system reuses the space only after a sync.
        File::open(&self.directory)?.sync_all()?;
        Ok(deleted)
    }

    /// The newest file of the series that begins like a backup, or that this user may not read. Failing that, one with
    /// a further extension, as after compression or encryption.
    ///
    /// # Errors
    /// The directory exists, but cannot be read.
    pub fn any_backup(&self) -> io::Result<Option<PathBuf>> {
        let may_be_backup = |path: &PathBuf| {
            let mut head = [0; HEADER_BYTES];
            match File::open(path).and_then(|mut file| file.read_exact(&mut head)) {
                Ok(()) => AnyHeader::decode(&head).is_ok(),
                Err(error) => error.kind() == ErrorKind::PermissionDenied,
            }
        };
        let is_packed = |path: &PathBuf| {
            let shorter = |path: &PathBuf| path.extension().map(|_| path.with_extension(""));
            let mut stems = std::iter::successors(shorter(path), shorter);
            stems.any(|stem| self.time_of(&stem).is_some())
        };
        let plain = match self.list() {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            listed => listed?.map(|(_, path)| path).find(may_be_backup),
        };
        let paths = fs::read_dir(&self.directory)?
            .flatten()
            .map(|entry| entry.path());
        Ok(plain.or_else(|| paths.filter(is_packed).max()))
    }

    /// The Unix time of a cluster's newest intact backup. One from the future must not suspend a schedule, so it is
    /// passed over.
    pub fn newest(&self, cluster_id: u64, now: u64) -> io::Result<Option<u64>> {
        let is_own = |path: &Path| {
            summary(path).is_ok_and(|backup| backup.cluster_id == format!("{cluster_id:016x}"))
        };
        Ok(self
            .list()?
            .find(|(time, path)| *time <= now && is_own(path))
            .map(|(time, _)| time))
    }

    /// The files of the series with their Unix times, newest first.
    fn list(&self) -> io::Result<impl Iterator<Item = (u64, PathBuf)>> {
        let mut backups = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let path = entry?.path();
            backups.extend(self.time_of(&path).map(|time| (time, path)));
        }
        backups.sort();
        Ok(backups.into_iter().rev())
    }

    fn time_of(&self, path: &Path) -> Option<u64> {
        let rest = path.file_name()?.to_str()?.strip_prefix(&self.name)?;
        let mut letters = rest.strip_prefix('-')?.strip_suffix(".snap")?.chars();
        let fill = |slot| {
            if slot == '_' {
                letters.next()
            } else {
                Some(slot)
            }
        };
        let text: String = "____-__-_____:__:___"
            .chars()
            .map(fill)
            .collect::<Option<_>>()?;
        let time = humantime::parse_rfc3339(&text)
            .ok()
            .filter(|_| letters.next().is_none());
        time.map(seconds_since_epoch)
    }
}

fn summary_path(backup: &Path) -> PathBuf {
    backup.with_file_name(format!(
        ".{}.json",
        backup.file_name().unwrap_or_default().display()
    ))
}

/// Fails unless the backup is intact.
fn summary(backup: &Path) -> io::Result<Summary> {
    cached_summary(backup).map_or_else(|| verify(backup), Ok)
}

/// Reads the whole backup, and caches the result.
fn verify(backup: &Path) -> io::Result<Summary> {
    let file = File::open(backup)?;
    let length = file.metadata()?.len();
    let checked = check(BufReader::new(file), length, |_| {});
    let header = checked.map_err(io::Error::other)?.header;
    let summary = Summary {
        cluster_id: format!("{:016x}", header.cluster_id),
        revision: header.revision,
    };
    // A full disk must not prevent the rotation, which makes room.
    let _ = fs::write(summary_path(backup), serde_json::to_vec(&summary)?);
    Ok(summary)
}

fn cached_summary(backup: &Path) -> Option<Summary> {
    let changed = |path: &Path| {
        fs::metadata(path)
            .ok()
            .map(|file| (file.ctime(), file.ctime_nsec()))
    };
    let path = summary_path(backup);
    let is_current = changed(backup)? < changed(&path)?;
    serde_json::from_slice(&fs::read(&path).ok()?)
        .ok()
        .filter(|_| is_current)
}

fn remove_backups(backups: Vec<PathBuf>) -> io::Result<Vec<PathBuf>> {
    for path in &backups {
        remove(path)?;
        remove(&summary_path(path))?;
    }
    Ok(backups)
}

/// Another member that shares the directory may have been faster.
fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
