//! The single writer of the registry state: applies commands, persists their changes, and reloads after a snapshot.

use super::owners::{INSTANCES, Issuer, OWNERS, Owners};
use super::{REGISTRY, RegistryReader, RegistryReply};
use crate::versioned::{DecodeError, decode, encode};
use consensus::{ApplyContext, MachineError};
use placement_model::entity::BrokerKey;
use registry::entity::{ClusterId, EntryKey, Millis, Owner, Presence};
use registry::{Command, CommandContext, Counters, Event, Rejection, Reply, State};
use std::sync::Arc;
use storage::{ApplyBatch, Error, Order, Read, Result};

/// Key of the counters. Entry keys are longer.
const COUNTERS: &[u8] = &[0];

/// The apply thread's side. Its in-memory state includes the current batch, so it must be discarded if that batch is
/// dropped instead of committed.
#[derive(Debug)]
pub struct Store {
    published: Arc<RegistryReader>,
    owners: Owners,
    changed: bool,
}

impl Store {
    /// Loads the whole state; the cost grows with the number of entries.
    ///
    /// # Errors
    /// If the state is unreadable or corrupt.
    pub fn open<R: Read>(reader: &R) -> Result<Store> {
        let (state, owners) = load(reader)?;
        Ok(Store {
            published: Arc::new(RegistryReader::new(state)),
            owners,
            changed: false,
        })
    }

    /// The reader of this store's published state.
    pub fn published(&self) -> Arc<RegistryReader> {
        Arc::clone(&self.published)
    }

    /// Applies an encoded command on behalf of `issuer`.
    ///
    /// # Errors
    /// If the command cannot be decoded because a newer version wrote it.
    pub fn apply(
        &mut self,
        turn: &CommandContext<'_>,
        command: &[u8],
        issuer: &Issuer<'_>,
        batch: &mut ApplyBatch<'_>,
    ) -> std::result::Result<RegistryReply, MachineError> {
        let command: Command = decode(command)
            .map_err(|error| MachineError::Command(format!("of coordination: {error}")))?;
        if !self.admits(issuer, &command) {
            let revision = self.published.read(State::revision);
            let reply = Reply::Refused(Rejection::NotYours);
            return Ok(RegistryReply { reply, revision });
        }
        let is_new =
            |instance: &EntryKey| self.published.read(|state| state.get(instance).is_none());
        let ownerless = command
            .instance()
            .filter(|instance| command.owner().is_none() && is_new(instance));
        let (reply, revision) = self.change(turn.time, batch, |state| {
            let outcome = state.apply(turn, command);
            ((outcome.reply, state.revision()), outcome.events)
        });
        if let (Reply::Registered(_), Some(instance), Some(user)) =
            (&reply, ownerless, issuer.recorded)
            && !user.is_empty()
        {
            self.owners.add_instance(instance, user, batch);
        }
        Ok(RegistryReply { reply, revision })
    }

    fn admits(&self, issuer: &Issuer<'_>, command: &Command) -> bool {
        let user = issuer.restricted;
        let acts_for = self.published.read(|state| command.acts_for(state));
        let is_own = acts_for
            .is_none_or(|(cluster, owner)| self.owners.admits(user, cluster, owner))
            && command
                .instance()
                .is_none_or(|instance| self.owners.admits_to_instance(user, &instance));
        // A lease belongs to no cluster, so a cluster's administrator can remove its entries but cannot add any.
        is_own
            || !matches!(command.owner(), Some(Owner::Lease(_)))
                && (issuer.administers)(command.cluster())
    }

    /// Records that `user` was granted a lease.
    pub fn see_lease(&mut self, lease: i64, user: Option<&str>, batch: &mut ApplyBatch<'_>) {
        let owner = Owner::Lease(lease);
        self.owners.add(ClusterId(0), owner, user, batch);
    }

    /// Records a change of a broker's presence. If it is a new registration, `user` made it.
    pub fn update_presence(
        &mut self,
        turn: &CommandContext<'_>,
        key: BrokerKey,
        presence: Option<Presence>,
        user: Option<&str>,
        batch: &mut ApplyBatch<'_>,
    ) {
        let (cluster, node) = (key.cluster, key.node);
        let known = self.published.read(|state| state.presence(cluster, node));
        let (old, new) = (known.map(|old| old.epoch), presence.map(|new| new.epoch));
        if old != new {
            if let Some(epoch) = old {
                let owner = Owner::Node(node, epoch);
                self.owners.remove(cluster, owner, batch);
            }
            if let Some(epoch) = new {
                let owner = Owner::Node(node, epoch);
                self.owners.add(cluster, owner, user, batch);
            }
        }
        self.change(turn.time, batch, |state| {
            (
                (),
                state.update_presence(turn, key.cluster, key.node, presence),
            )
        });
    }

