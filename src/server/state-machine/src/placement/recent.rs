//! Recent placement changes, so that a watcher that reconnects gets a delta instead of a full snapshot. Only the keys
//! of changed records are kept; the watcher reads their current values.

use placement_model::entity::{BrokerId, BrokerKey, ClusterId, ConfigScope, GroupId, ShardId};
use placement_model::{Key, State};
use rustc_hash::FxHashMap;
use std::collections::VecDeque;
use std::num::Wrapping;

/// Changes retained: enough for a failover that elects 100,000 leaders and shrinks twice as many ISRs. At most about 25
/// MiB, including the per-broker indexes.
const CHANGES_MAX: usize = 500_000;
/// Above this length the buffer reserves its full capacity, which costs no memory until it is used. Doubling it during
/// a failover would copy megabytes while commands wait.
const RESERVE_ABOVE: usize = 4_096;

/// A record whose changes are sent to the watchers of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Subject {
    /// Broker configuration.
    Config(ConfigScope),
    Broker(BrokerKey),
    /// A group. Its deletion implies the deletion of its shards.
    Group(GroupId),
    Shard(ShardId),
}

/// What changed between two revisions.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Delta {
    /// Sorted, without duplicates.
    pub subjects: VecDeque<Subject>,
    /// Revision to resume from.
    pub revision: u64,
}

/// Wrapping sequence number of a change. Far fewer changes are retained than it takes to wrap around.
type Serial = Wrapping<u32>;

#[derive(Debug)]
pub(super) struct ChangeHistory {
    changes: VecDeque<Change>,
    /// Sequence number of the oldest retained change.
    first: Serial,
    /// The changes other than those of shards. With the per-broker index in `shards`, this serves a broker that watches
    /// only its own shards: after 100,000 elections each of 100 brokers scans a few thousand changes.
    non_shard: VecDeque<Change>,
    shards: FxHashMap<BrokerKey, VecDeque<Serial>>,
    /// All changes above this revision are retained.
    floor: u64,
    count_max: usize,
    /// Changes evicted since the per-broker indexes were last trimmed.
    untrimmed: usize,
}

#[derive(Clone, Copy, Debug)]
struct Change {
    revision: u64,
    cluster: ClusterId,
    subject: Subject,
}

/// The changes made by one command.
pub(super) struct Changed<'a> {
    pub(super) keys: &'a [Key],
    /// Brokers that lost a replica of a shard.
    pub(super) removed_replicas: &'a [(ShardId, BrokerId)],
    /// The cluster of the deleted group, if the command deleted one.
    pub(super) gone: Option<ClusterId>,
}

/// Selects the changes that a watcher receives.
#[derive(Clone, Copy, Debug)]
pub struct Interest {
    /// The watched cluster.
    pub cluster: ClusterId,
    /// Limits shard changes to shards of which this broker has or had a replica.
    pub only: Option<BrokerId>,
}

impl ChangeHistory {
    /// Creates an empty history that starts after `revision`.
    pub(super) fn new(revision: u64) -> ChangeHistory {
        ChangeHistory::with_capacity(revision, CHANGES_MAX)
    }

    fn with_capacity(revision: u64, count_max: usize) -> ChangeHistory {
        ChangeHistory {
            changes: VecDeque::new(),
            // Wraps almost immediately, so that tests cover it.
            first: Wrapping(u32::MAX - 8),
            non_shard: VecDeque::new(),
            shards: FxHashMap::default(),
            floor: revision,
            count_max,
            untrimmed: 0,
        }
    }

