//! The client's copy of a cluster's state, and key-to-shard mapping. Pure.

use super::GroupSettings;
use super::elastic::{KeyRanges, Lineage, key_hash, lineage_of};
use super::excerpt::{ChangeLog, Subject};
use conventions::crash::{CrashEvidence, LAST_CRASH};
use protocol::placement::v1::{
    Config, Group, Node, Shard, ShardId, WatchClusterResponse, change::Change,
};
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use xxhash_rust::xxh3::xxh3_64;

/// The broker setting behind [`Layout::copy_rate`].
pub const COPY_RATE: &str = "placement.copy_rate";
/// The setting with the milliseconds for which a rolling restart watches each broker. Brokers can ignore it.
pub const RESTART_SOAK: &str = "placement.restart_soak_ms";
/// The broker setting behind [`Layout::are_moves_paused`].
pub const MOVES_PAUSED: &str = "placement.moves_paused";

/// A cluster's brokers, groups and shards.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Layout {
    /// Includes all changes up to this revision. 0 until the first state arrives.
    pub revision: u64,
    /// Brokers by id. The `peer_key` of one that does not serve, and whose user has lost its access, is `revoked`.
    pub nodes: HashMap<u32, Node>,
    /// Groups by id.
    pub groups: HashMap<u32, Group>,
    /// Shards by id.
    pub shards: HashMap<ShardId, Shard>,
    /// Configuration by broker id; 0 applies to all brokers.
    pub configs: HashMap<u32, Config>,
    /// The settings of the groups that ever had any, by group id.
    pub settings: HashMap<u32, GroupSettings>,
    /// The key ranges of the elastic groups, by group id. The shard count of such a group is 0.
    pub ranges: HashMap<u32, KeyRanges>,
    /// The lineages of the `shards` that are in elastic groups.
    pub lineages: HashMap<ShardId, Lineage>,
    ids_by_name: HashMap<String, u32>,
}

impl Layout {
    /// Finds a group by name.
    pub fn group(&self, name: &str) -> Option<&Group> {
        let indexed = self
            .ids_by_name
            .get(name)
            .and_then(|id| self.groups.get(id));
        // The caller may have changed `groups`.
        let unindexed = (self.groups.len() != self.ids_by_name.len()).then(|| self.groups.values());
        indexed
            .into_iter()
            .chain(unindexed.into_iter().flatten())
            .find(|group| group.name == name)
    }

    /// The shard of `group` that owns `key`. Its leader is 0 if it has none.
    pub fn locate(&self, group: &str, key: &[u8]) -> Option<&Shard> {
        self.shards.get(&self.shard_id(group, key)?)
    }

    /// The id of that shard, even if this view omits the shard.
    pub fn shard_id(&self, group: &str, key: &[u8]) -> Option<ShardId> {
        let group = self.group(group)?;
        let number = shard_of(key, group.shards)
            .or_else(|| Some(self.ranges.get(&group.id)?.find(key_hash(key))?.number))?;
        Some(ShardId {
            group: group.id,
            number,
        })
    }

    /// The configuration of a broker: the cluster's values, overridden by its own.
    pub fn config_of(&self, node: u32) -> BTreeMap<String, String> {
        let scopes = [0, node]
            .into_iter()
            .filter_map(|scope| self.configs.get(&scope));
        scopes.flat_map(|config| config.values.clone()).collect()
    }

    /// The bytes per second that a broker may copy to new replicas, and likewise from them; `None` is unlimited.
    pub fn copy_rate(&self, node: u32) -> Option<u64> {
        [node, 0]
            .iter()
            .find_map(|scope| self.configs.get(scope)?.values.get(COPY_RATE))?
            .parse()
            .ok()
    }

    /// Whether no new replica is to be copied now.
    pub fn are_moves_paused(&self) -> bool {
        self.configs
            .get(&0)
            .and_then(|config| config.values.get(MOVES_PAUSED))
            .is_some_and(|value| value == "true")
    }

    /// Whether the center takes a broker's leaderships away because it is silent, or cut off from its followers. Such a
    /// broker still counts as serving. Only a view of the [whole cluster](crate::Client::follow) knows this of all
    /// brokers.
    pub fn is_silent(&self, node: u32) -> bool {
        matches!(
            self.evidence(node),
            Some(CrashEvidence::Silent | CrashEvidence::CutOff)
        )
    }

