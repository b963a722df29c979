//! `WatchCluster`: the state of a cluster, then its changes, for as many brokers as there are.
//!
//! Nothing is kept for a watcher but a revision, and what is left to tell of one that changed very much: it takes what
//! changed since whenever its connection can send more. So a slow one delays nobody, and is told once of what changed
//! many times. One that is too slow begins anew.

use super::translate;
use crate::placement::{Delta, Interest, Scan, Subject};
use crate::service::Context;
use crate::service::call::Call;
use crate::service::feed::{Feed, Source, feed};
use prost::Message as _;
use protocol::placement::v1::{Change, WatchClusterResponse, change};
use rustc_hash::FxHashSet;
use scheduler::State;
use scheduler::entity::{ClusterId, ConfigScope, GroupId, NodeId, NodeKey, Shard, ShardId};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Things that one message tells, more or less: what one command changed stays together if it is not very much.
const CHANGES_MAX: usize = 1_000;
/// Things that a message tells at most. That of a shard has some hundred bytes, and many clients take 4 MiB.
const TOGETHER_MAX: usize = 2 * CHANGES_MAX;
/// Bytes of all others after which a message takes no more: a node has some 30 KiB at most, settings have 1 MiB.
const BYTES_MAX: usize = 1024 * 1024;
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
    /// Shards that a watcher of one node was told of, or knows from before.
    known: FxHashSet<ShardId>,
    /// How long it is told nothing now, because it was told of changes a moment ago.
    pause: Duration,
    /// The first such pause.
    pause_min: Duration,
    /// What changed and is not told yet.
    owed: Delta,
    /// Up to this revision the watcher may know shards that `known` does not hold: it was away when they went.
    unsure_until: u64,
}

enum Stage {
    /// The watcher knows the state up to a revision. Which shards that are is found out first, if that matters.
    Resuming(Scan),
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
pub(super) fn watch(context: Arc<Context>, call: Call, wish: Wish) -> Feed<WatchClusterResponse> {
    let revisions = context.placement().subscribe();
    let scan = Scan::new(wish.cluster, None, None);
    let watcher = Watcher {
        context: Arc::clone(&context),
        revisions,
        wish,
        stage: Stage::Resuming(scan),
        known: FxHashSet::default(),
        pause: Duration::ZERO,
        pause_min: pause_of(wish),
        owed: Delta::default(),
        unsure_until: 0,
    };
    feed(context, call, watcher)
}

/// The first pause of a watcher.
fn pause_of(wish: Wish) -> Duration {
    let node = wish.only.map_or(0, |node| node.0);
    NEWS_PAUSE + NEWS_PAUSE_STEP * (node % NEWS_PAUSE_STEPS)
}

impl Source for Watcher {
    type Message = WatchClusterResponse;

