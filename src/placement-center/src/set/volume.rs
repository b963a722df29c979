//! The volume of a server in a set: the directory that holds its data directory and the files beside that.

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use storage::DataDir;

/// Holds the [`Enrollment`].
const ENROLLMENT: &str = "member.toml";
/// The last data directory that the cluster rejected.
const RETIRED: &str = "retired";
/// An operator creates this file to have the next start force a new cluster.
const FORCE_REQUEST: &str = "force-new-cluster";

/// The id that belongs to the data directory, and the member that it joined through.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Enrollment {
    pub(super) node_id: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) join: Vec<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Volume {
    pub(super) root: PathBuf,
    data: PathBuf,
}

impl Volume {
    pub(super) fn of(data_path: &Path) -> Result<Volume> {
        let data = std::path::absolute(data_path).context("resolve data_path")?;
        let root = data
            .parent()
            .context("data_path must be a directory on the volume")?
            .to_owned();
        Ok(Volume { root, data })
    }

    pub(super) fn has_identity(&self) -> bool {
        DataDir::is_founded(&self.data)
    }

    /// Whether the data directory is a mount point, which cannot be renamed.
    pub(super) fn is_data_mounted(&self) -> bool {
        let device = |path: &Path| fs::metadata(path).ok().map(|directory| directory.dev());
        device(&self.data).is_some_and(|data| Some(data) != device(&self.root))
    }

    /// A retired directory, or one that has lost its identity, may be the last copy of a cluster.
    pub(super) fn is_empty(&self) -> bool {
        is_vacant(&self.data) && is_vacant(&self.root.join(RETIRED))
    }

    /// The enrollment of the data directory, which must not be open. One that an operator has put there has no file.
    pub(super) fn enrollment(&self) -> Result<Option<Enrollment>> {
        if !self.has_identity() {
            return Ok(None);
        }
        let identity = DataDir::inspect(&self.data)
            .with_context(|| format!("inspect {}", self.data.display()))?;
        let text = fs::read_to_string(self.root.join(ENROLLMENT)).unwrap_or_default();
        let saved = toml::from_str::<Enrollment>(&text).ok();
        Ok(identity.map(|identity| {
            let node_id = identity.node_id;
            saved
                .filter(|saved| saved.node_id == node_id)
                .unwrap_or(Enrollment {
                    node_id,
                    join: Vec::new(),
                })
        }))
    }

    /// The enrollment must be durable before its data directory is, which may have to repeat the join.
    pub(super) fn enroll(&self, enrollment: &Enrollment) -> Result<()> {
        let text = toml::to_string(enrollment)?;
        self.change("write", &self.root.join(ENROLLMENT), |path| {
            host::files::replace(path, 0o600, |file| file.write_all(text.as_bytes()))
        })
    }

    /// Moves the data directory aside, if there is one.
    pub(super) fn retire(&self) -> Result<()> {
        if is_vacant(&self.data) {
            return Ok(());
        }
        let retired = self.root.join(RETIRED);
        let is_ours = is_vacant(&retired)
            || ["LOCK", "FORMAT"]
                .iter()
                .any(|name| retired.join(name).exists());
        ensure!(
            is_ours,
            "{} is not a data directory, so it is not replaced: move it away",
            retired.display()
        );
        log::warn!(
            "moving the rejected data directory to {}",
            retired.display()
        );
        self.change("delete", &retired, remove)?;
        self.change("move", &self.data, |data| fs::rename(data, &retired))
    }

    /// Deletes what a failed join has left behind, which holds nothing.
    pub(super) fn discard(&self) -> Result<()> {
        self.change("delete", &self.data, remove)
    }

    /// A free path for a data directory in the making. What an interrupted attempt left there is deleted.
    pub(super) fn scratch(&self, name: &str) -> Result<PathBuf> {
        let path = self.root.join(name);
        self.change("delete", &path, remove)?;
        Ok(path)
    }

    /// Moves a finished data directory into place. Until then the volume counts as empty.
    pub(super) fn install(&self, finished: &Path) -> Result<()> {
        self.change("create", &self.data, |data| fs::rename(finished, data))
    }

    /// Whether a new cluster was requested. The request is deleted first, so that it applies to one start.
    pub(super) fn take_force_request(&self) -> Result<bool> {
        let request = self.root.join(FORCE_REQUEST);
        let is_requested = request.exists();
        if is_requested {
            self.change("delete", &request, |path| fs::remove_file(path))?;
        }
        Ok(is_requested)
    }

    /// Makes a durable change to an entry of the volume.
    fn change(
        &self,
        verb: &str,
        path: &Path,
        change: impl FnOnce(&Path) -> io::Result<()>,
    ) -> Result<()> {
        let changed = fs::create_dir_all(&self.root).and_then(|()| change(path));
        let synced = changed.and_then(|()| File::open(&self.root)?.sync_all());
        synced.with_context(|| format!("{verb} {}", path.display()))
    }
}

/// A directory that cannot be read may hold data.
fn is_vacant(directory: &Path) -> bool {
    match fs::read_dir(directory) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == ErrorKind::NotFound,
    }
}

fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
