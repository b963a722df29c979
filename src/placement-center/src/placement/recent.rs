//! The newest changes of the model, so that who was away for a moment gets what it missed and not the whole. Only
//! what changed is kept, not how: whoever asks reads the records as they are by then.

use rustc_hash::FxHashMap;
use scheduler::entity::{ClusterId, ConfigScope, GroupId, NodeId, NodeKey, ShardId};
use scheduler::{Key, State};
use std::collections::VecDeque;
use std::num::Wrapping;

/// Changes that are kept: those of a cluster that elects a hundred thousand leaders, and takes the lost broker out of
/// as many in-sync sets twice over. Some 25 MiB at most, with the lists for the brokers.
const CHANGES_MAX: usize = 500_000;
/// A longer list gets all its room at once, which takes no memory until it is used. Doubling it amid a failover would
/// copy megabytes while commands wait.
const GROWN_MAX: usize = 4_096;

/// Something that watchers of a cluster are told of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Subject {
    /// What its brokers are told.
    Config(ConfigScope),
    /// A broker.
    Node(NodeKey),
    /// A group. Gone with it are all of its shards.
    Group(GroupId),
    /// A shard.
    Shard(ShardId),
}

/// What changed between two revisions.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Delta {
    /// In order, each once.
    pub subjects: VecDeque<Subject>,
    /// What the changes bring a reader to.
    pub revision: u64,
}

/// The number of a change. Far fewer are kept than it takes for one to come round again.
type Serial = Wrapping<u32>;

#[derive(Debug)]
pub(super) struct Recent {
    changes: VecDeque<Change>,
    /// Of the first of them.
    first: Serial,
    /// The same for a broker that wants to know of its own shards alone: after a hundred thousand elections each of
    /// a hundred brokers has a few thousand to look at.
    few: VecDeque<Change>,
    shards: FxHashMap<NodeKey, VecDeque<Serial>>,
    /// Every change above this revision is known.
    floor: u64,
    count_max: usize,
    /// Changes forgotten since the lists of the brokers were cut.
    uncut: usize,
}

#[derive(Clone, Copy, Debug)]
struct Change {
    revision: u64,
    cluster: ClusterId,
    subject: Subject,
}

/// What one command changed, as far as it matters here.
pub(super) struct Changed<'a> {
    pub(super) keys: &'a [Key],
    /// Nodes that lost a copy of a shard.
    pub(super) parted: &'a [(ShardId, NodeId)],
    /// The cluster of the group that was deleted, if one was.
    pub(super) gone: Option<ClusterId>,
}

/// Whose changes somebody wants to know.
#[derive(Clone, Copy, Debug)]
pub struct Interest {
    /// Of this cluster.
    pub cluster: ClusterId,
    /// Of shards, only those that this node has or had a copy of.
    pub only: Option<NodeId>,
}

impl Recent {
    /// Knows of no change up to the revision of a model.
    pub(super) fn new(revision: u64) -> Recent {
        Recent::with_room(revision, CHANGES_MAX)
    }

    fn with_room(revision: u64, count_max: usize) -> Recent {
        Recent {
            changes: VecDeque::new(),
            // Comes round at once, so that it does in tests too.
            first: Wrapping(u32::MAX - 8),
            few: VecDeque::new(),
            shards: FxHashMap::default(),
            floor: revision,
            count_max,
            uncut: 0,
        }
    }

    /// Takes note of what one command changed.
    pub(super) fn add(&mut self, state: &State, changed: &Changed<'_>) {
        let revision = state.revision();
        if self.changes.len() > GROWN_MAX {
            let room = self.count_max + GROWN_MAX;
            self.changes
                .reserve_exact(room.saturating_sub(self.changes.len()));
        }
        let home = |group: GroupId| state.group(group).map(|group| group.cluster);
        for key in changed.keys {
            let (cluster, subject) = match *key {
                Key::Config(scope) => (Some(scope.cluster), Subject::Config(scope)),
                Key::Node(node) => (Some(node.cluster), Subject::Node(node)),
                Key::Group(group) => (home(group).or(changed.gone), Subject::Group(group)),
                // Those of a deleted group go without saying.
                Key::Shard(shard) => (home(shard.group), Subject::Shard(shard)),
                Key::Counters
                | Key::Cluster(_)
                | Key::Operator(_)
                | Key::Plan(_)
                | Key::Balance(_)
                | Key::ClusterIdentity(_)
                | Key::NodeIdentity(_)
                | Key::DeletedGroup(..) => continue,
            };
            let Some(cluster) = cluster else { continue };
            let change = Change {
                revision,
                cluster,
                subject,
            };
            let serial = self.push(change);
            let Subject::Shard(id) = subject else {
                self.few.push_back(change);
                continue;
            };
            let slots = state.shard(id).into_iter().flat_map(|shard| shard.slots());
            for slot in slots {
                self.concern(cluster, slot.node, serial);
            }
        }
        for (id, node) in changed.parted {
            if let Some(cluster) = home(id.group) {
                let subject = Subject::Shard(*id);
                let serial = self.push(Change {
                    revision,
                    cluster,
                    subject,
                });
                self.concern(cluster, *node, serial);
            }
        }
        self.forget();
    }

