//! Read access to the member records from outside the apply thread.

use super::{MemberRecord, RemovedMember};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;

/// An immutable snapshot of current and removed members.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Members {
    pub(super) present: BTreeMap<u64, MemberRecord>,
    pub(super) removed: BTreeMap<u64, RemovedMember>,
}

/// Whether to accept a peer that claims to be a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Accepted.
    Admitted,
    /// The peer was removed from the cluster.
    Removed,
    /// The id belongs to a former member that was removed by force or had another data directory. The peer may still be
    /// a member of some other cluster.
    FormerId,
    /// The peer's data directory differs from that of the member with this id: its disk was wiped, or two servers share
    /// the id.
    OtherInstance,
    /// The peer's data directory is an older copy of the member's.
    OlderIncarnation,
}

impl Members {
    /// The members, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &MemberRecord> {
        self.present.values()
    }

    /// Looks up a member by id.
    pub fn get(&self, id: u64) -> Option<&MemberRecord> {
        self.present.get(&id)
    }

    /// Looks up a member by name.
    pub fn named(&self, alias: &str) -> Option<&MemberRecord> {
        self.iter()
            .find(|record| !alias.is_empty() && record.alias == alias)
    }

    /// The ids of all current and removed members.
    pub fn ids_used(&self) -> impl Iterator<Item = u64> {
        self.present.keys().chain(self.removed.keys()).copied()
    }

    /// Whether the id belonged to a member that was removed.
    pub fn was_removed(&self, id: u64) -> bool {
        self.removed.contains_key(&id)
    }

    /// Whether the member's data directory is recorded. Until it is, a wiped disk, and so a forgotten vote, cannot be
    /// detected.
    pub fn knows_directory_of(&self, id: u64) -> bool {
        self.get(id)
            .is_some_and(|record| !record.instance.is_empty())
    }

    /// Checks a peer that claims to be member `id`, in start number `incarnation` on data directory `instance`, with
    /// boot id `boot`. An id without a record is admitted: Raft membership decides about it, and an initial member has
    /// no record before its first announcement.
    pub fn admit(&self, id: u64, instance: &[u8], incarnation: u64, boot: u64) -> Admission {
        if let Some(removed) = self.removed.get(&id) {
            // A member that never announced itself has no recorded directory.
            let is_the_member = removed.instance.is_empty() || removed.instance == instance;
            return if is_the_member && !removed.forced {
                Admission::Removed
            } else {
                Admission::FormerId
            };
        }
        let Some(record) = self.get(id).filter(|record| !record.instance.is_empty()) else {
            return Admission::Admitted;
        };
        if record.instance != instance {
            return Admission::OtherInstance;
        }
        let is_another_run = incarnation == record.incarnation && boot != record.boot;
        if incarnation < record.incarnation || is_another_run {
            return Admission::OlderIncarnation;
        }
        Admission::Admitted
    }
}

impl Members {
    /// Members with these records.
    pub fn of<const N: usize>(records: [MemberRecord; N]) -> Members {
        Members {
            present: records.map(|record| (record.id, record)).into(),
            removed: BTreeMap::new(),
        }
    }
}

/// The latest committed members. Cheap to read, and supports subscriptions.
#[derive(Debug)]
pub struct MembersReader {
    newest: watch::Sender<Arc<Members>>,
}

impl MembersReader {
    pub(super) fn new(members: Members) -> MembersReader {
        MembersReader {
            newest: watch::Sender::new(Arc::new(members)),
        }
    }

    pub(super) fn publish(&self, members: &Members) {
        self.newest.send_if_modified(|newest| {
            let is_new = **newest != *members;
            if is_new {
                *newest = Arc::new(members.clone());
            }
            is_new
        });
    }

    /// The members as of the newest committed entry.
    pub fn members(&self) -> Arc<Members> {
        Arc::clone(&self.newest.borrow())
    }

    /// Subscribes to changes.
    pub fn subscribe(&self) -> watch::Receiver<Arc<Members>> {
        self.newest.subscribe()
    }
}