    /// Whether the center has found that the process of a broker's current registration has ended. Such a broker counts
    /// as serving until its lease expires. Only a view of the [whole cluster](crate::Client::follow) knows this of all
    /// brokers.
    pub fn has_crashed(&self, node: u32) -> bool {
        matches!(
            self.evidence(node),
            Some(CrashEvidence::Refused | CrashEvidence::Restarted)
        )
    }

    /// What the center has recorded about a broker's current registration.
    fn evidence(&self, node: u32) -> Option<CrashEvidence> {
        let (epoch, evidence) =
            CrashEvidence::parse(self.configs.get(&node)?.values.get(LAST_CRASH)?)?;
        (epoch == self.nodes.get(&node)?.epoch).then_some(evidence)
    }

    /// The highest configuration version, which a broker confirms once it has applied it.
    pub fn config_version(&self) -> u64 {
        let versions = self.configs.values().map(|config| config.version);
        versions.max().unwrap_or(0)
    }

    pub(super) fn without_shards(&self) -> Layout {
        Layout {
            revision: self.revision,
            nodes: self.nodes.clone(),
            groups: self.groups.clone(),
            shards: HashMap::new(),
            configs: self.configs.clone(),
            settings: self.settings.clone(),
            ranges: self.ranges.clone(),
            lineages: HashMap::new(),
            ids_by_name: self.ids_by_name.clone(),
        }
    }

    /// Replaces all shards with those of `source` that have these `ids`.
    pub(super) fn copy_shards(&mut self, source: &Layout, ids: &[ShardId]) {
        (self.shards, self.lineages) = (HashMap::new(), HashMap::new());
        for id in ids {
            copy_entry(&mut self.shards, &source.shards, id);
            copy_entry(&mut self.lineages, &source.lineages, id);
        }
    }

    /// Takes the revision, the configurations and the `groups` with these ids from a `newer` layout.
    pub(super) fn catch_up(&mut self, newer: &Layout, groups: &[u32]) {
        self.revision = newer.revision;
        self.configs.clone_from(&newer.configs);
        for id in groups {
            for group in self.groups.get(id).into_iter().chain(newer.groups.get(id)) {
                copy_entry(&mut self.ids_by_name, &newer.ids_by_name, &group.name);
            }
            copy_entry(&mut self.groups, &newer.groups, id);
            copy_entry(&mut self.settings, &newer.settings, id);
            copy_entry(&mut self.ranges, &newer.ranges, id);
        }
    }

    fn apply_and_note(&mut self, change: Change, log: &mut ChangeLog) {
        match &change {
            Change::Shard(Shard { id: Some(id), .. }) | Change::RemovedShard(id) => {
                log.note(Subject::Shard(*id))
            }
            Change::Group(group) => self.note_group(group.id, Some(group), log),
            Change::RemovedGroup(id) => self.note_group(*id, None, log),
            Change::Config(_) => log.note(Subject::Config),
            _ => log.note_other(),
        }
        self.apply(change);
    }

    /// Notes that the group `id` is about to become `new`, or to be removed.
    fn note_group(&self, id: u32, new: Option<&Group>, log: &mut ChangeLog) {
        let old = self.groups.get(&id);
        let without_ranges = |group: &Group| Group {
            ranges: Vec::new(),
            ..group.clone()
        };
        if old.map(without_ranges) == new.map(without_ranges) {
            return log.note(Subject::Ranges(id));
        }
        log.note(Subject::Group(id));
        let shape = |group: &Group| (group.policy, group.mode, group.shards);
        if old.map(shape) == new.map(shape) {
            return;
        }
        let counts = old.into_iter().chain(new).map(|group| group.shards);
        let shards = match counts.max().unwrap_or(0) {
            0 => Vec::from_iter(self.lineages.keys().copied()),
            count => Vec::from_iter((0..count).map(|number| ShardId { group: id, number })),
        };
        for shard in shards {
            if shard.group == id && self.shards.contains_key(&shard) {
                log.note(Subject::Shard(shard));
            }
        }
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Node(node) => drop(self.nodes.insert(node.id, node)),
            Change::RemovedNode(node) => {
                self.nodes.remove(&node);
                self.configs.remove(&node);
            }
            Change::Group(group) => {
                if !group.ranges.is_empty() {
                    self.ranges.insert(group.id, KeyRanges::new(&group.ranges));
                }
                let settings = GroupSettings::of(&group);
                if settings.version > 0 {
                    self.settings.insert(group.id, settings);
                }
                self.ids_by_name.insert(group.name.clone(), group.id);
                self.groups.insert(group.id, group);
            }
            Change::RemovedGroup(id) => {
                // Shards that came before their group or its growth are removed one by one.
                let Some(group) = self.groups.remove(&id) else {
                    return;
                };
                self.settings.remove(&id);
                if self.ranges.remove(&id).is_some() {
                    for (shard, _) in self.lineages.extract_if(|shard, _| shard.group == id) {
                        self.shards.remove(&shard);
                    }
                }
                if self.ids_by_name.get(&group.name) == Some(&id) {
                    self.ids_by_name.remove(&group.name);
                }
                for number in 0..group.shards {
                    self.shards.remove(&ShardId { group: id, number });
                }
            }
            Change::Shard(shard) => {
                if let Some(id) = shard.id {
                    self.lineages
                        .extend(lineage_of(&shard).map(|lineage| (id, lineage)));
                    self.shards.insert(id, shard);
                }
            }
            Change::RemovedShard(id) => {
                self.shards.remove(&id);
                self.lineages.remove(&id);
            }
            Change::Config(config) => drop(self.configs.insert(config.node, config)),
        }
    }
}

