//! Builds a data directory from a backup. The target stays unchanged until the directory is complete and synced.

use super::destination::{Destination, io_error};
use super::file::{FileError, Reader, Verified};
use super::renewal::renew;
use config::{Config, Invalid, StorageConfig};
use consensus::{BootstrapError, NewGroup};
use state_machine::bump::{Bump, Jump};
use state_machine::machine;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use storage::{DataDir, Marker, OpenOptions};
use xxhash_rust::xxh3::xxh3_64;

/// Marks a data directory whose cluster may still be forming.
pub const FORMING: Marker = Marker("FORMING");

/// Domain separator for the cluster id, which all initial members must derive identically. Change the version when a
/// backup restores to a different state, so that old and new binaries cannot form one cluster.
const DOMAIN: &[u8] = b"placement-center restored cluster id v2";

/// Parameters of the cluster to restore into.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The new data directory. Must be missing or empty.
    pub data_path: PathBuf,
    /// The member that will own it.
    pub node_id: u64,
    /// Name of the new cluster.
    pub cluster_name: String,
    /// The initial members, id to `host:peer_port`. Each must restore the same backup with the same list.
    pub nodes: BTreeMap<u64, String>,
    /// How far the counters move beyond what the old cluster and earlier restores can have reached.
    pub jump: Jump,
    /// How far the key revision moves.
    pub bump: Bump,
}

/// What was restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    pub backup: Verified,
    /// The new cluster.
    pub cluster_id: u64,
    /// The new key revision.
    pub revision: i64,
}

/// Why a restore failed.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The target directory is not empty.
    #[error("{} already exists and is not empty: nothing was changed", .0.display())]
    Occupied(PathBuf),
    /// The new cluster's configuration is invalid.
    #[error(transparent)]
    Plan(#[from] Invalid),
    /// The backup cannot be used.
    #[error(transparent)]
    Backup(#[from] FileError),
    /// The directory cannot be written.
    #[error("write the new data directory")]
    Write(#[from] storage::Error),
    /// The directory cannot be created or moved into place.
    #[error("{operation} {}", path.display())]
    Io {
        /// The operation that failed.
        operation: &'static str,
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// Bootstrapping the new cluster failed.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
}

/// Restores a backup, calling `progress` with the bytes read so far. Blocks on the disk.
///
/// # Errors
/// [`RestoreError`]. The target is left unchanged.
pub fn restore(
    backup: impl Read,
    plan: &Plan,
    mut progress: impl FnMut(u64),
) -> Result<Restored, RestoreError> {
    let config = Config {
        cluster_name: plan.cluster_name.clone(),
        node_id: plan.node_id,
        nodes: plan.nodes.clone(),
        ..Config::default()
    };
    config.check_initial_members()?;
    let building = Destination::prepare(&plan.data_path)?;
    let mut reader = Reader::open(backup)?;
    let (directory, stores) = DataDir::open(building.path(), &options())?;
    let mut stage = stores.state.stage()?;
    while let Some(chunk) = reader.next_chunk()? {
        stage.push(&chunk)?;
        progress(reader.length());
    }
    let backup = reader.finish()?;
    let staged = stage.finish()?;
    let group = NewGroup {
        cluster_id: cluster_id(&backup, plan),
        node_id: plan.node_id,
        voters: plan.nodes.keys().copied().collect(),
        instance: instance(building.path())?,
    };
    let index = staged.applied().index;
    let mut revision = backup.header.revision;
    consensus::bootstrap_from_snapshot(&group, (directory, stores), staged, |batch| {
        revision = renew(batch, index, plan)?;
        Ok(())
    })?;
    FORMING.set(building.path())?;
    building.finish()?;
    Ok(Restored {
        backup,
        cluster_id: group.cluster_id,
        revision,
    })
}

fn options() -> OpenOptions {
    let storage = StorageConfig::default();
    OpenOptions {
        state_families: machine::FAMILIES,
        block_cache_bytes: storage.block_cache_bytes,
        write_buffer_bytes: storage.write_buffer_bytes,
        open_files_max: None,
    }
}

fn instance(path: &Path) -> Result<u128, RestoreError> {
    let random: [u8; 16] =
        replica::peer::random().map_err(io_error("generate an instance id for", path))?;
    Ok(u128::from_be_bytes(random))
}

/// A new cluster id that every initial member derives identically, from the backup and the plan.
fn cluster_id(backup: &Verified, plan: &Plan) -> u64 {
    let mut input = DOMAIN.to_vec();
    input.extend_from_slice(&backup.digest);
    input.push(plan.jump.attempt.get());
    let founding = replica::cluster_id(&plan.cluster_name, &plan.nodes);
    input.extend_from_slice(&founding.to_le_bytes());
    // Members that bump differently have different states, and must not form one cluster. Without a bump, state and id
    // match those of version 0.1.0.
    let bump = (
        plan.bump.revisions(plan.jump.attempt),
        plan.bump.mark_compacted,
    );
    if bump != (0, false) {
        input.extend_from_slice(&bump.0.to_le_bytes());
        input.push(bump.1.into());
    }
    input.extend(plan.jump.time_ms.into_iter().flat_map(u64::to_le_bytes));
    xxh3_64(&input).max(1)
}