    /// See [`State::retire_worker`].
    pub fn retire_worker(
        &mut self,
        turn: &CommandContext<'_>,
        key: BrokerKey,
        batch: &mut ApplyBatch<'_>,
    ) {
        self.change(turn.time, batch, |state| {
            ((), state.retire_worker(turn, key.cluster, key.node))
        });
    }

    /// Removes the entries of a deleted cluster.
    pub fn remove_cluster(
        &mut self,
        turn: &CommandContext<'_>,
        id: ClusterId,
        batch: &mut ApplyBatch<'_>,
    ) {
        self.change(turn.time, batch, |state| {
            ((), state.remove_cluster(turn, id))
        });
    }

    /// Whether the registry allows `user` to end a lease. `None` may end any.
    pub fn may_end(&self, lease: i64, user: Option<&str>) -> bool {
        let owner = Owner::Lease(lease);
        self.owners.admits(user, ClusterId(0), owner)
            || !self.published.read(|state| state.owns(owner))
    }

    /// Removes the entries of ended leases, in order.
    pub fn end_leases(
        &mut self,
        context: ApplyContext,
        leases: &[i64],
        batch: &mut ApplyBatch<'_>,
    ) {
        let turn = CommandContext {
            index: context.index,
            time: context.time_ms,
            lease_lives: &|_| false,
        };
        self.change(turn.time, batch, |state| {
            ((), state.end_leases(&turn, leases))
        });
        for lease in leases {
            let owner = Owner::Lease(*lease);
            self.owners.remove(ClusterId(0), owner, batch);
        }
    }

    fn change<T>(
        &mut self,
        time: Millis,
        batch: &mut ApplyBatch<'_>,
        work: impl FnOnce(&mut State) -> (T, Vec<Event>),
    ) -> T {
        let (done, counters, events) = self.published.change(work);
        self.published.restarts.record(time, &events);
        for event in &events {
            let key = encode(&event.entry_key);
            match &event.after {
                Some(entry) => batch.put(REGISTRY, &key, &encode(&**entry)),
                None => {
                    batch.delete(REGISTRY, &key);
                    self.owners.remove_instance(&event.entry_key, batch);
                }
            }
        }
        if !events.is_empty() {
            batch.put(REGISTRY, COUNTERS, &encode(&counters));
            self.changed = true;
        }
        done
    }

    /// Notifies readers of the committed state.
    pub fn publish(&mut self) {
        if std::mem::take(&mut self.changed) {
            self.published.notify();
        }
    }

    /// Reloads the state and notifies readers.
    ///
    /// # Errors
    /// As for [`Store::open`].
    pub fn restore<R: Read>(&mut self, reader: &R) -> Result<()> {
        let (state, owners) = load(reader)?;
        self.published.replace(state);
        self.owners = owners;
        self.changed = false;
        Ok(())
    }
}

/// Raises the stored revision with `raised`, for a state that continues in a new cluster, so that new tokens and epochs
/// exceed all earlier ones.
///
/// # Errors
/// When the state cannot be read.
pub fn raise_revision(batch: &mut ApplyBatch<'_>, raised: impl FnOnce(u64) -> u64) -> Result<()> {
    let stored = batch.get(REGISTRY, COUNTERS)?;
    let counters = stored.map(|stored| decode::<Counters>(&stored)).transpose();
    let mut counters = counters.map_err(corrupt)?.unwrap_or_default();
    counters.revision = raised(counters.revision);
    batch.put(REGISTRY, COUNTERS, &encode(&counters));
    Ok(())
}

fn corrupt(error: DecodeError) -> Error {
    Error::Corrupt(format!("{error}, in {}", REGISTRY.0))
}

fn load<R: Read>(reader: &R) -> Result<(State, Owners)> {
    let mut counters = Counters::default();
    let (mut entries, mut owners) = (Vec::new(), Owners::default());
    let mut cursor = reader.scan(REGISTRY, &[], None, Order::Forward)?;
    while let Some((key, value)) = cursor.entry() {
        if key == COUNTERS {
            counters = decode(value).map_err(corrupt)?;
        } else if matches!(key.first(), Some(&(OWNERS | INSTANCES))) {
            owners.load(key, value).map_err(corrupt)?;
        } else {
            let place: EntryKey = decode(key).map_err(corrupt)?;
            entries.push((place, decode(value).map_err(corrupt)?));
        }
        cursor.advance()?;
    }
    let state = State::restore(counters, entries);
    let state = state.map_err(|error| Error::Corrupt(format!("{error}, in {}", REGISTRY.0)))?;
    Ok((state, owners))
}
