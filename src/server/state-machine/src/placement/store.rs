//! The only writer of the placement state: applies commands, stores their changes and restores snapshots.

use super::codec::decode_command;
use super::rows::{self, load};
use super::{PlacementReader, PlacementReply};
use consensus::{ApplyContext, MachineError};
use placement_model::Key;
use placement_model::entity::{BrokerEpoch, BrokerKey, ClusterId, Liveness};
use std::sync::Arc;
use storage::{ApplyBatch, Read, Result};

/// The writer of the placement state. The in-memory state reflects the newest batch, so the store must be discarded if
/// that batch is dropped instead of committed.
#[derive(Debug)]
pub struct Store {
    published: Arc<PlacementReader>,
    changed: bool,
    /// Brokers that changed since the last `take_nodes`, with their new status.
    nodes: Vec<(BrokerKey, Option<BrokerStatus>)>,
    /// The cluster that the last command deleted, until it is taken.
    deleted: Option<ClusterId>,
}

/// Whether a broker is serving, and under which epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerStatus {
    /// See [`placement_model::entity::Broker::epoch`].
    pub epoch: BrokerEpoch,
    /// Whether it is serving.
    pub serves: bool,
    /// Whether it is an observer that never serves; see [`placement_model::entity::Run::hidden`].
    pub hidden: bool,
    /// See [`placement_model::entity::Broker::is_ephemeral`].
    pub is_ephemeral: bool,
}

impl Store {
    /// Loads the whole placement state, in time proportional to the number of records.
    ///
    /// # Errors
    /// When the state cannot be read or is corrupt.
    pub fn open<R: Read>(reader: &R) -> Result<Store> {
        Ok(Store {
            published: Arc::new(PlacementReader::new(load(reader)?)),
            changed: false,
            nodes: Vec::new(),
            deleted: None,
        })
    }

    /// Returns the handle for readers.
    pub fn published(&self) -> Arc<PlacementReader> {
        Arc::clone(&self.published)
    }

    /// Applies an encoded command.
    ///
    /// # Errors
    /// When the command cannot be decoded, because a newer version wrote it.
    pub fn apply(
        &mut self,
        context: ApplyContext,
        command: &[u8],
        batch: &mut ApplyBatch<'_>,
    ) -> std::result::Result<PlacementReply, MachineError> {
        let command = decode_command(command)
            .map_err(|error| MachineError::Command(format!("placement: {error}")))?;
        let (outcome, state) = self
            .published
            .apply(context.index, context.time_ms, command);
        for key in &outcome.changes {
            if let Key::Broker(key) = key
                && key.cluster != ClusterId::CONSUMERS
            {
                let status = state.broker(*key).map(|node| BrokerStatus {
                    epoch: node.epoch,
                    serves: node.liveness == Liveness::Serving,
                    hidden: node.run.hidden,
                    is_ephemeral: node.is_ephemeral,
                });
                self.nodes.push((*key, status));
            } else if let Key::Cluster(id) = key
                && state.cluster(*id).is_none()
            {
                self.deleted = Some(*id);
            }
        }
        rows::store(&state, &outcome.changes, batch);
        self.changed |= !outcome.changes.is_empty();
        Ok(PlacementReply {
            reply: outcome.reply,
            revision: state.revision(),
        })
    }

    /// Takes the brokers that changed since the last call, with their new status; `None` if deleted.
    pub fn take_nodes(&mut self) -> Vec<(BrokerKey, Option<BrokerStatus>)> {
        std::mem::take(&mut self.nodes)
    }

    /// The cluster that was deleted since the last call.
    pub fn take_deleted(&mut self) -> Option<ClusterId> {
        self.deleted.take()
    }

    /// Notifies readers after the batch is committed.
    pub fn publish(&mut self) {
        if std::mem::take(&mut self.changed) {
            self.published.notify();
        }
    }

    /// Reloads the state, as after installing a snapshot, and notifies readers.
    ///
    /// # Errors
    /// See [`Store::open`].
    pub fn restore<R: Read>(&mut self, reader: &R) -> Result<()> {
        self.published.replace(load(reader)?);
        self.changed = false;
        Ok(())
    }
}
