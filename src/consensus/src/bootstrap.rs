//! Founds a new group on the state that another group had: what restoring a backup comes to. Every founder does it
//! with the same snapshot and the same members, and gets the same log and the same state.
//!
//! The new log begins where the snapshot ends, with one entry without effect. The membership of the new group, and
//! whatever else of the old one must not live on, is written with the position of that entry.

use crate::apply::chain_hash;
use crate::core::Position;
use crate::log::codec;
use raft::eraftpb::{ConfState, Entry, HardState};
use storage::{
    Applied, ApplyBatch, DataDir, Identity, LogWrite, StagedSnapshot, Stores, Watermark,
};

/// The group to be founded, as one of its founders sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewGroup {
    /// The group's id. Must be that of no other group.
    pub cluster_id: u64,
    /// This member.
    pub node_id: u64,
    /// All founders.
    pub voters: Vec<u64>,
    /// Random number of this data directory.
    pub instance: u128,
}

/// Why no group was founded.
#[derive(Debug, thiserror::Error)]
pub enum RefoundError {
    /// The directory is in use, or was.
    #[error("the data directory is not new")]
    NotNew,
    /// The founders do not include this member.
    #[error("node {node_id} is not among the founding members {voters:?}")]
    NotAFounder {
        /// This member.
        node_id: u64,
        /// The founders.
        voters: Vec<u64>,
    },
    /// The stores failed.
    #[error("write the new data directory")]
    Store(#[from] storage::Error),
}

/// Makes `group` out of a new directory and the state of another group. `change` takes out of the state what was
/// the old group's alone. Blocks on the disk. A crash meanwhile leaves a directory that no group can be started on.
///
/// # Errors
/// [`RefoundError`]; the directory is of no use then.
pub fn refound(
    group: &NewGroup,
    (mut directory, mut stores): (DataDir, Stores),
    snapshot: StagedSnapshot,
    change: impl FnOnce(&mut ApplyBatch<'_>) -> Result<(), storage::Error>,
) -> Result<(), RefoundError> {
    if directory.identity().is_some() || stores.log.last_index() > 0 {
        return Err(RefoundError::NotNew);
    }
    if !group.voters.contains(&group.node_id) {
        return Err(RefoundError::NotAFounder {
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