    fn push(&mut self, change: Change) -> Serial {
        let serial = self.first + Wrapping(self.changes.len() as u32);
        self.changes.push_back(change);
        serial
    }

    fn concern(&mut self, cluster: ClusterId, node: NodeId, change: Serial) {
        let shards = self.shards.entry(NodeKey { cluster, node });
        shards.or_default().push_back(change);
    }

    fn forget(&mut self) {
        let before = self.changes.len();
        while self.changes.len() > self.count_max {
            // A revision is known as a whole or not at all.
            if let Some(oldest) = self.changes.pop_front() {
                self.floor = oldest.revision;
            }
        }
        let floor = self.floor;
        let is_old = |change: &mut Change| change.revision <= floor;
        while self.changes.pop_front_if(is_old).is_some() {}
        while self.few.pop_front_if(is_old).is_some() {}
        let forgotten = before - self.changes.len();
        self.first += forgotten as u32;
        // Now and then, because there is a list for every broker.
        self.uncut += forgotten;
        if self.uncut > self.count_max / 8 {
            self.uncut = 0;
            self.shards.retain(|_, shards| {
                shards.drain(..count_before(shards, self.first));
                !shards.is_empty()
            });
        }
    }

    /// What changed behind `after` and is of interest: whole revisions, at least `wanted` subjects if there are as
    /// many. `None`: the changes since are not all known, or `after` is not of this model.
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
            delta.take(behind(&self.changes, after, cluster), after, wanted);
            return Some(delta);
        };
        let mut few = behind(&self.few, after, cluster).peekable();
        let own = self.shards.get(&NodeKey { cluster, node });
        let told = self
            .changes
            .partition_point(|change| change.revision <= after);
        let next = self.first + Wrapping(told as u32);
        let mut own = own
            .into_iter()
            .flat_map(|shards| shards.range(count_before(shards, next)..))
            .map(|serial| self.changes[(serial - self.first).0 as usize])
            .map(|change| (change.revision, change.subject))
            .peekable();
        let merged = std::iter::from_fn(|| match (few.peek(), own.peek()) {
            (Some((revision, _)), Some((own, _))) if revision <= own => few.next(),
            (_, None) => few.next(),
            (_, Some(_)) => own.next(),
        });
        delta.take(merged, after, wanted);
        Some(delta)
    }
}

/// How many changes of a list are older than one. Serial numbers compare as in RFC 1982.
fn count_before(list: &VecDeque<Serial>, change: Serial) -> usize {
    list.partition_point(|serial| (serial - change).0.cast_signed() < 0)
}

