//! Read access to the placement state. Readers share the apply thread's instance behind a lock: a million shards are
//! too many to copy, so readers hold the lock briefly and read in small pages.

use super::deletions::Deletions;
use super::journal::{Draft, Journal, Page};
use super::recent::{ChangeHistory, Changed, Delta, Interest, Subject};
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use placement_model::entity::{BrokerKey, ClusterId};
use placement_model::{Command, Outcome, Rejection, Reply, State};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::sync::watch;

/// Shared handle to the placement state as of the last applied command.
#[derive(Debug)]
pub struct PlacementReader {
    inner: RwLock<Inner>,
    /// Revision of the newest change that is committed to the state store.
    revision: watch::Sender<u64>,
    /// See [`PlacementReader::take_restarted`].
    restarted: Mutex<BTreeSet<BrokerKey>>,
    uncordoned: Mutex<BTreeSet<BrokerKey>>,
    /// See [`PlacementReader::note_unknown_broker`].
    has_met_unknown_broker: AtomicBool,
}

#[derive(Debug)]
struct Inner {
    state: State,
    recent: ChangeHistory,
    journal: Journal,
    deletions: Deletions,
}

impl Inner {
    fn new(state: State) -> Inner {
        Inner {
            recent: ChangeHistory::new(state.revision()),
            journal: Journal::new(state.revision()),
            deletions: Deletions::new(state.revision()),
            state,
        }
    }
}

impl PlacementReader {
    pub(super) fn new(state: State) -> PlacementReader {
        PlacementReader {
            revision: watch::Sender::new(state.revision()),
            inner: RwLock::new(Inner::new(state)),
            restarted: Mutex::default(),
            uncordoned: Mutex::default(),
            has_met_unknown_broker: AtomicBool::new(false),
        }
    }

    /// Notes that a broker has presented a registration or data that the state does not know. Not replicated.
    pub fn note_unknown_broker(&self) {
        self.has_met_unknown_broker.store(true, Relaxed);
    }

    /// Whether such a broker has called although there never was a cluster, as after a loss of all data.
    pub fn has_orphaned_brokers(&self) -> bool {
        self.has_met_unknown_broker.load(Relaxed) && !self.read(State::has_had_clusters)
    }

    /// Runs `read` under the read lock, which blocks the apply thread: copy out one page, then encode and send it after
    /// returning. Not reentrant.
    pub fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.inner.read().state)
    }

    /// Returns the changes after revision `after` that match `interest`: whole revisions, with at least `wanted`
    /// subjects if there are that many. `None` if the history no longer reaches back to `after`.
    pub fn since(&self, after: u64, interest: Interest, wanted: usize) -> Option<Delta> {
        let inner = self.inner.read();
        let newest = inner.state.revision();
        inner.recent.since(after, newest, interest, wanted)
    }

    /// Like [`PlacementReader::read`], with the changes of a cluster that lead from revision `after` to that state.
    /// They are `None` if the history does not reach back to `after`.
    pub fn read_with_changes<T>(
        &self,
        cluster: ClusterId,
        after: u64,
        read: impl FnOnce(&State, Option<&mut dyn Iterator<Item = Subject>>) -> T,
    ) -> T {
        let Inner { state, recent, .. } = &*self.inner.read();
        let mut changes = recent.all_since(after, state.revision(), cluster);
        read(state, changes.as_mut().map(|it| it as _))
    }

    /// Returns the journal entries after a revision. 0 starts at the oldest retained entry.
    pub fn journal(&self, after: u64, wanted: usize) -> Page {
        let inner = self.inner.read();
        let newest = inner.state.revision();
        inner.journal.after(after, newest, wanted)
    }

    /// The last revision at which an assignment group of this name may have been deleted; `None` if none ever was.
    pub fn latest_deletion(&self, cluster: ClusterId, name: &str) -> Option<u64> {
        let inner = self.inner.read();
        let revision = inner.deletions.latest(cluster, name);
        (revision > 0 && inner.state.may_have_deleted_groups(cluster)).then_some(revision)
    }

    /// The brokers of which a new process was refused since the last call, because the previous one is not fenced.
    pub fn take_restarted(&self) -> BTreeSet<BrokerKey> {
        std::mem::take(&mut self.restarted.lock())
    }

    /// The brokers that were uncordoned since the last call.
    pub fn take_uncordoned(&self) -> BTreeSet<BrokerKey> {
        std::mem::take(&mut self.uncordoned.lock())
    }

    /// Revision of the newest committed change.
    pub fn revision(&self) -> u64 {
        *self.revision.borrow()
    }

    /// Subscribes to the revision of committed changes.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.revision.subscribe()
    }

    /// Waits until this member has reached `revision`, which may never happen: use a timeout. Cancel-safe.
    pub async fn reached(&self, revision: u64) {
        let mut newest = self.subscribe();
        if newest.wait_for(|newest| *newest >= revision).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Applies a command. Returns the outcome and a read guard on the resulting state.
    pub(super) fn apply(
        &self,
        index: u64,
        time: u64,
        command: Command,
    ) -> (Outcome, impl std::ops::Deref<Target = State>) {
        let mut inner = self.inner.write();
        let gone = match &command {
            Command::DeleteGroup { group } | Command::DeleteStored(group, _) => {
                inner.state.group(*group).map(|group| group.cluster)
            }
            Command::DeleteCluster { cluster, .. } => Some(*cluster),
            _ => None,
        };
        let deleted_jobs = match &command {
            Command::DeleteGroup { group } => inner.state.group(*group),
            _ => None,
        };
        let deleted_jobs = deleted_jobs
            .filter(|group| group.options.is_assignment())
            .map(|group| (group.cluster, group.name.clone()));
        let registers = match &command {
            Command::RegisterBroker(registration) => inner.state.key_for(registration).ok(),
            _ => None,
        };
        if let Command::Cordon { node, on: false } = command
            && inner.state.broker(node).is_some()
        {
            self.uncordoned.lock().insert(node);
        }
        let draft = Draft::of(&inner.state, &command);
        let outcome = inner.state.apply(index, time, command);
        if matches!(outcome.reply, Reply::Refused(Rejection::AlreadyAlive(_))) {
            self.restarted.lock().extend(registers);
        }
        let Inner {
            state,
            recent,
            journal,
            deletions,
        } = &mut *inner;
        if let Some(group) = deleted_jobs {
            deletions.add(group, state.revision());
        }
        let changed = Changed {
            keys: &outcome.changes,
            removed_replicas: &outcome.removed_replicas,
            gone,
        };
        recent.add(state, &changed);
        let entry = draft.and_then(|draft| draft.finish(state, time, &outcome));
        if let Some(entry) = entry {
            journal.add(entry);
        }
        // Encoding the changes takes longer than applying them, and need not block readers.
        let inner = RwLockWriteGuard::downgrade(inner);
        (outcome, RwLockReadGuard::map(inner, |inner| &inner.state))
    }

    /// Replaces the state, as after installing a snapshot.
    pub(super) fn replace(&self, state: State) {
        let old = std::mem::replace(&mut *self.inner.write(), Inner::new(state));
        // Freeing a large state is slow, so do it after the lock is released.
        drop(old);
        self.notify();
    }

    /// Notifies subscribers of the committed revision.
    pub(super) fn notify(&self) {
        let newest = self.inner.read().state.revision();
        self.revision.send_if_modified(|revision| {
            let is_new = *revision != newest;
            *revision = newest;
            is_new
        });
    }
}
