//! The directories of the state, by generation. A member starts with generation 0, and each installed snapshot gets the
//! next number. The log records the current generation; all others are leftovers.

use crate::data_dir::files::create_private_dir;
use crate::engine::{Cache, Engine, MemoryStateDir, Profile, RocksEngine};
use crate::error::file_error;
use crate::{Family, Result};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const NAME: &str = "state";

/// The location of all state generations.
pub(crate) enum StateDir {
    Disk {
        path: PathBuf,
        profile: Profile,
        cache: Cache,
    },
    Memory(MemoryStateDir),
}

impl StateDir {
    pub(crate) fn disk(path: &Path, profile: Profile, cache: Cache) -> StateDir {
        StateDir::Disk {
            path: path.to_path_buf(),
            profile,
            cache,
        }
    }

    pub(crate) fn memory(state_dir: MemoryStateDir) -> StateDir {
        StateDir::Memory(state_dir)
    }

    /// Opens a generation, creating it if needed.
    pub(super) fn open(&self, generation: u64, families: &[Family]) -> Result<Engine> {
        match self {
            StateDir::Disk {
                path,
                profile,
                cache,
            } => {
                let directory = path.join(name(generation));
                create_private_dir(&directory)?;
                RocksEngine::open(&directory, profile, families, cache).map(Engine::rocks)
            }
            StateDir::Memory(state_dir) => Ok(state_dir.open(generation, families)),
        }
    }

    /// Removes all other generations: replaced ones, and staged ones that were never installed.
    pub(super) fn remove_others(&self, generation: u64) -> Result<()> {
        match self {
            StateDir::Disk { path, .. } => {
                for entry in std::fs::read_dir(path).map_err(file_error("list", path))? {
                    let entry = entry.map_err(file_error("list", path))?;
                    let found = entry.file_name().to_str().and_then(generation_of);
                    if found.is_some_and(|found| found != generation) {
                        let directory = entry.path();
                        std::fs::remove_dir_all(&directory)
                            .map_err(file_error("remove the leftover", &directory))?;
                    }
                }
            }
            StateDir::Memory(state_dir) => {
                for found in state_dir.generations() {
                    if found != generation {
                        state_dir.remove(found);
                    }
                }
            }
        }
        Ok(())
    }

    /// Deletes a generation that no open engine uses.
    pub(super) fn remove(&self, generation: u64) {
        match self {
            StateDir::Disk { path, .. } => {
                let directory = path.join(name(generation));
                if let Err(error) = std::fs::remove_dir_all(&directory) {
                    // The next open removes it.
                    log::warn!(
                        "failed to remove the unfinished state {}: {error}",
                        directory.display()
                    );
                }
            }
            StateDir::Memory(state_dir) => state_dir.remove(generation),
        }
    }

    /// Deletes a generation once its last reader is gone.
    pub(super) fn delete_when_unused(&self, generation: u64, engine: &Arc<Engine>) {
        match self {
            StateDir::Disk { path, .. } => engine.delete_when_unused(path.join(name(generation))),
            StateDir::Memory(state_dir) => state_dir.remove(generation),
        }
    }

    pub(super) fn set_current(&self, generation: u64) {
        if let StateDir::Memory(state_dir) = self {
            state_dir.set_current(generation);
        }
    }
}

fn name(generation: u64) -> String {
    match generation {
        0 => NAME.to_owned(),
        generation => format!("{NAME}-{generation}"),
    }
}

fn generation_of(file_name: &str) -> Option<u64> {
    match file_name.strip_prefix(NAME)? {
        "" => Some(0),
        rest => rest.strip_prefix('-')?.parse().ok(),
    }
}
