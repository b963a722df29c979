//! A backup that is still being written. Where the file system allows it, the file has no name until it is complete, so
//! that a process leaves nothing behind however it ends.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use tempfile::{NamedTempFile, TempPath};

/// The prefix of a partial backup that has a name.
pub const PARTIAL_PREFIX: &str = ".saving-";

/// The file, which only its owner can read. Dropping it deletes it.
pub struct Partial {
    file: File,
    /// The hidden name, on a file system without unnamed files.
    name: Option<TempPath>,
}

impl Partial {
    /// Creates the file in `directory`. If it needs a name, that begins with `prefix`.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn create(directory: &Path, prefix: &str) -> io::Result<Partial> {
        let unnamed = open_unnamed(directory).map(|file| Partial { file, name: None });
        if let Some(partial) = unnamed.filter(|partial| partial.path().exists()) {
            return Ok(partial);
        }
        let (file, name) = NamedTempFile::with_prefix_in(prefix, directory)?.into_parts();
        Ok(Partial {
            file,
            name: Some(name),
        })
    }

    /// The open file.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// A path under which this process can open it again.
    pub fn path(&self) -> PathBuf {
        match &self.name {
            Some(name) => name.to_path_buf(),
            None => format!("/proc/self/fd/{}", self.file.as_raw_fd()).into(),
        }
    }

    /// Gives the file its final name. The caller syncs the file before, and the directory afterwards.
    ///
    /// # Errors
    /// Also if `path` exists.
    pub fn persist(self, path: &Path) -> io::Result<()> {
        use rustix::fs::{AtFlags, CWD, linkat};
        let source = self.path();
        match self.name {
            Some(name) => name
                .persist_noclobber(path)
                .map_err(|failure| failure.error),
            None => Ok(linkat(CWD, source, CWD, path, AtFlags::SYMLINK_FOLLOW)?),
        }
    }
}

#[cfg(target_os = "linux")]
fn open_unnamed(directory: &Path) -> Option<File> {
    use rustix::fs::{Mode, OFlags, open};
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    open(directory, flags, Mode::RUSR | Mode::WUSR)
        .ok()
        .map(File::from)
}

#[cfg(not(target_os = "linux"))]
fn open_unnamed(_: &Path) -> Option<File> {
    None
}

/// Whether deleting other files may end the error.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}
