//! File handling for the data directory: permissions, locking and durable creation. Its contents are only modified
//! after the path was validated and the lock is held.

mod inspect;
mod relocate;

use super::format::{self, FormatFile};
use crate::error::file_error;
use crate::{Error, Result};
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;

const LOCK_NAME: &str = "LOCK";
/// Owner only: the data includes credentials and all clients' metadata.
const DIR_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;
const GROUP_WRITE: u32 = 0o020;
const OTHERS: u32 = 0o007;
const OTHERS_WRITE: u32 = 0o002;
const ROOT: u32 = 0;

/// The entries that file systems, storage appliances and deployment tools put into a volume that is otherwise empty.
const VOLUME_ENTRIES: [&str; 7] = [
    "lost+found",
    ".snapshot",
    ".snapshots",
    ".zfs",
    ".DS_Store",
    ".keep",
    ".gitkeep",
];

/// Validates, creates and locks the data directory at `path`. The returned file holds the lock.
pub(super) fn prepare(path: &Path) -> Result<(File, Arc<FormatFile>)> {
    if !check_existing(path)? {
        create_private_dir(path)?;
    }
    let lock = lock(path)?;
    let format = FormatFile::open(path)?;
    restrict_access(path)?;
    Ok((lock, format))
}

/// Whether `path` exists. Refuses anything but an empty directory or a data directory of a known format.
fn check_existing(path: &Path) -> Result<bool> {
    match fs::metadata(path) {
        Ok(metadata) if !metadata.is_dir() => Err(Error::PathRefused {
            path: path.to_path_buf(),
            problem: "it is not a directory".into(),
        }),
        Ok(_) => format::check_contents(path).map(|()| true),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(file_error("stat", path)(error)),
    }
}

/// Creates `path` and its parents, private to the owner, and makes the entry durable.
pub(crate) fn create_private_dir(path: &Path) -> Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    DirBuilder::new()
        .recursive(true)
        .mode(DIR_MODE)
        .create(path)
        .map_err(file_error("create", path))?;
    match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => sync_dir(Path::new(".")),
        Some(parent) => sync_dir(parent),
        None => Ok(()),
    }
}

/// Closes the directory to other users where this process owns it, and warns about what stays open.
///
/// Owner and mode of a volume belong to the platform, so neither is a reason to refuse. Group write access is kept:
/// Kubernetes grants it with `fsGroup`, and the next start may have another user id in the same group.
fn restrict_access(path: &Path) -> Result<()> {
    let metadata = fs::metadata(path).map_err(file_error("stat", path))?;
    let (owner, mut mode) = (metadata.uid(), metadata.mode() & 0o7777);
    // The owner of /proc/self is the user this process runs as; without /proc the operating system decides.
    let user = fs::metadata("/proc/self").map_or(owner, |process| process.uid());
    let wanted = match mode & GROUP_WRITE {
        0 => DIR_MODE,
        _ => mode & !OTHERS,
    };
    // Some file systems, such as vfat and SMB, have one mode for all files and refuse to change it.
    if user == owner && fs::set_permissions(path, Permissions::from_mode(wanted)).is_ok() {
        mode = wanted;
    }
    if mode & OTHERS_WRITE != 0 {
        log::warn!(
            "every user of this machine may write to the data directory {} (mode {mode:04o})",
            path.display()
        );
    }
    if user != owner && owner != ROOT {
        log::warn!(
            "the data directory {} belongs to user {owner}, who may not be able to read the files that this process \
             creates as user {user}",
            path.display()
        );
    }
    Ok(())
}

fn lock(path: &Path) -> Result<File> {
    let lock_path = path.join(LOCK_NAME);
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(FILE_MODE)
        .open(&lock_path)
        .map_err(file_error("create", &lock_path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(Error::Locked {
            path: path.to_path_buf(),
        }),
        Err(TryLockError::Error(error)) => Err(file_error("lock", &lock_path)(error)),
    }
}

/// Whether `name` may exist in a directory without a FORMAT file: on a new volume, or after an interrupted creation.
pub(super) fn may_precede_format(name: &str) -> bool {
    name == LOCK_NAME || VOLUME_ENTRIES.contains(&name) || name.ends_with(TEMPORARY_SUFFIX)
}

const TEMPORARY_SUFFIX: &str = ".new";

/// Creates the file `path` with `contents`, atomically and durably.
pub(super) fn create_durably(path: &Path, contents: &[u8]) -> Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(TEMPORARY_SUFFIX);
    let temporary = Path::new(&temporary);
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(FILE_MODE)
        .open(temporary)
        .map_err(file_error("create", temporary))?;
    file.write_all(contents)
        .and_then(|()| file.sync_all())
        .map_err(file_error("write", temporary))?;
    fs::rename(temporary, path).map_err(file_error("rename into place", path))?;
    match path.parent() {
        Some(parent) => sync_dir(parent),
        None => Ok(()),
    }
}

pub(super) fn sync_dir(path: &Path) -> Result<()> {
    File::open(path)
        .and_then(|directory| directory.sync_all())
        .map_err(file_error("sync", path))
}
