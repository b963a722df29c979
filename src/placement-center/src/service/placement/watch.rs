//! `WatchCluster`: the state of a cluster, then its changes, for as many brokers as there are.
//!
//! Nothing is kept for a watcher but a revision, and what is left to tell of one that changed very much: it takes what
//! changed since whenever its connection can send more. So a slow one delays nobody, and is told once of what changed
//! many times. One that is too slow begins anew.

mod parcel;

use super::translate;
use crate::placement::{Delta, Interest, Scan, Subject};
use crate::service::Context;
use crate::service::call::Call;
use crate::service::feed::{Feed, Source, feed};
use parcel::Parcel;
use protocol::Encoded;
use protocol::placement::v1::change::Change;
use scheduler::State;
use scheduler::entity::{ClusterId, ConfigScope, GroupId, NodeId, NodeKey, Shard};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Things that one message tells, more or less: what one command changed stays together if it is not very much.
const CHANGES_MAX: usize = 1_000;
/// Things that a message tells at most. That of a shard has some hundred bytes, and many clients take 4 MiB.
const TOGETHER_MAX: usize = 2 * CHANGES_MAX;
/// After news that do not concern it, a watcher waits this long before it is told how far it has seen: by then there
/// may be more such news, and one message does for all.
const PROGRESS_PAUSE: Duration = Duration::from_millis(20);
/// After news it is told no more for so long, and for twice as long each time that there is more by then: what a stream
/// of elections brings is a message now and then, not one for each of them.
const NEWS_PAUSE: Duration = Duration::from_millis(5);
/// The pause of a broker is so much longer than that of the one before it, and after so many brokers it is short again:
/// told all at the same moment, a hundred of them would have everybody else wait.
const NEWS_PAUSE_STEP: Duration = Duration::from_micros(100);
const NEWS_PAUSE_STEPS: u32 = 50;
/// How many times as long the pause becomes.
const NEWS_PAUSE_GROWTH: u32 = 16;

/// What a watcher wants.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wish {
    pub(super) cluster: ClusterId,
    /// 0: begin with the whole state.
    pub(super) after: u64,
    /// Only shards with a copy there.
    pub(super) only: Option<NodeId>,
}

struct Watcher {
    context: Arc<Context>,
    revisions: watch::Receiver<u64>,
    wish: Wish,
    stage: Stage,
    /// How long it is told nothing now, because it was told of changes a moment ago.
    pause: Duration,
    /// The first such pause.
    pause_min: Duration,
    /// What changed and is not told yet.
    owed: Delta,
}

enum Stage {
    /// The state is on its way; the changes since its revision follow.
    Telling {
        revision: u64,
        is_first: bool,
        nodes: VecDeque<NodeId>,
        groups: VecDeque<GroupId>,
        scan: Option<Scan>,
    },
    /// Everything up to `wish.after` is told.
    Following,
}

/// Tells a watcher what it wants to know.
pub(super) fn watch(context: Arc<Context>, call: Call, wish: Wish) -> Feed<Encoded> {
    let revisions = context.placement().subscribe();
    let mut watcher = Watcher {
        context: Arc::clone(&context),
        revisions,
        wish,
        stage: Stage::Following,
        pause: Duration::ZERO,
        pause_min: pause_of(wish),
        owed: Delta::default(),
    };
    if wish.after == 0 {
        watcher.begin();
    }
    feed(context, call, watcher)
}

/// The first pause of a watcher.
fn pause_of(wish: Wish) -> Duration {
    let node = wish.only.map_or(0, |node| node.0);
    NEWS_PAUSE + NEWS_PAUSE_STEP * (node % NEWS_PAUSE_STEPS)
}

impl Source for Watcher {
    type Message = Encoded;

    async fn message(&mut self) -> Option<Encoded> {
        self.parcel().await.map(Parcel::seal)
    }
}

impl Watcher {
    /// Waits until there is something to tell; `None` when the node stops or the cluster was deleted.
    async fn parcel(&mut self) -> Option<Parcel> {
        loop {
            if matches!(self.stage, Stage::Telling { .. }) {
                if let Some(parcel) = self.part() {
                    return Some(parcel);
                }
                tokio::task::yield_now().await;
                continue;
            }
            let pause = std::mem::take(&mut self.pause);
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            self.revisions.mark_unchanged();
            let before = self.wish.after;
            match self.news() {
                Some(parcel) if parcel.completes.is_none() => return Some(parcel),
                Some(parcel) if !parcel.is_empty() => {
                    self.pause =
                        (pause * 2).clamp(self.pause_min, self.pause_min * NEWS_PAUSE_GROWTH);
                    return Some(parcel);
                }
                Some(parcel) if self.wish.after > before => {
                    tokio::time::sleep(PROGRESS_PAUSE).await;
                    return Some(self.news().unwrap_or(parcel));
                }
                // The watcher has been sent the removals. It reconnects, and gets NOT_FOUND.
                Some(_) if self.is_deleted() => return None,
                Some(_) => self.revisions.changed().await.ok()?,
                None => self.begin(),
            }
        }
    }