    async fn message(&mut self) -> Option<WatchClusterResponse> {
        loop {
            match &mut self.stage {
                Stage::Resuming(_) if self.wish.after == 0 => self.begin(),
                Stage::Resuming(scan) => {
                    let (Some(only), known) = (self.wish.only, &mut self.known) else {
                        self.stage = Stage::Following;
                        continue;
                    };
                    let unsure_until = &mut self.unsure_until;
                    let more = self.context.placement().read(|state| {
                        *unsure_until = state.revision();
                        scan.step(state, usize::MAX, |id, shard| {
                            shard.slot(only).is_some() && known.insert(id)
                        })
                    });
                    if !more {
                        self.stage = Stage::Following;
                    }
                    tokio::task::yield_now().await;
                }
                Stage::Telling { .. } => {
                    if let Some(message) = self.part() {
                        return Some(message);
                    }
                    tokio::task::yield_now().await;
                }
                Stage::Following => {
                    let pause = std::mem::take(&mut self.pause);
                    if !pause.is_zero() {
                        tokio::time::sleep(pause).await;
                    }
                    self.revisions.mark_unchanged();
                    let before = self.wish.after;
                    match self.news() {
                        Some(message) if !message.complete => return Some(message),
                        Some(message) if !message.changes.is_empty() => {
                            self.pause = (pause * 2)
                                .clamp(self.pause_min, self.pause_min * NEWS_PAUSE_GROWTH);
                            return Some(message);
                        }
                        Some(message) if message.revision > before => {
                            tokio::time::sleep(PROGRESS_PAUSE).await;
                            return Some(self.news().unwrap_or(message));
                        }
                        Some(_) => self.revisions.changed().await.ok()?,
                        None => self.begin(),
                    }
                }
            }
        }
    }
}

impl Watcher {
    /// Begins with the whole state.
    fn begin(&mut self) {
        self.known.clear();
        self.unsure_until = 0;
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
    fn part(&mut self) -> Option<WatchClusterResponse> {
        let Watcher {
            context,
            wish,
            stage,
            known,
            ..
        } = self;
        let Stage::Telling {
            revision,
            is_first,
            nodes,
            groups,
            scan,
        } = stage
        else {
            return None;
        };
        let reset = std::mem::take(is_first);
        let mut parcel = Parcel::with_room(CHANGES_MAX);
        context.placement().read(|state| {
            let filter = Filter {
                state,
                wish: *wish,
                is_unsure: false,
            };
            if reset {
                parcel.add(filter.settings(None));
            }
            while parcel.room() > 0
                && let Some(node) = nodes.pop_front()
            {
                parcel.add(filter.node(node));
                parcel.add(filter.settings(Some(node)));
            }
            while parcel.room() > 0
                && let Some(group) = groups.pop_front()
            {
                parcel.add(filter.group(group));
            }
            let room = parcel.room();
            if let Some(mut walk) = scan.take_if(|_| room > 0) {
                let more = walk.step(state, room, |id, shard| {
                    let concerns = wish.only.is_none_or(|node| shard.slot(node).is_some());
                    if concerns {
                        parcel.add(Some(News::Shard(id, shard.clone())));
                        known.extend(wish.only.map(|_| id));
                    }
                    concerns
                });
                *scan = more.then_some(walk);
            }
        });
        let changes = parcel.into_changes();
        let complete = scan.is_none();
        let revision = *revision;
        if complete {
            wish.after = revision;
            *stage = Stage::Following;
        }
        (reset || complete || !changes.is_empty()).then_some(WatchClusterResponse {
            revision: if complete { revision } else { 0 },
            reset,
            complete,
            changes,
        })
    }

    /// What changed since the watcher was last told, or as much of it as goes into one message. `None`: it is not known
    /// any more.
    fn news(&mut self) -> Option<WatchClusterResponse> {
        let Watcher {
            context,
            wish,
            known,
            owed,
            unsure_until,
            ..
        } = self;
        let placement = context.placement();
        if owed.subjects.is_empty() {
            let interest = Interest {
                cluster: wish.cluster,
                only: wish.only,
            };
            *owed = placement.since(wish.after, interest, CHANGES_MAX)?;
        }
        let mut parcel = Parcel::with_room(TOGETHER_MAX);
        parcel.news.reserve(owed.subjects.len().min(TOGETHER_MAX));
        placement.read(|state| {
            let filter = Filter {
                state,
                wish: *wish,
                is_unsure: wish.after < *unsure_until,
            };
            while parcel.room() > 0
                && let Some(subject) = owed.subjects.pop_front()
            {
                parcel.add(filter.change(subject, known));
            }
        });
        // Who resumes after a part of it gets all of it again.
        let complete = owed.subjects.is_empty();
        if complete {
            wish.after = owed.revision;
        }
        Some(WatchClusterResponse {
            revision: if complete { owed.revision } else { 0 },
            reset: false,
            complete,
            changes: parcel.into_changes(),
        })
    }
}

/// What goes into one message.
struct Parcel {
    news: Vec<News>,
    count_max: usize,
    /// Of all but the shards, which are small.
    bytes: usize,
}

impl Parcel {
    fn with_room(count_max: usize) -> Parcel {
        Parcel {
            news: Vec::new(),
            count_max,
            bytes: 0,
        }
    }

