//! The committed offsets and the members of the groups, as a state machine of the library.

use std::collections::BTreeMap;
use std::sync::Arc;

use placement_broker::{Bytes, Record, Snapshot, StateMachine};
use prost::Message;

use super::group::StoredGroup;

/// The `group` of a change of members. Version 0.6.0 takes that change for the deletion of this unused name.
const NO_GROUP: &str = "\0members";
/// Kafka's offset of a partition without a commit.
const NO_OFFSET: i64 = -1;

/// Both by the group's name. A snapshot shares each group's part until that changes.
#[derive(Default)]
pub(super) struct Offsets {
    pub commits: BTreeMap<String, Arc<GroupOffsets>>,
    pub members: BTreeMap<String, Arc<StoredGroup>>,
}

/// By topic and partition.
pub(super) type GroupOffsets = BTreeMap<(u32, u32), Committed>;

#[derive(Clone, prost::Message)]
pub(super) struct Committed {
    /// The id of the center's group, so that a new topic of the same name begins without offsets.
    #[prost(uint32, tag = "1")]
    pub topic: u32,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    #[prost(int64, tag = "3")]
    pub offset: i64,
    #[prost(string, tag = "4")]
    pub metadata: String,
}

/// A command, and also a piece of a snapshot.
#[derive(prost::Message)]
pub(super) struct Change {
    #[prost(string, tag = "1")]
    pub group: String,
    /// Without any, the group is deleted.
    #[prost(message, repeated, tag = "2")]
    pub offsets: Vec<Committed>,
    /// If set, the other fields have no effect.
    #[prost(message, optional, tag = "3")]
    pub members: Option<StoredGroup>,
}

impl Committed {
    /// The commit that deletes this one. It needs no command of its own, which older replicas would misread.
    pub fn deletion(&self) -> Committed {
        Committed {
            offset: NO_OFFSET,
            metadata: String::new(),
            ..*self
        }
    }

    pub fn is_deletion(&self) -> bool {
        self.offset == NO_OFFSET && self.metadata.is_empty()
    }
}

/// The commits that are not deletions.
pub(super) fn kept(offsets: &GroupOffsets) -> impl Iterator<Item = &Committed> {
    offsets
        .values()
        .filter(|committed| !committed.is_deletion())
}

impl Change {
    pub fn of_offsets(group: String, offsets: Vec<Committed>) -> Change {
        Change {
            group,
            offsets,
            members: None,
        }
    }

    pub fn of_members(members: StoredGroup) -> Change {
        Change {
            members: Some(members),
            ..Change::of_offsets(NO_GROUP.to_owned(), Vec::new())
        }
    }
}

impl Offsets {
    fn change(
        &mut self,
        Change {
            group,
            offsets,
            members,
        }: Change,
    ) {
        if let Some(stored) = members {
            match stored.generation {
                0 => self.members.remove(&stored.name),
                _ => self.members.insert(stored.name.clone(), stored.into()),
            };
            return;
        }
        if offsets.is_empty() {
            self.commits.remove(&group);
            self.members.remove(&group);
            return;
        }
        let known = Arc::make_mut(self.commits.entry(group).or_default());
        known.extend(
            offsets
                .into_iter()
                .map(|committed| ((committed.topic, committed.partition), committed)),
        );
    }
}

impl StateMachine for Offsets {
    fn apply(&mut self, _offset: u64, record: Record) -> Bytes {
        if let Ok(change) = Change::decode(record.value) {
            self.change(change);
        }
        Bytes::new()
    }

    fn snapshot(&self) -> Snapshot {
        let commits = self.commits.clone().into_iter();
        let commits = commits
            .map(|(group, offsets)| Change::of_offsets(group, offsets.values().cloned().collect()));
        let members = self.members.clone().into_values();
        let members = members.map(|stored| Change::of_members(Arc::unwrap_or_clone(stored)));
        Box::new(
            commits
                .chain(members)
                .map(|change| change.encode_to_vec().into()),
        )
    }

    fn restore(&mut self, piece: Bytes) -> std::io::Result<()> {
        self.change(Change::decode(piece)?);
        Ok(())
    }
}
