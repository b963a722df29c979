//! Who applies an entry: the apply thread, or the driver if that thread is idle and the entry takes less time than
//! waking it would.

use super::{AppliedBatch, Apply, Item, QUEUE_MAX, Work};
use crate::core::CommittedKind;
use crate::error::FatalError;
use crate::idle;
use crate::machine::StateMachine;
use crate::payload::Decoder;
use crossbeam_channel::{Receiver, TryRecvError};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::mpsc;

/// Under load, run one housekeeping step after this many batches so that it does not starve.
const HOUSEKEEP_EVERY_BATCHES: u32 = 32;
/// The most steps between two batches while housekeeping is behind.
const CATCH_UP_STEPS_MAX: usize = 256;
/// The most that the driver applies at once. More commands share the cost of the hand-off, and gain from running beside
/// the driver.
const INLINE_COMMANDS_MAX: usize = 8;
const INLINE_BYTES_MAX: usize = 32 << 10;

/// Emptied by a failure, and poisoned by a panic: the machine may then be ahead of its store, and must not be used.
/// The poisoning is why this mutex alone is not that of `parking_lot`.
type Slot<S> = Mutex<Option<Apply<S>>>;

/// State of the apply thread.
pub(crate) struct ApplyThread<S: StateMachine> {
    slot: Arc<Slot<S>>,
    work_rx: Receiver<Work<S::Reply>>,
    applied_tx: mpsc::Sender<AppliedBatch<S::Reply>>,
}

impl<S: StateMachine> ApplyThread<S> {
    pub(crate) fn new(
        apply: Apply<S>,
        work_rx: Receiver<Work<S::Reply>>,
        applied_tx: mpsc::Sender<AppliedBatch<S::Reply>>,
    ) -> Self {
        ApplyThread {
            slot: Arc::new(Mutex::new(Some(apply))),
            work_rx,
            applied_tx,
        }
    }

    /// The driver's access to the machine, which ends with this thread.
    pub(crate) fn inline(&self) -> Weak<dyn ApplyInline<S::Reply>> {
        Arc::<Slot<S>>::downgrade(&self.slot)
    }

    /// Runs until the driver is gone and the queue is empty.
    pub(crate) fn run(self) -> Result<(), FatalError> {
        // Resume any housekeeping that a shutdown interrupted.
        let mut housekeeping_left = true;
        let mut batches = 0_u32;
        loop {
            let next = if housekeeping_left {
                self.work_rx.try_recv()
            } else {
                idle::next(&self.work_rx).ok_or(TryRecvError::Disconnected)
            };
            // If the driver failed to apply an entry, its own error stops the group.
            let Ok(mut slot) = self.slot.lock() else {
                return Ok(());
            };
            let stepped = match (slot.as_mut(), next) {
                (None, _) | (_, Err(TryRecvError::Disconnected)) => return Ok(()),
                (Some(apply), Err(TryRecvError::Empty)) => apply.housekeep(),
                (Some(apply), Ok(work)) => {
                    batches = batches.wrapping_add(1);
                    // A command may have left something to clean up.
                    self.perform(apply, work, batches).map(|()| true)
                }
            };
            housekeeping_left = stepped.inspect_err(|_| *slot = None)?;
        }
    }

    /// Applies `first` and the entries queued behind it as one batch. A snapshot ends the batch, and is installed.
    fn perform(
        &self,
        apply: &mut Apply<S>,
        first: Work<S::Reply>,
        batches: u32,
    ) -> Result<(), FatalError> {
        let mut install = None;
        let queued = std::iter::once(first).chain(self.work_rx.try_iter().take(QUEUE_MAX));
        let entries = queued.map_while(|work| match work {
            Work::Entry(item) => Some(item),
            Work::Install(next) => {
                install = Some(next);
                None
            }
        });
        if let Some(batch) = apply.apply(entries)?
            && let Err(refused) = self.applied_tx.blocking_send(batch)
        {
            // The driver has stopped. The batch is applied regardless, so reply from here.
            refused.0.answer();
        }
        if let Some(install) = install {
            apply.install(install)?;
        }
        if batches.is_multiple_of(HOUSEKEEP_EVERY_BATCHES) {
            apply.housekeep()?;
        }
        for _ in 0..CATCH_UP_STEPS_MAX {
            if !apply.machine.is_housekeeping_behind() {
                break;
            }
            apply.housekeep()?;
        }
        Ok(())
    }
}

/// Applies entries on the caller's thread.
pub(crate) trait ApplyInline<R>: Send + Sync {
    /// Takes one batch from the front of `items` and applies it, provided that the entries are the next ones, few and
    /// quick, and that nothing has to be waited for.
    fn try_apply(
        &self,
        items: &mut VecDeque<Item<R>>,
    ) -> Result<Option<AppliedBatch<R>>, FatalError>;
}

impl<S: StateMachine> ApplyInline<S::Reply> for Slot<S> {
    fn try_apply(
        &self,
        items: &mut VecDeque<Item<S::Reply>>,
    ) -> Result<Option<AppliedBatch<S::Reply>>, FatalError> {
        let Ok(mut slot) = self.try_lock() else {
            return Ok(None);
        };
        let Some(apply) = slot.as_mut().filter(|apply| is_quick(apply, items)) else {
            return Ok(None);
        };
        let applied = apply.apply(std::iter::from_fn(|| items.pop_front()));
        applied.inspect_err(|_| *slot = None)
    }
}

fn is_quick<S: StateMachine>(apply: &Apply<S>, items: &VecDeque<Item<S::Reply>>) -> bool {
    let (mut commands, mut bytes) = (Vec::new(), 0);
    for (Item { committed, .. }, index) in items.iter().zip(apply.applied.index + 1..) {
        let (CommittedKind::Commands, Ok(decoder)) =
            (&committed.kind, Decoder::new(committed.payload.clone()))
        else {
            return false;
        };
        commands.extend(decoder.take(INLINE_COMMANDS_MAX + 1).flatten());
        bytes += committed.payload.len();
        let is_small = commands.len() <= INLINE_COMMANDS_MAX && bytes <= INLINE_BYTES_MAX;
        if committed.position.index != index || !is_small {
            return false;
        }
    }
    commands.iter().all(|it| apply.machine.is_quick(it)) && !apply.writer.may_stall()
}