    fn is_deleted(&self) -> bool {
        let placement = self.context.placement();
        placement
            .read(|it| it.revision() == self.wish.after && it.cluster(self.wish.cluster).is_none())
    }

    /// Begins with the whole state.
    fn begin(&mut self) {
        let cluster = self.wish.cluster;
        self.stage = self.context.placement().read(|state| Stage::Telling {
            revision: state.revision(),
            is_first: true,
            nodes: state.nodes(cluster).map(|node| node.id).collect(),
            groups: state
                .groups()
                .filter(|group| group.cluster == cluster)
                .map(|group| group.id)
                .collect(),
            scan: Some(Scan::new(cluster, None, None)),
        });
    }

    /// The next part of the state. `None`: none of the shards that were looked at concerns the watcher.
    fn part(&mut self) -> Option<Parcel> {
        let Stage::Telling {
            revision,
            is_first,
            nodes,
            groups,
            scan,
        } = &mut self.stage
        else {
            return None;
        };
        let (wish, cluster) = (self.wish, self.wish.cluster);
        let settings = |node| Subject::Config(ConfigScope { cluster, node });
        let mut parcel = Parcel::with_room(CHANGES_MAX);
        parcel.reset = std::mem::take(is_first);
        self.context.placement().read(|state| {
            if parcel.reset {
                wish.tell(state, settings(None), &mut parcel);
            }
            while parcel.room() > 0
                && let Some(node) = nodes.pop_front()
            {
                wish.tell(state, Subject::Node(NodeKey { cluster, node }), &mut parcel);
                wish.tell(state, settings(Some(node)), &mut parcel);
            }
            while parcel.room() > 0
                && let Some(group) = groups.pop_front()
            {
                wish.tell(state, Subject::Group(group), &mut parcel);
            }
            let room = parcel.room();
            if let Some(mut walk) = scan.take_if(|_| room > 0) {
                let more = walk.step(state, room, |id, shard| {
                    let covers = wish.covers(shard);
                    if covers {
                        parcel.add_shard(id, shard);
                    }
                    covers
                });
                *scan = more.then_some(walk);
            }
        });
        if scan.is_none() {
            parcel.completes = Some(*revision);
            self.wish.after = *revision;
            self.stage = Stage::Following;
        }
        (parcel.reset || parcel.completes.is_some() || !parcel.is_empty()).then_some(parcel)
    }

    /// What changed since the watcher was last told, or as much of it as goes into one message. `None`: it is not known
    /// any more.
    fn news(&mut self) -> Option<Parcel> {
        let placement = self.context.placement();
        if self.owed.subjects.is_empty() {
            let Wish {
                cluster,
                after,
                only,
            } = self.wish;
            self.owed = placement.since(after, Interest { cluster, only }, CHANGES_MAX)?;
        }
        let mut parcel = Parcel::with_room(TOGETHER_MAX);
        placement.read(|state| {
            while parcel.room() > 0
                && let Some(subject) = self.owed.subjects.pop_front()
            {
                self.wish.tell(state, subject, &mut parcel);
            }
        });
        // Who resumes after a part of it gets all of it again.
        if self.owed.subjects.is_empty() {
            parcel.completes = Some(self.owed.revision);
            self.wish.after = self.owed.revision;
        }
        Some(parcel)
    }
}

impl Wish {
    fn covers(&self, shard: &Shard) -> bool {
        self.only.is_none_or(|node| shard.slot(node).is_some())
    }

    /// Adds a thing as it is now, if it concerns the watcher. A shard must be one that does or did.
    fn tell(&self, state: &State, subject: Subject, parcel: &mut Parcel) {
        match subject {
            Subject::Config(scope) => {
                let is_of_other = self
                    .only
                    .zip(scope.node)
                    .is_some_and(|(own, its)| own != its);
                if let Some(config) = state.config(scope).filter(|_| !is_of_other) {
                    parcel.add(Change::Config(translate::config(scope, config)));
                }
            }
            Subject::Node(key) => parcel.add(match state.node(key) {
                Some(node) => Change::Node(translate::node(node)),
                None => Change::RemovedNode(key.node.0),
            }),
            Subject::Group(id) => parcel.add(match state.group(id) {
                Some(group) => Change::Group(translate::group(state, group)),
                None => Change::RemovedGroup(id.0),
            }),
            Subject::Shard(id) => match state.shard(id) {
                Some(shard) if self.covers(shard) => parcel.add_shard(id, shard),
                // Also where its whole group is gone by now: that may be told in a later message, and who says that it
                // has acted on this one is taken to have given up what it lost.
                _ => parcel.add(Change::RemovedShard(translate::shard_id(id))),
            },
        }
    }
}