    fn add(&mut self, news: Option<News>) {
        if let Some(News::Other(change)) = &news {
            self.bytes += change.encoded_len();
        }
        self.news.extend(news);
    }

    /// How many more there is room for.
    fn room(&self) -> usize {
        match self.bytes < BYTES_MAX {
            true => self.count_max.saturating_sub(self.news.len()),
            false => 0,
        }
    }

    fn into_changes(self) -> Vec<Change> {
        self.news.into_iter().map(News::into_change).collect()
    }
}

/// The things of a cluster as they are now, as far as they concern a watcher.
struct Filter<'a> {
    state: &'a State,
    wish: Wish,
    /// See `Watcher::unsure_until`.
    is_unsure: bool,
}

impl Filter<'_> {
    fn change(&self, subject: Subject, known: &mut FxHashSet<ShardId>) -> Option<News> {
        match subject {
            Subject::Config(scope) => self.config(scope),
            Subject::Node(key) => self.node(key.node),
            Subject::Group(id) => {
                if self.state.group(id).is_none() {
                    known.retain(|shard| shard.group != id);
                }
                self.group(id)
            }
            Subject::Shard(id) => self.shard(id, known),
        }
    }

    /// What a node is told, or the whole cluster.
    fn settings(&self, node: Option<NodeId>) -> Option<News> {
        let cluster = self.wish.cluster;
        self.config(ConfigScope { cluster, node })
    }

    fn config(&self, scope: ConfigScope) -> Option<News> {
        let is_of_other = self.wish.only.is_some() && scope.node.is_some();
        if is_of_other && scope.node != self.wish.only {
            return None;
        }
        let config = translate::config(scope, self.state.config(scope)?);
        Some(News::other(change::Change::Config(config)))
    }

    fn node(&self, node: NodeId) -> Option<News> {
        let key = NodeKey {
            cluster: self.wish.cluster,
            node,
        };
        Some(News::other(match self.state.node(key) {
            Some(node) => change::Change::Node(translate::node(node)),
            None => change::Change::RemovedNode(node.0),
        }))
    }

    fn group(&self, id: GroupId) -> Option<News> {
        Some(News::other(match self.state.group(id) {
            Some(group) => change::Change::Group(translate::group(self.state, group)),
            None => change::Change::RemovedGroup(id.0),
        }))
    }

    /// A shard that never concerned the watcher is not mentioned; nor are those of a removed group.
    fn shard(&self, id: ShardId, known: &mut FxHashSet<ShardId>) -> Option<News> {
        let shard = self.state.shard(id);
        let Some(only) = self.wish.only else {
            return Some(News::Shard(id, shard?.clone()));
        };
        match shard.filter(|shard| shard.slot(only).is_some()) {
            Some(shard) => {
                known.insert(id);
                Some(News::Shard(id, shard.clone()))
            }
            None => {
                let was_known = known.remove(&id) || self.is_unsure;
                was_known.then_some(News::Parted(id))
            }
        }
    }
}

/// A change as it is taken out of the model. What there are thousands of is put into the words of the API later, when
/// nobody waits for the model any more.
enum News {
    Shard(ShardId, Shard),
    Parted(ShardId),
    Other(Box<Change>),
}

impl News {
    fn other(change: change::Change) -> News {
        News::Other(Box::new(told(change)))
    }

    fn into_change(self) -> Change {
        match self {
            News::Shard(id, shard) => told(change::Change::Shard(translate::shard(id, &shard))),
            News::Parted(id) => told(change::Change::RemovedShard(translate::shard_id(id))),
            News::Other(change) => *change,
        }
    }
}

fn told(change: change::Change) -> Change {
    Change {
        change: Some(change),
    }
}