    /// Records the changes of one command.
    pub(super) fn add(&mut self, state: &State, changed: &Changed<'_>) {
        let revision = state.revision();
        if self.changes.len() > RESERVE_ABOVE {
            let room = self.count_max + RESERVE_ABOVE;
            self.changes
                .reserve_exact(room.saturating_sub(self.changes.len()));
        }
        let is_watched = |cluster: &ClusterId| *cluster != ClusterId::CONSUMERS;
        let cluster_of = |group: GroupId| state.group(group).map(|group| group.cluster);
        for key in changed.keys {
            let (cluster, subject) = match *key {
                Key::Config(scope) => (Some(scope.cluster), Subject::Config(scope)),
                Key::Broker(node) => (Some(node.cluster), Subject::Broker(node)),
                Key::Group(group) => (cluster_of(group).or(changed.gone), Subject::Group(group)),
                // Shards of a deleted group are implied by the group's change.
                Key::Shard(shard) | Key::Address(shard, _) => {
                    (cluster_of(shard.group), Subject::Shard(shard))
                }
                Key::Counters
                | Key::Cluster(_)
                | Key::Operator(_)
                | Key::Plan(_)
                | Key::Balance(_)
                | Key::ClusterIdentity(_)
                | Key::BrokerIdentity(_)
                | Key::DeletedGroup(..)
                | Key::ClusterLoad(_)
                | Key::DiskPressure(_)
                | Key::PlanLoad(_)
                | Key::Offset(_) => continue,
            };
            let Some(cluster) = cluster.filter(is_watched) else {
                continue;
            };
            let change = Change {
                revision,
                cluster,
                subject,
            };
            let serial = self.push(change);
            let Subject::Shard(id) = subject else {
                self.non_shard.push_back(change);
                continue;
            };
            let slots = state.shard(id).into_iter().flat_map(|shard| shard.slots());
            for slot in slots {
                self.index_for_broker(cluster, slot.node, serial);
            }
        }
        for (id, node) in changed.removed_replicas {
            if let Some(cluster) = cluster_of(id.group).filter(is_watched) {
                let subject = Subject::Shard(*id);
                let serial = self.push(Change {
                    revision,
                    cluster,
                    subject,
                });
                self.index_for_broker(cluster, *node, serial);
            }
        }
        self.evict();
    }

    fn push(&mut self, change: Change) -> Serial {
        let serial = self.first + Wrapping(self.changes.len() as u32);
        self.changes.push_back(change);
        serial
    }

    fn index_for_broker(&mut self, cluster: ClusterId, node: BrokerId, change: Serial) {
        let shards = self.shards.entry(BrokerKey { cluster, node });
        shards.or_default().push_back(change);
    }

    fn evict(&mut self) {
        let before = self.changes.len();
        while self.changes.len() > self.count_max {
            // A revision is retained completely or not at all.
            if let Some(oldest) = self.changes.pop_front() {
                self.floor = oldest.revision;
            }
        }
        let floor = self.floor;
        let is_old = |change: &mut Change| change.revision <= floor;
        while self.changes.pop_front_if(is_old).is_some() {}
        while self.non_shard.pop_front_if(is_old).is_some() {}
        let evicted = before - self.changes.len();
        self.first += evicted as u32;
        // Trim only occasionally, because it visits every broker's index.
        self.untrimmed += evicted;
        if self.untrimmed > self.count_max / 8 {
            self.untrimmed = 0;
            self.shards.retain(|_, shards| {
                shards.drain(..count_before(shards, self.first));
                !shards.is_empty()
            });
        }
    }

    /// Every change of a cluster after `after`, with repetitions. `None` if `after` is outside the retained history.
    pub(super) fn all_since(
        &self,
        after: u64,
        newest: u64,
        cluster: ClusterId,
    ) -> Option<impl Iterator<Item = Subject>> {
        let changes = changes_after(&self.changes, after, cluster).map(|(_, subject)| subject);
        (self.floor..=newest).contains(&after).then_some(changes)
    }

    /// Returns the changes after `after` that match `interest`: whole revisions, with at least `wanted` subjects if
    /// there are that many. `None` if `after` is outside the retained history.
    pub(super) fn since(
        &self,
        after: u64,
        newest: u64,
        interest: Interest,
        wanted: usize,
    ) -> Option<Delta> {
        if after < self.floor || after > newest {
            return None;
        }
        let Interest { cluster, only } = interest;
        let mut delta = Delta {
            subjects: VecDeque::new(),
            revision: newest,
        };
        let Some(node) = only else {
            delta.take(changes_after(&self.changes, after, cluster), after, wanted);
            return Some(delta);
        };
        let mut non_shard = changes_after(&self.non_shard, after, cluster).peekable();
        let own = self.shards.get(&BrokerKey { cluster, node });
        let seen = self
            .changes
            .partition_point(|change| change.revision <= after);
        let next = self.first + Wrapping(seen as u32);
        let mut own = own
            .into_iter()
            .flat_map(|shards| shards.range(count_before(shards, next)..))
            .map(|serial| self.changes[(serial - self.first).0 as usize])
            .map(|change| (change.revision, change.subject))
            .peekable();
        let merged = std::iter::from_fn(|| match (non_shard.peek(), own.peek()) {
            (Some((revision, _)), Some((own, _))) if revision <= own => non_shard.next(),
            (_, None) => non_shard.next(),
            (_, Some(_)) => own.next(),
        });
        delta.take(merged, after, wanted);
        Some(delta)
    }
}

