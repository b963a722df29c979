//! Checks that the configured directories are writable, without leaving files behind.

use std::io;
use std::path::{Component, Path, PathBuf};

use crate::Invalid;

use super::{Effective, Error};

impl Effective {
    /// Checks the data, log and backup directories. Creates nothing that outlives the call.
    ///
    /// # Errors
    /// The directory that cannot be used, and why.
    pub fn check_paths(&self) -> Result<(), Error> {
        let directories = [
            ("data_path", &self.settings.node.data_path),
            ("log.log_path", &self.settings.log.path),
        ];
        let backups = self
            .settings
            .node
            .backup
            .path
            .iter()
            .map(|path| ("backup.path", path));
        for (key, path) in directories.into_iter().chain(backups) {
            check_writable(path).map_err(|reason| {
                self.located(Invalid {
                    key,
                    value: format!("{:?}", path.display().to_string()),
                    allowed: format!(
                        "expected a directory that can be created and written; {reason}"
                    ),
                })
            })?;
        }
        self.check_working_directory()?;
        self.check_backups_apart()?;
        self.check_logs_apart()
    }

    fn is_inside_data(&self, path: &Path) -> bool {
        let paths = resolved(path).zip(resolved(&self.settings.node.data_path));
        paths.is_some_and(|(path, data)| path.starts_with(data))
    }

    fn check_backups_apart(&self) -> Result<(), Error> {
        match &self.settings.node.backup.path {
            Some(path) if self.is_inside_data(path) => Err(self.located(Invalid {
                key: "backup.path",
                value: format!("{:?}", path.display().to_string()),
                allowed:
                    "it is inside data_path, which a restore must empty: choose another directory"
                        .to_owned(),
            })),
            _ => Ok(()),
        }
    }

    /// Rejects a log directory inside a new data directory: logs are opened first, and it must still be empty then.
    fn check_logs_apart(&self) -> Result<(), Error> {
        let (node, logs) = (&self.settings.node, &self.settings.log.path);
        // A formatted directory may hold other files, even before the node has an identity.
        if !self.is_inside_data(logs) || node.data_path.join("FORMAT").exists() {
            return Ok(());
        }
        Err(self.located(Invalid {
            key: "log.log_path",
            value: format!("{:?}", logs.display().to_string()),
            allowed: format!(
                "it is inside data_path ({}), which must be empty at the first start: choose \
                 two separate directories",
                node.data_path.display()
            ),
        }))
    }
}

/// Resolves symlinks and `..` in a path that need not exist.
fn resolved(path: &Path) -> Option<PathBuf> {
    let mut resolved = PathBuf::new();
    for component in std::path::absolute(path).ok()?.components() {
        if component == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(component);
            resolved = resolved.canonicalize().unwrap_or(resolved);
        }
    }
    Some(resolved)
}

/// Tests write access to a directory, or its nearest existing ancestor, with an unnamed temporary file.
pub fn check_writable(path: &Path) -> Result<(), String> {
    let existing =
        nearest_existing(path).map_err(|error| format!("{}: {error}", path.display()))?;
    if !existing.is_dir() {
        return Err(format!("{} is not a directory", existing.display()));
    }
    match tempfile::tempfile_in(&existing) {
        Ok(_) => Ok(()),
        Err(error) => Err(format!(
            "cannot write in {}: {}",
            existing.display(),
            plain(&error)
        )),
    }
}

fn nearest_existing(path: &Path) -> io::Result<PathBuf> {
    let absolute = std::path::absolute(path)?;
    for ancestor in absolute.ancestors() {
        match ancestor.symlink_metadata() {
            // `metadata` fails for a dangling symlink.
            Ok(_) => return ancestor.metadata().map(|_| ancestor.to_owned()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            // An ancestor is a file; a later iteration finds it.
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => {}
            Err(error) => return Err(error),
        }
    }
    Err(io::ErrorKind::NotFound.into())
}

/// The OS error without the probe's random file name.
fn plain(error: &io::Error) -> String {
    match error.raw_os_error() {
        Some(code) => io::Error::from_raw_os_error(code).to_string(),
        None => error.kind().to_string(),
    }
}
