//! The server flags of a local member, which are kept from one start to the next.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Actions, which must not be repeated.
const ONCE: [&str; 3] = ["--force-new-cluster", "--bump-revision", "--mark-compacted"];

/// What was given after `--`.
pub struct Flags {
    /// Where relative paths start.
    pub directory: PathBuf,
    pub words: Vec<OsString>,
}

impl Flags {
    /// `None` if none were saved.
    pub fn read(path: &Path) -> io::Result<Option<Flags>> {
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => bytes?,
        };
        let mut words = bytes.split(|it| *it == 0).map(OsStr::from_bytes);
        Ok(words.next().map(|directory| Flags {
            directory: directory.into(),
            words: words.map(Into::into).collect(),
        }))
    }

    /// Saves the flags in a file that only its owner can read, because a flag may hold the cluster token.
    pub fn save(&self, path: &Path) -> io::Result<()> {
        let kept = self
            .each()
            .filter(|(name, _)| !ONCE.contains(&name.as_str()));
        let mut words = vec![self.directory.as_os_str()];
        words.extend(kept.flat_map(|(_, words)| words).map(OsString::as_os_str));
        let mut file = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(path)?;
        file.write_all(words.join(OsStr::new("\0")).as_bytes())
    }

    /// The names of the flags that `newer` lacks.
    pub fn dropped_by(&self, newer: &Flags) -> Vec<String> {
        let names = self.each().map(|(name, _)| name);
        names
            .filter(|name| newer.each().all(|it| it.0 != *name))
            .collect()
    }

    /// The path that a flag names.
    pub fn path(&self, flag: &str) -> Option<PathBuf> {
        let value = match self.each().find(|it| it.0 == flag)?.1 {
            [joined] => OsStr::from_bytes(joined.as_bytes().get(flag.len() + 1..)?),
            words => words.last()?.as_os_str(),
        };
        let path = self
            .directory
            .join(host::spelling::expanded(Path::new(value)));
        Some(path.canonicalize().unwrap_or(path))
    }

    /// The name and the words of each flag.
    fn each(&self) -> impl Iterator<Item = (String, &[OsString])> {
        let flags = self
            .words
            .chunk_by(|_, next| !next.as_bytes().starts_with(b"--"));
        flags.map(|words| {
            (
                words[0].to_string_lossy().split('=').take(1).collect(),
                words,
            )
        })
    }
}