/// Counts the entries of `list` that are older than `change`. Serial numbers compare as in RFC 1982.
fn count_before(list: &VecDeque<Serial>, change: Serial) -> usize {
    list.partition_point(|serial| (serial - change).0.cast_signed() < 0)
}

/// The changes of a cluster after a revision, in order.
fn changes_after(
    changes: &VecDeque<Change>,
    after: u64,
    cluster: ClusterId,
) -> impl Iterator<Item = (u64, Subject)> {
    let first = changes.partition_point(|change| change.revision <= after);
    let changes = changes.range(first..);
    let changes = changes.filter(move |change| change.cluster == cluster);
    changes.map(|change| (change.revision, change.subject))
}

impl Delta {
    /// Takes whole revisions until there are enough subjects.
    fn take(&mut self, changes: impl Iterator<Item = (u64, Subject)>, after: u64, wanted: usize) {
        let mut last = after;
        // Deduplicate only when there seem to be enough subjects, and again only after `wanted` more.
        let mut enough = wanted;
        let mut subjects = Vec::new();
        for (revision, subject) in changes {
            if revision != last && subjects.len() >= enough {
                sort_distinct(&mut subjects);
                if subjects.len() >= wanted {
                    self.revision = last;
                    break;
                }
                enough = subjects.len() + wanted;
            }
            last = revision;
            subjects.push(subject);
        }
        sort_distinct(&mut subjects);
        self.subjects = subjects.into();
    }
}

