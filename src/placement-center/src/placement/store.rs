//! The one writer of the model: applies the commands of the log, stores what they changed, restores the whole.

use super::codec::decode_command;
use super::rows::{self, load};
use super::{Placed, Published};
use consensus::{ApplyContext, MachineError};
use protocol::placement::internal::v1::Fence;
use scheduler::Key;
use scheduler::entity::{ClusterId, Liveness, Node, NodeEpoch, NodeId, NodeKey};
use std::sync::Arc;
use storage::{ApplyBatch, Read, Result};

/// The writer's side. The model says what the newest batch says; it must not outlive a batch that was dropped
/// instead of committed.
#[derive(Debug)]
pub struct Store {
    published: Arc<Published>,
    changed: bool,
    /// Brokers of which something changed, and how they stand, until somebody asks.
    nodes: Vec<(NodeKey, Option<Standing>)>,
    /// The cluster that the last command deleted, until it is taken.
    deleted: Option<ClusterId>,
}

/// Whether a broker serves, and under which registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// See [`Node::epoch`].
    pub epoch: NodeEpoch,
    /// It serves.
    pub serves: bool,
    /// It may never serve: see [`scheduler::entity::Run::hidden`].
    pub hidden: bool,
}

impl Store {
    /// Reads the whole model; cost grows with the number of records.
    ///
    /// # Errors
    /// When the state cannot be read or holds what this program did not write.
    pub fn open<R: Read>(reader: &R) -> Result<Store> {
        Ok(Store {
            published: Arc::new(Published::new(load(reader)?)),
            changed: false,
            nodes: Vec::new(),
            deleted: None,
        })
    }

    /// What readers share with this store.
    pub fn published(&self) -> Arc<Published> {
        Arc::clone(&self.published)
    }

    /// Applies an encoded command.
    ///
    /// # Errors
    /// When the command is not understood: a newer version of this program wrote it.
    pub fn apply(
        &mut self,
        context: ApplyContext,
        command: &[u8],
        batch: &mut ApplyBatch<'_>,
    ) -> std::result::Result<Placed, MachineError> {
        let command = decode_command(command)
            .map_err(|error| MachineError::Command(format!("of cluster control: {error}")))?;
        let (outcome, state) = self
            .published
            .apply(context.index, context.time_ms, command);
        for key in &outcome.changes {
            if let Key::Node(key) = key {
                let standing = state.node(*key).map(|node| Standing {
                    epoch: node.epoch,
                    serves: node.liveness == Liveness::Serving,
                    hidden: node.run.hidden,
                });
                self.nodes.push((*key, standing));
            } else if let Key::Cluster(id) = key
                && state.cluster(*id).is_none()
            {
                self.deleted = Some(*id);
            }
        }
        rows::store(&state, &outcome.changes, batch);
        self.changed |= !outcome.changes.is_empty();
        Ok(Placed {
            reply: outcome.reply,
            revision: state.revision(),
        })
    }

    /// Brokers of which something changed since the last call, and how they stand; `None`: they are gone.
    pub fn take_nodes(&mut self) -> Vec<(NodeKey, Option<Standing>)> {
        std::mem::take(&mut self.nodes)
    }

    /// The cluster that was deleted since the last call.
    pub fn take_deleted(&mut self) -> Option<ClusterId> {
        self.deleted.take()
    }

    /// Whether a broker serves, and under this very registration.
    pub fn serves(&self, fence: &Fence) -> bool {
        self.published.read(|state| {
            let cluster = state.cluster_named(&fence.kind, &fence.cluster);
            let node = cluster.and_then(|cluster| {
                state.node(NodeKey {
                    cluster: cluster.id,
                    node: NodeId(fence.node),
                })
            });
            let is_current = |node: &Node| node.epoch == fence.epoch;
            node.is_some_and(|node| is_current(node) && node.liveness == Liveness::Serving)
        })
    }

    /// Tells readers of the committed state.
    pub fn publish(&mut self) {
        if std::mem::take(&mut self.changed) {
            self.published.ring();
        }
    }

    /// Takes up another state in place of this one, and tells readers.
    ///
    /// # Errors
    /// As of [`Store::open`].
    pub fn restore<R: Read>(&mut self, reader: &R) -> Result<()> {
        self.published.replace(load(reader)?);
        self.changed = false;
        Ok(())
    }
}
