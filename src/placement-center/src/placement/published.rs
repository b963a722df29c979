//! The model as everybody but the apply thread sees it: the very one that commands change, behind a lock. With a
//! million shards there is no copying it for each reader, so readers look briefly and take little at a time.

use super::journal::{Draft, Journal, Page};
use super::recent::{Changed, Delta, Interest, Recent};
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use scheduler::entity::NodeKey;
use scheduler::{Command, Outcome, Refusal, Reply, State};
use std::collections::BTreeSet;
use tokio::sync::watch;

/// The model as of the newest applied command.
#[derive(Debug)]
pub struct Published {
    model: RwLock<Model>,
    /// Revision of the newest change that is committed to the state store.
    revision: watch::Sender<u64>,
    /// See [`Published::take_restarted`].
    restarted: Mutex<BTreeSet<NodeKey>>,
}

#[derive(Debug)]
struct Model {
    state: State,
    recent: Recent,
    journal: Journal,
}

impl Model {
    fn new(state: State) -> Model {
        Model {
            recent: Recent::new(state.revision()),
            journal: Journal::new(state.revision()),
            state,
        }
    }
}

impl Published {
    pub(super) fn new(state: State) -> Published {
        Published {
            revision: watch::Sender::new(state.revision()),
            model: RwLock::new(Model::new(state)),
            restarted: Mutex::default(),
        }
    }

    /// Looks at the model. Whoever applies commands waits meanwhile: take what a page holds and leave, encode and
    /// send afterwards. Must not be called from within `look`.
    pub fn read<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.model.read().state)
    }

    /// What changed behind revision `after` and is of interest: whole revisions, at least `wanted` things if there are
    /// as many. `None`: the changes since are not all known any more.
    pub fn since(&self, after: u64, interest: Interest, wanted: usize) -> Option<Delta> {
        let model = self.model.read();
        let newest = model.state.revision();
        model.recent.since(after, newest, interest, wanted)
    }

    /// What happened behind a revision, in words. 0 stands for the oldest that is known.
    pub fn journal(&self, after: u64, wanted: usize) -> Page {
        let model = self.model.read();
        let newest = model.state.revision();
        model.journal.after(after, newest, wanted)
    }

    /// The brokers of which a new process was refused since the last call, because the previous one is not fenced.
    pub fn take_restarted(&self) -> BTreeSet<NodeKey> {
        std::mem::take(&mut self.restarted.lock())
    }

    /// Revision of the newest committed change.
    pub fn revision(&self) -> u64 {
        *self.revision.borrow()
    }

    /// Tells of every committed change from now on, by its revision.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.revision.subscribe()
    }

    /// Returns once this member has a revision. Never, if there will be none: bound the wait. Cancel-safe.
    pub async fn reached(&self, revision: u64) {
        let mut newest = self.subscribe();
        if newest.wait_for(|newest| *newest >= revision).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Applies a command, and leaves the model to look at what came of it.
    pub(super) fn apply(
        &self,
        index: u64,
        time: u64,
        command: Command,
    ) -> (Outcome, impl std::ops::Deref<Target = State>) {
        let mut model = self.model.write();
        let gone = match &command {
            Command::DeleteGroup { group } => model.state.group(*group).map(|group| group.cluster),
            Command::DeleteCluster { cluster, .. } => Some(*cluster),
            _ => None,
        };
        let registers = match &command {
            Command::RegisterNode(it) | Command::RegisterIdentified(_, it) => Some(it.node),
            _ => None,
        };
        let draft = Draft::of(&model.state, &command);
        let outcome = model.state.apply(index, time, command);
        if matches!(outcome.reply, Reply::Refused(Refusal::AlreadyAlive(_))) {
            self.restarted.lock().extend(registers);
        }
        let Model {
            state,
            recent,
            journal,
        } = &mut *model;
        let changed = Changed {
            keys: &outcome.changes,
            parted: &outcome.parted,
            gone,
        };
        recent.add(state, &changed);
        let entry = draft.and_then(|draft| draft.finish(state, time, &outcome));
        if let Some(entry) = entry {
            journal.add(entry);
        }
        // Encoding what changed takes longer than changing it, and needs to keep nobody from reading.
        let model = RwLockWriteGuard::downgrade(model);
        (outcome, RwLockReadGuard::map(model, |model| &model.state))
    }

    /// Takes up another state in place of this one.
    pub(super) fn replace(&self, state: State) {
        let old = std::mem::replace(&mut *self.model.write(), Model::new(state));
        // It may be large: it goes after readers may look again.
        drop(old);
        self.ring();
    }

    /// Tells of what was committed.
    pub(super) fn ring(&self) {
        let newest = self.model.read().state.revision();
        self.revision.send_if_modified(|revision| {
            let is_new = *revision != newest;
            *revision = newest;
            is_new
        });
    }
}