fn sort_distinct(subjects: &mut Vec<Subject>) {
    subjects.sort_unstable();
    subjects.dedup();
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement_model::Command;
    use placement_model::entity::{Caps, Kind, Labels, Policy};

    const CLUSTER: ClusterId = ClusterId(1);

    /// A placement state with two clusters, and its change history.
    struct Rig {
        state: State,
        recent: ChangeHistory,
    }

    impl Rig {
        fn new(count_max: usize) -> Rig {
            let mut state = State::default();
            for name in ["a", "b"] {
                let (name, kind) = (name.to_owned(), "log".to_owned());
                state.apply(0, 0, Command::CreateCluster { name, kind });
            }
            let recent = ChangeHistory::with_capacity(state.revision(), count_max);
            Rig { state, recent }
        }

        fn set(&mut self, cluster: u32, value: usize) -> u64 {
            let scope = scope(cluster);
            let change = placement_model::ConfigChange {
                scope,
                expected: None,
                values: vec![("k".to_owned(), Some(value.to_string()))],
            };
            self.apply(Command::SetConfig(change))
        }

        fn apply(&mut self, command: Command) -> u64 {
            let outcome = self.state.apply(0, 0, command);
            let changed = Changed {
                keys: &outcome.changes,
                removed_replicas: &outcome.removed_replicas,
                gone: None,
            };
            self.recent.add(&self.state, &changed);
            self.state.revision()
        }

        fn since(&self, after: u64, wanted: usize) -> Option<Delta> {
            self.seen_by(None, after, wanted)
        }

        fn seen_by(&self, only: Option<u32>, after: u64, wanted: usize) -> Option<Delta> {
            let interest = Interest {
                cluster: CLUSTER,
                only: only.map(BrokerId),
            };
            let newest = self.state.revision();
            self.recent.since(after, newest, interest, wanted)
        }
    }

    fn scope(cluster: u32) -> ConfigScope {
        ConfigScope {
            cluster: ClusterId(cluster),
            node: None,
        }
    }

    #[test]
    fn since_returns_changes_after_a_revision() {
        let mut rig = Rig::new(10);
        let start = rig.state.revision();
        assert_eq!(
            rig.since(start, 1).expect("known").subjects,
            VecDeque::new()
        );
        let first = rig.set(1, 1);
        let other = rig.set(2, 1);
        let delta = rig.since(start, 9).expect("known");
        assert_eq!(delta.subjects, [Subject::Config(scope(1))]);
        assert_eq!(
            delta.revision, other,
            "the revision advances past other clusters' changes"
        );
        let second = rig.set(1, 2);
        let page = rig.since(start, 1).expect("known");
        assert_eq!((page.subjects.len(), page.revision), (1, first));
        assert!(rig.since(second, 1).expect("known").subjects.is_empty());
        assert_eq!(rig.since(second + 1, 1), None, "of another center");
    }

    #[test]
    fn evicted_history_returns_no_partial_delta() {
        let mut rig = Rig::new(3);
        let start = rig.state.revision();
        let revisions: Vec<u64> = (0..5).map(|value| rig.set(1, value)).collect();
        assert_eq!(rig.since(start, 9), None);
        assert_eq!(rig.since(revisions[0], 9), None);
        assert!(rig.since(revisions[1], 9).is_some());
    }

    /// Three serving brokers and one shard, whose only replica is on broker 1.
    fn one_shard(count_max: usize) -> (Rig, ShardId) {
        let mut rig = Rig::new(count_max);
        for id in 1..=3 {
            let node = BrokerKey {
                cluster: CLUSTER,
                node: BrokerId(id),
            };
            rig.apply(Command::RegisterBroker(placement_model::Registration {
                node,
                incarnation: 1,
                alias: String::new(),
                addresses: Vec::new(),
                labels: Labels::default(),
                weight: 100,
                caps: Caps::default(),
                clean_shutdown_of: None,
                run: Default::default(),
                ..placement_model::Registration::default()
            }));
            let epoch = rig.state.broker(node).expect("registered").epoch;
            rig.apply(Command::ServeBroker(placement_model::Session {
                node,
                epoch,
            }));
        }
        let policy = Policy {
            replicas: 1,
            min_isr: 1,
            ..Policy::default()
        };
        rig.apply(Command::CreateGroup(placement_model::NewGroup {
            cluster: CLUSTER,
            name: "orders".to_owned(),
            policy,
            shards: 1,
            assignment: Some(vec![vec![BrokerId(1)]]),
            ..placement_model::NewGroup::default()
        }));
        let group = rig.state.groups().next().expect("just made").id;
        (rig, ShardId { group, number: 0 })
    }

    /// Starts a replica move and cancels it. Returns the revisions before, between and after.
    fn move_and_cancel(rig: &mut Rig, shard: ShardId, to: u32) -> [u64; 3] {
        let before = rig.state.revision();
        let request = placement_model::MoveRequest {
            shard,
            expected: rig.state.shard(shard).expect("it is there").shard_epoch,
            kind: Kind::Manual,
            from: Some(BrokerId(1)),
            to: Some(BrokerId(to)),
            plan: None,
        };
        let between = rig.apply(Command::StartMove(request));
        let operator = rig.state.operator_of(shard).expect("it has begun").id;
        let reason = String::new();
        let end = rig.apply(Command::CancelOperator { operator, reason });
        [before, between, end]
    }

    #[test]
    fn broker_sees_only_shards_it_has_or_had() {
        let (mut rig, shard) = one_shard(100);
        let [before, between, end] = move_and_cancel(&mut rig, shard, 2);
        let own = VecDeque::from([Subject::Shard(shard)]);
        // Broker 2 had a replica and lost it; broker 3 never had one.
        for (node, after, expected) in [
            (1, before, &own),
            (2, before, &own),
            (2, between, &own),
            (2, end, &VecDeque::new()),
            (3, before, &VecDeque::new()),
        ] {
            let seen = rig.seen_by(Some(node), after, 9).expect("known");
            assert_eq!(&seen.subjects, expected, "node {node} after {after}");
            assert_eq!(seen.revision, end);
        }
        let page = rig.seen_by(Some(1), before, 1).expect("known");
        assert_eq!(
            page.revision, between,
            "whole revisions, and no more than wanted"
        );
        // Cluster-wide changes are merged in revision order.
        let set = rig.set(1, 1);
        let [_, later, _] = move_and_cancel(&mut rig, shard, 3);
        let page = rig.seen_by(Some(1), end, 2).expect("known");
        assert_eq!(page.subjects.len(), 2, "{page:?}");
        assert_eq!((set < later, page.revision), (true, later));
    }

    #[test]
    fn per_broker_indexes_are_trimmed_on_eviction() {
        let (mut rig, shard) = one_shard(16);
        for to in [2, 3].into_iter().cycle().take(200) {
            let [before, _, end] = move_and_cancel(&mut rig, shard, to);
            let seen = |node, after| rig.seen_by(Some(node), after, 9).expect("known").subjects;
            assert_eq!(seen(to, before), [Subject::Shard(shard)]);
            assert_eq!(seen(to, end), []);
            assert_eq!(seen(5 - to, before), []);
        }
        let kept: usize = rig.recent.shards.values().map(VecDeque::len).sum();
        assert!(kept <= 3 * (16 + 16 / 8 + 2), "{kept}");
        assert_eq!(rig.seen_by(Some(1), 1, 9), None);
    }
}
