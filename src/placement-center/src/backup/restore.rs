//! A new data directory made of a backup. It is put together aside and moved there when it is whole and
//! on the disk: until then the place stays as it was, whatever happens.

use super::bump::Bump;
use super::destination::{Destination, place_error};
use super::file::{FileError, Reader, Verified};
use super::renewal::renew;
use crate::config::{Config, Invalid, StorageConfig};
use crate::{machine, peer};
use consensus::{NewGroup, RefoundError};
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::num::NonZeroU8;
use std::path::{Path, PathBuf};
use storage::{DataDir, OpenOptions};
use xxhash_rust::xxh3::xxh3_64;

/// Separates this use of the hash from any other; all founders must arrive at the same id. Another number stands for
/// another state made of the same backup: whoever makes an older one is in no cluster with the others.
const DOMAIN: &[u8] = b"placement-center restored cluster id v2";

/// The cluster that is to go on with a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Where the data directory is to be. Must not exist, or be empty.
    pub data_path: PathBuf,
    /// The node that it will belong to.
    pub node_id: u64,
    /// Name of the new cluster.
    pub cluster_name: String,
    /// The founding members, node id to `host:peer_port`. Each restores the same backup with the same ones.
    pub nodes: BTreeMap<u64, String>,
    /// Which restore of the backup it is: what a later one counts by is beyond what those before can have reached.
    pub attempt: NonZeroU8,
    /// How far the key revision moves.
    pub bump: Bump,
}

/// What was restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The backup.
    pub backup: Verified,
    /// The new cluster.
    pub cluster_id: u64,
    /// Its key revision.
    pub revision: i64,
}

/// Why nothing was restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// There is something in the place of the new directory.
    #[error("{} is there already and not empty: nothing was changed", .0.display())]
    Occupied(PathBuf),
    /// The new cluster could not be one.
    #[error(transparent)]
    Plan(#[from] Invalid),
    /// The backup cannot be used.
    #[error(transparent)]
    Backup(#[from] FileError),
    /// The directory cannot be written.
    #[error("write the new data directory")]
    Write(#[from] storage::Error),
    /// The directory cannot be made, or put in its place.
    #[error("{operation} {}", path.display())]
    Place {
        /// What was tried.
        operation: &'static str,
        /// Where.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: io::Error,
    },
    /// The new cluster cannot be founded.
    #[error(transparent)]
    Found(#[from] RefoundError),
}

/// Restores a backup; `progress` hears how many bytes of it are read. Blocks on the disk.
///
/// # Errors
/// [`RestoreError`]. Nothing is left in the place of the new directory.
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
    config.check_founders()?;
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
    consensus::refound(&group, (directory, stores), staged, |batch| {
        revision = renew(batch, index, plan)?;
        Ok(())
    })?;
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
    }
}

fn instance(path: &Path) -> Result<u128, RestoreError> {
    let random: [u8; 16] = peer::random().map_err(place_error("draw a number for", path))?;
    Ok(u128::from_be_bytes(random))
}

/// An id that every founder arrives at, and that no cluster had before: the backup is part of it.
fn cluster_id(backup: &Verified, plan: &Plan) -> u64 {
    let mut input = DOMAIN.to_vec();
    input.extend_from_slice(&backup.digest);
    input.push(plan.attempt.get());
    let founding = replica::cluster_id(&plan.cluster_name, &plan.nodes);
    input.extend_from_slice(&founding.to_le_bytes());
    // Founders that bump differently have different states, and must not form one cluster. Without a bump, state and id
    // are those that version 0.1.0 makes.
    let bump = (plan.bump.revisions(plan.attempt), plan.bump.mark_compacted);
    if bump != (0, false) {
        input.extend_from_slice(&bump.0.to_le_bytes());
        input.push(bump.1.into());
    }
    xxh3_64(&input).max(1)
}