/// Gives `key` the value that it has in `source`, or none.
fn copy_entry<K: Clone + Eq + Hash, V: Clone>(
    target: &mut HashMap<K, V>,
    source: &HashMap<K, V>,
    key: &K,
) {
    match source.get(key) {
        Some(value) => target.insert(key.clone(), value.clone()),
        None => target.remove(key),
    };
}

/// The shard of a key, below `shards`; `None` if `shards` is 0. Matches the center's `LocateKey`: jump consistent
/// hashing of the key's XXH3, in integer arithmetic.
pub fn shard_of(key: &[u8], shards: u32) -> Option<u32> {
    let mut state = xxh3_64(key);
    let mut shard = None;
    let mut next = 0_u64;
    while next < u64::from(shards) {
        shard = u32::try_from(next).ok();
        state = state
            .wrapping_mul(2_862_933_555_777_941_757)
            .wrapping_add(1);
        next = ((next + 1) << 31) / ((state >> 33) + 1);
    }
    shard
}

/// Buffers a multi-message update until it is complete. A partial snapshot would look like deletions, and a partial
/// change would expose a state that never existed.
#[derive(Debug, Default)]
pub(super) struct PendingUpdate {
    /// A full snapshot in progress.
    snapshot: Option<Layout>,
    /// Incremental changes in progress.
    changes: Vec<Change>,
}

