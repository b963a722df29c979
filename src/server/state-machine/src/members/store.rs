//! The members state machine. Deterministic: the effect of a command depends only on the log.

use super::{
    Admission, Announced, MEMBERS, MemberRecord, Members, MembersReader, RemovedMember, Updated,
};
use super::{INSTANCE_BYTES, is_well_formed};
use prost::Message;
use protocol::placement::internal::v1::MembershipContext;
use std::collections::BTreeSet;
use storage::{ApplyBatch, Error, Order, Read, Result};

/// Key prefixes of current and removed members. The big-endian id follows.
const PRESENT: u8 = b'm';
const REMOVED: u8 = b'r';

/// Raft's membership after a change.
#[derive(Clone, Copy, Debug)]
pub struct Configuration<'a> {
    pub voters: &'a [u64],
    /// Voters that leave once the joint change completes.
    pub outgoing: &'a [u64],
    pub learners: &'a [u64],
}

impl Configuration<'_> {
    fn holds(&self, id: u64) -> bool {
        [self.voters, self.outgoing, self.learners]
            .iter()
            .any(|ids| ids.contains(&id))
    }
}

/// The apply thread's side. Its in-memory state includes the current batch, so it must be discarded if that batch is
/// dropped instead of committed.
#[derive(Debug)]
pub struct Store {
    members: Members,
    changed: bool,
}

impl Store {
    /// Reads all members.
    ///
    /// # Errors
    /// If the state is unreadable or corrupt.
    pub fn open<R: Read>(reader: &R) -> Result<Store> {
        let mut members = Members::default();
        let mut cursor = reader.scan(MEMBERS, &[], None, Order::Forward)?;
        while let Some((key, value)) = cursor.entry() {
            let corrupt = || Error::Corrupt("a row of the column family members".to_owned());
            match key.first() {
                Some(&PRESENT) => {
                    let record = MemberRecord::decode(value).map_err(|_| corrupt())?;
                    members.present.insert(record.id, record);
                }
                Some(&REMOVED) => {
                    let removed = RemovedMember::decode(value).map_err(|_| corrupt())?;
                    members.removed.insert(removed.id, removed);
                }
                _ => return Err(corrupt()),
            }
            cursor.advance()?;
        }
        drop(cursor);
        Ok(Store {
            members,
            changed: false,
        })
    }

    /// A read handle, kept current by [`Store::publish`].
    pub fn published(&self) -> MembersReader {
        MembersReader::new(self.members.clone())
    }

    /// Whether the id belonged to a member that was removed.
    pub fn was_removed(&self, id: u64) -> bool {
        self.members.was_removed(id)
    }

    /// Publishes the committed state to readers.
    pub fn publish(&mut self, published: &MembersReader) {
        if std::mem::take(&mut self.changed) {
            published.publish(&self.members);
        }
    }

    /// Publishes unconditionally, after the state was replaced.
    pub fn publish_all(&mut self, published: &MembersReader) {
        self.changed = false;
        published.publish(&self.members);
    }

    /// Stores the record that a member announces at startup, unless the id belongs to another server. An alias that
    /// another member has is dropped; the rest is still stored.
    pub fn announce(&mut self, record: &MemberRecord, batch: &mut ApplyBatch<'_>) -> Announced {
        if !is_well_formed(record) || record.instance.len() != INSTANCE_BYTES {
            return Announced::Malformed;
        }
        match self
            .members
            .admit(record.id, &record.instance, record.incarnation, record.boot)
        {
            Admission::Admitted => {}
            Admission::Removed | Admission::FormerId => return Announced::Removed,
            Admission::OtherInstance => return Announced::OtherInstance,
            Admission::OlderIncarnation => return Announced::OlderIncarnation,
        }
        let mut record = record.clone();
        let known = self.members.get(record.id);
        // A member cannot set this itself.
        record.stays_learner = known.is_some_and(|known| known.stays_learner);
        let alias_owner = self.members.named(&record.alias);
        let is_taken = alias_owner.is_some_and(|alias_owner| alias_owner.id != record.id);
        if is_taken {
            record.alias.clear();
        }
        self.put(record, batch);
        if is_taken {
            Announced::AliasTaken
        } else {
            Announced::Accepted
        }
    }

    /// Sets a member's peer address for an administrator. The member's next announcement may override it.
    pub fn update(&mut self, id: u64, peer_address: &str, batch: &mut ApplyBatch<'_>) -> Updated {
        let Some(known) = self.members.get(id) else {
            return Updated::NoSuchMember;
        };
        let is_taken = |other: &MemberRecord| other.id != id && other.peer_address == peer_address;
        if self.members.iter().any(is_taken) {
            return Updated::AddressTaken;
        }
        let record = MemberRecord {
            peer_address: peer_address.to_owned(),
            ..known.clone()
        };
        if !is_well_formed(&record) || peer_address.is_empty() {
            return Updated::BadAddress;
        }
        self.put(record, batch);
        Updated::Done
    }

    /// Applies the membership change at `index`. `context` comes from its proposer; the second half of a joint change
    /// has none.
    pub fn reconfigured(
        &mut self,
        index: u64,
        configuration: Configuration<'_>,
        context: &MembershipContext,
        batch: &mut ApplyBatch<'_>,
    ) {
        if let Some(added) = context.added.as_ref()
            && is_well_formed(added)
            && configuration.holds(added.id)
            && self.members.get(added.id).is_none()
        {
            self.put(added.clone(), batch);
        }
        for (id, stays_learner) in [(context.demoted, true), (context.promoted, false)] {
            if let Some(record) = self.members.get(id) {
                let record = MemberRecord {
                    stays_learner,
                    ..record.clone()
                };
                self.put(record, batch);
            }
        }
        let present = self.members.present.keys().copied();
        // An initial member that never announced itself has no record, so the change names it too. Deduplicated,
        // because a second removal would lose the instance id taken from the record.
        let gone: BTreeSet<u64> = present
            .chain((context.removed != 0).then_some(context.removed))
            .filter(|id| !configuration.holds(*id) && !self.members.was_removed(*id))
            .collect();
        for id in gone {
            self.remove(id, index, context.forced, batch);
        }
    }

    fn put(&mut self, record: MemberRecord, batch: &mut ApplyBatch<'_>) {
        if self.members.get(record.id) == Some(&record) {
            return;
        }
        batch.put(MEMBERS, &key(PRESENT, record.id), &record.encode_to_vec());
        self.members.present.insert(record.id, record);
        self.changed = true;
    }

    fn remove(&mut self, id: u64, index: u64, forced: bool, batch: &mut ApplyBatch<'_>) {
        let record = self.members.present.remove(&id);
        let removed = RemovedMember {
            id,
            index,
            instance: record.map(|record| record.instance).unwrap_or_default(),
            forced,
        };
        batch.delete(MEMBERS, &key(PRESENT, id));
        batch.put(MEMBERS, &key(REMOVED, id), &removed.encode_to_vec());
        self.members.removed.insert(id, removed);
        self.changed = true;
    }
}

fn key(kind: u8, id: u64) -> [u8; 9] {
    let mut key = [kind; 9];
    key[1..].copy_from_slice(&id.to_be_bytes());
    key
}