/// The changes of a cluster behind a revision, in order.
fn behind(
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
        // Doubles are dropped when there seem to be enough, and not again before there are as many more.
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
    use scheduler::Command;
    use scheduler::entity::{Caps, Kind, Labels, Policy};

    const CLUSTER: ClusterId = ClusterId(1);

    /// A model in which each command changes one setting of one of two clusters.
    struct Rig {
        state: State,
        recent: Recent,
    }

    impl Rig {
        fn new(count_max: usize) -> Rig {
            let mut state = State::default();
            for name in ["a", "b"] {
                let (name, kind) = (name.to_owned(), "log".to_owned());
                state.apply(0, 0, Command::CreateCluster { name, kind });
            }
            let recent = Recent::with_room(state.revision(), count_max);
            Rig { state, recent }
        }

        fn set(&mut self, cluster: u32, value: usize) -> u64 {
            let scope = scope(cluster);
            let change = scheduler::ConfigChange {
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
                parted: &outcome.parted,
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
                only: only.map(NodeId),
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
    fn who_was_away_gets_what_changed_since() {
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
            "another cluster's change is passed, too"
        );
        let second = rig.set(1, 2);
        let page = rig.since(start, 1).expect("known");
        assert_eq!((page.subjects.len(), page.revision), (1, first));
        assert!(rig.since(second, 1).expect("known").subjects.is_empty());
        assert_eq!(rig.since(second + 1, 1), None, "of another center");
    }

    #[test]
    fn what_was_forgotten_is_not_told_in_part() {
        let mut rig = Rig::new(3);
        let start = rig.state.revision();
        let revisions: Vec<u64> = (0..5).map(|value| rig.set(1, value)).collect();
        assert_eq!(rig.since(start, 9), None);
        assert_eq!(rig.since(revisions[0], 9), None);
        assert!(rig.since(revisions[1], 9).is_some());
    }

    /// Three brokers that serve, and a group with one shard, which the first has alone.
    fn one_shard(count_max: usize) -> (Rig, ShardId) {
        let mut rig = Rig::new(count_max);
        for id in 1..=3 {
            let node = NodeKey {
                cluster: CLUSTER,
                node: NodeId(id),
            };
            rig.apply(Command::RegisterNode(scheduler::Registration {
                node,
                incarnation: 1,
                alias: String::new(),
                addresses: Vec::new(),
                labels: Labels::default(),
                weight: 100,
                caps: Caps::default(),
                clean_shutdown_of: None,
                run: Default::default(),
            }));
            let epoch = rig.state.node(node).expect("registered").epoch;
            rig.apply(Command::ServeNode(scheduler::Session { node, epoch }));
        }
        let policy = Policy {
            replicas: 1,
            min_isr: 1,
            ..Policy::default()
        };
        rig.apply(Command::CreateGroup(scheduler::NewGroup {
            cluster: CLUSTER,
            name: "orders".to_owned(),
            policy,
            shards: 1,
            assignment: Some(vec![vec![NodeId(1)]]),
        }));
        let group = rig.state.groups().next().expect("just made").id;
        (rig, ShardId { group, number: 0 })
    }

    /// Begins to move the shard, and gives up: the revisions before, between and behind.
    fn move_and_cancel(rig: &mut Rig, shard: ShardId, to: u32) -> [u64; 3] {
        let before = rig.state.revision();
        let wish = scheduler::MoveRequest {
            shard,
            expected: rig.state.shard(shard).expect("it is there").shard_epoch,
            kind: Kind::Manual,
            from: Some(NodeId(1)),
            to: Some(NodeId(to)),
            plan: None,
        };
        let between = rig.apply(Command::StartMove(wish));
        let operator = rig.state.operator_of(shard).expect("it has begun").id;
        let reason = String::new();
        let behind = rig.apply(Command::CancelOperator { operator, reason });
        [before, between, behind]
    }

    #[test]
    fn a_broker_hears_of_the_shards_that_it_has_or_had_and_of_no_others() {
        let (mut rig, shard) = one_shard(100);
        let [before, between, behind] = move_and_cancel(&mut rig, shard, 2);
        let own = VecDeque::from([Subject::Shard(shard)]);
        // The second had a copy and lost it, the third never had one.
        for (node, after, expected) in [
            (1, before, &own),
            (2, before, &own),
            (2, between, &own),
            (2, behind, &VecDeque::new()),
            (3, before, &VecDeque::new()),
        ] {
            let seen = rig.seen_by(Some(node), after, 9).expect("known");
            assert_eq!(&seen.subjects, expected, "node {node} behind {after}");
            assert_eq!(seen.revision, behind);
        }
        let page = rig.seen_by(Some(1), before, 1).expect("known");
        assert_eq!(
            page.revision, between,
            "whole revisions, and no more than wanted"
        );
        // What everybody hears of comes in between, in its place.
        let set = rig.set(1, 1);
        let [_, later, _] = move_and_cancel(&mut rig, shard, 3);
        let page = rig.seen_by(Some(1), behind, 2).expect("known");
        assert_eq!(page.subjects.len(), 2, "{page:?}");
        assert_eq!((set < later, page.revision), (true, later));
    }

    #[test]
    fn the_lists_of_brokers_are_forgotten_with_the_rest() {
        let (mut rig, shard) = one_shard(16);
        for to in [2, 3].into_iter().cycle().take(200) {
            let [before, _, behind] = move_and_cancel(&mut rig, shard, to);
            let told = |node, after| rig.seen_by(Some(node), after, 9).expect("known").subjects;
            assert_eq!(told(to, before), [Subject::Shard(shard)]);
            assert_eq!(told(to, behind), []);
            assert_eq!(told(5 - to, before), []);
        }
        let kept: usize = rig.recent.shards.values().map(VecDeque::len).sum();
        assert!(kept <= 3 * (16 + 16 / 8 + 2), "{kept}");
        assert_eq!(rig.seen_by(Some(1), 1, 9), None);
    }
}