impl PendingUpdate {
    /// Adds a message. Returns whether `layout` changed.
    pub(super) fn push(
        &mut self,
        layout: &mut Layout,
        log: &mut ChangeLog,
        message: WatchClusterResponse,
    ) -> bool {
        if message.reset {
            self.snapshot = Some(Layout::default());
            self.changes.clear();
        }
        let changes = message.changes.into_iter();
        let changes = changes.filter_map(|change| change.change);
        match &mut self.snapshot {
            Some(snapshot) => changes.for_each(|change| snapshot.apply(change)),
            None => self.changes.extend(changes),
        }
        if !message.complete {
            return false;
        }
        if let Some(snapshot) = self.snapshot.take() {
            *layout = snapshot;
            log.note_other();
            layout.revision = message.revision;
            return true;
        }
        let changes = self.changes.drain(..);
        changes.for_each(|change| layout.apply_and_note(change, log));
        layout.revision = layout.revision.max(message.revision);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::placement::v1;

    fn message(revision: u64, changes: Vec<Change>) -> WatchClusterResponse {
        let change = |change| v1::Change {
            change: Some(change),
        };
        WatchClusterResponse {
            revision,
            complete: true,
            changes: changes.into_iter().map(change).collect(),
            ..WatchClusterResponse::default()
        }
    }

    fn shard(number: u32, leader: u32) -> Change {
        Change::Shard(Shard {
            id: Some(ShardId { group: 1, number }),
            leader,
            ..Default::default()
        })
    }

    fn group() -> Change {
        Change::Group(Group {
            id: 1,
            name: "orders".to_owned(),
            shards: 2,
            ..Group::default()
        })
    }

    #[test]
    fn silences_and_crashes_count_only_for_the_current_registration() {
        for (record, is_silent, has_crashed) in [
            ("5 silent", true, false),
            ("5 cut_off", true, false),
            ("4 silent", false, false),
            ("5 heard", false, false),
            ("5 refused", false, true),
            ("5 restarted", false, true),
            ("4 refused", false, false),
            ("5 refuted", false, false),
        ] {
            let (mut layout, mut node, mut config) = <(Layout, Node, Config)>::default();
            node.epoch = 5;
            config.values.insert(LAST_CRASH.into(), record.into());
            layout.nodes.insert(1, node);
            layout.configs.insert(1, config);
            assert_eq!(layout.is_silent(1), is_silent, "{record}");
            assert_eq!(layout.has_crashed(1), has_crashed, "{record}");
            assert!(!layout.is_silent(2));
        }
    }

    #[test]
    fn shard_of_matches_the_center() {
        // The same values as in `placement-model`, which is authoritative.
        let shards = ["", "a", "orders/42"].map(|key| shard_of(key.as_bytes(), 1000));
        assert_eq!(shards, [Some(241), Some(350), Some(354)]);
        assert_eq!(shard_of(b"a", 0), None);
    }

    #[test]
    fn partial_change_is_hidden_until_complete() {
        let (mut layout, mut update) = (Layout::default(), PendingUpdate::default());
        let log = &mut ChangeLog::default();
        update.push(&mut layout, log, message(5, vec![group(), shard(0, 7)]));
        let before = layout.clone();
        let part = WatchClusterResponse {
            complete: false,
            ..message(0, vec![shard(0, 8)])
        };
        assert!(!update.push(&mut layout, log, part));
        // A new stream would resume from this state.
        assert_eq!(layout, before);
        assert!(update.push(&mut layout, log, message(6, vec![shard(1, 8)])));
        assert_eq!(layout.revision, 6);
        assert!(layout.shards.len() == 2 && layout.shards.values().all(|shard| shard.leader == 8));
    }

    #[test]
    fn partial_snapshot_is_hidden_until_complete() {
        let (mut layout, mut update) = (Layout::default(), PendingUpdate::default());
        let log = &mut ChangeLog::default();
        assert!(update.push(
            &mut layout,
            log,
            message(5, vec![group(), shard(0, 7), shard(1, 8)])
        ));
        let first = WatchClusterResponse {
            reset: true,
            complete: false,
            ..message(0, vec![group(), shard(0, 9)])
        };
        assert!(!update.push(&mut layout, log, first));
        assert_eq!((layout.revision, layout.shards.len()), (5, 2));
        assert!(update.push(&mut layout, log, message(9, vec![shard(1, 9)])));
        assert_eq!(layout.revision, 9);
        assert!(layout.shards.values().all(|shard| shard.leader == 9));
        assert!(layout.locate("orders", b"a").is_some());
        assert!(update.push(&mut layout, log, message(10, vec![Change::RemovedGroup(1)])));
        assert!(layout.shards.is_empty() && layout.locate("orders", b"a").is_none());
    }

    #[test]
    fn excerpt_omits_shards_only_if_nothing_else_has_changed() {
        let (mut layout, mut update) = (Layout::default(), PendingUpdate::default());
        let log = &mut ChangeLog::default();
        let mut since = None;
        let mut excerpt_after = |message| {
            update.push(&mut layout, log, message);
            let excerpt = log.excerpt(&layout, since);
            since = Some(excerpt.version);
            let numbers = |ids: Vec<ShardId>| Vec::from_iter(ids.iter().map(|id| id.number));
            (excerpt.changed.map(numbers), excerpt.layout.shards.len())
        };
        let all = vec![group(), shard(0, 7), shard(1, 7), shard(2, 7)];
        assert_eq!(excerpt_after(message(1, all.clone())), (None, 3));
        let removed = Change::RemovedShard(ShardId {
            group: 1,
            number: 0,
        });
        let changes = vec![shard(1, 8), group(), removed, shard(1, 9)];
        assert_eq!(excerpt_after(message(2, changes)), (Some(vec![0, 1]), 1));
        let Change::Group(known) = group() else {
            unreachable!()
        };
        let with_settings = Group {
            settings_version: Some(3),
            ..known
        };
        let with_policy = Group {
            policy: Some(Default::default()),
            ..with_settings.clone()
        };
        for other in [
            Change::Group(with_settings),
            Change::Group(with_policy),
            Change::RemovedNode(7),
        ] {
            assert_eq!(
                excerpt_after(message(3, vec![other, shard(1, 7)])),
                (None, 2)
            );
        }
        let snapshot = WatchClusterResponse {
            reset: true,
            ..message(4, all)
        };
        assert_eq!(excerpt_after(snapshot), (None, 3));
    }
}
