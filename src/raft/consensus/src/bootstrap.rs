//! Bootstraps a new group from another group's state, which is how a backup is restored. Every initial member does this
//! with the same snapshot and member list, and ends up with the same log and state.
//!
//! The new log starts right after the snapshot, with one no-op entry. The new membership, and the removal of data
//! specific to the old group, are committed at that entry's position.

use crate::apply::chain_hash;
use crate::core::Position;
use crate::log::codec;
use raft::eraftpb::{ConfState, Entry, HardState};
use storage::{
    Applied, ApplyBatch, DataDir, Identity, LogWrite, StagedSnapshot, Stores, Watermark,
};

/// The group to bootstrap, from the view of one initial member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewGroup {
    /// The new cluster ID. Must be unique.
    pub cluster_id: u64,
    /// ID of this member.
    pub node_id: u64,
    /// The initial voters.
    pub voters: Vec<u64>,
    /// Random instance ID of this data directory.
    pub instance: u128,
}

/// Why bootstrapping failed.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The directory has been used before.
    #[error("the data directory is not new")]
    NotNew,
    /// This member is not an initial voter.
    #[error("node {node_id} is not among the founding members {voters:?}")]
    NotAFounder {
        /// ID of this member.
        node_id: u64,
        /// The initial voters.
        voters: Vec<u64>,
    },
    /// The stores failed.
    #[error("write the new data directory")]
    Store(#[from] storage::Error),
}

/// Initializes a new directory for `group` from another group's snapshot. `change` removes the old group's own data
/// from the state. Blocks on disk I/O. A crash leaves a directory on which no group can start.
///
/// # Errors
/// [`BootstrapError`]; the directory is then unusable.
pub fn bootstrap_from_snapshot(
    group: &NewGroup,
    (mut directory, mut stores): (DataDir, Stores),
    snapshot: StagedSnapshot,
    change: impl FnOnce(&mut ApplyBatch<'_>) -> Result<(), storage::Error>,
) -> Result<(), BootstrapError> {
    if directory.identity().is_some() || stores.log.last_index() > 0 {
        return Err(BootstrapError::NotNew);
    }
    if !group.voters.contains(&group.node_id) {
        return Err(BootstrapError::NotAFounder {
            node_id: group.node_id,
            voters: group.voters.clone(),
        });
    }
    let old = snapshot.applied();
    let members = codec::encode_conf_state(&ConfState {
        voters: group.voters.clone(),
        ..ConfState::default()
    });
    let hard_state = codec::encode_hard_state(&HardState {
        term: old.term,
        vote: 0,
        commit: old.index,
    });
    let values = [
        (codec::BOUNDARY, codec::encode_boundary(old.term)),
        (codec::HARD_STATE, hard_state),
        (codec::FOUNDERS, members.clone()),
    ];
    stores.writer.install(snapshot, &stores.log, &values)?;
    let position = Position {
        index: old.index + 1,
        term: old.term,
    };
    let first = codec::encode_entry(&Entry {
        index: position.index,
        term: position.term,
        ..Entry::default()
    });
    let write = LogWrite {
        records: vec![first],
        values: Vec::new(),
    };
    stores.log.write(&write, true)?;
    let mut batch = stores.writer.begin();
    change(&mut batch)?;
    batch.set_conf_state(&members);
    batch.commit(Applied {
        index: position.index,
        term: position.term,
        chain_hash: chain_hash(old.chain_hash, position, &[]),
    })?;
    stores.state.flush()?;
    directory.save_identity(&Identity {
        cluster_id: group.cluster_id,
        node_id: group.node_id,
        incarnation: 0,
        watermark: Watermark {
            index: position.index,
            term: position.term,
            vote: 0,
        },
        instance: group.instance,
    })?;
    Ok(())
}
