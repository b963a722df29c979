//! A state machine wrapper that publishes the applied index.

use bytes::Bytes;
use consensus::{ApplyContext, MachineError, Membership, StateMachine};
use storage::{Applied, ApplyBatch, StateStore};
use tokio::sync::watch;

/// Delegates to `machine`, and publishes each batch's index once readers can see it.
pub(crate) struct Notifying<S> {
    pub(crate) machine: S,
    pub(crate) applied_tx: watch::Sender<u64>,
}

impl<S: StateMachine> StateMachine for Notifying<S> {
    type Reply = S::Reply;

    fn apply(
        &mut self,
        context: ApplyContext,
        command: Bytes,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<S::Reply, MachineError> {
        self.machine.apply(context, command, batch)
    }

    fn data_format(command: &[u8]) -> u8 {
        S::data_format(command)
    }

    fn is_quick(&self, command: &Bytes) -> bool {
        self.machine.is_quick(command)
    }

    fn ends_batch(&self) -> bool {
        self.machine.ends_batch()
    }

    fn membership(
        &mut self,
        context: ApplyContext,
        membership: &Membership,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<(), MachineError> {
        self.machine.membership(context, membership, batch)
    }

    fn committed(&mut self, applied: Applied) {
        self.machine.committed(applied);
        self.applied_tx.send_replace(applied.index);
    }

    fn replacing(&mut self) {
        self.machine.replacing();
    }

    fn restored(&mut self, state: &StateStore) -> Result<(), MachineError> {
        self.machine.restored(state)?;
        self.applied_tx.send_replace(state.applied().index);
        Ok(())
    }

    fn housekeep(&mut self, batch: &mut ApplyBatch<'_>) -> Result<bool, MachineError> {
        self.machine.housekeep(batch)
    }
}
