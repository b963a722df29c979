//! `WatchCluster`: a snapshot of a cluster, then its changes, for any number of brokers.
//!
//! A watcher holds only its revision and the unsent rest of a very large change set. It pulls changes whenever its
//! connection can send, so a slow watcher delays no others and gets repeated changes coalesced. One that falls too far
//! behind gets a new snapshot.

mod response;

use crate::brokers::ownership::{has_revocable_key, is_key_revoked};
use crate::controller::Freshness;
use crate::grpc::translate;
use crate::{Placement, Result};
use conventions::labels::REVOKED_PEER_KEY;
use frontend::error::ServiceError;
use frontend::raft::Caller;
use frontend::server::grpc::call::Call;
use frontend::server::grpc::feed::{Source, feed};
use frontend::server::grpc::streaming::Streamed;
use placement_model::entity::{
    BrokerEpoch, BrokerId, BrokerKey, ClusterId, ConfigScope, GroupId, Shard,
};
use placement_model::{COPY_RATE, LAST_CRASH, LAST_OUTAGE, MOVES_PAUSED, RESTART_SOAK, State};
use protocol::Encoded;
use protocol::placement::v1;
use protocol::placement::v1::change::Change;
use response::ResponseBuilder;
use state_machine::auth::{self, AuthReader, ClusterAccess};
use state_machine::placement::{Delta, Interest, PlacementReader, Scan, Subject};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Approximate number of changes per message. The changes of one command stay together unless there are very many.
const CHANGES_MAX: usize = 1_000;
/// Maximum changes per message. A shard takes a few hundred bytes, and many clients accept only 4 MiB.
const MESSAGE_CHANGES_MAX: usize = 2 * CHANGES_MAX;
/// Delay before a progress message after changes that do not concern the watcher, so that one message covers many.
const PROGRESS_PAUSE: Duration = Duration::from_millis(20);
/// Initial pause after sending changes. It doubles while more keep arriving, so that a run of elections produces few
/// messages.
const CHANGE_PAUSE: Duration = Duration::from_millis(5);
/// Staggers the pause by broker id, in this step and modulo `CHANGE_PAUSE_STEPS`. A hundred brokers served at the same
/// moment would delay all other requests.
const CHANGE_PAUSE_STEP: Duration = Duration::from_micros(100);
const CHANGE_PAUSE_STEPS: u32 = 50;
/// The maximum pause, as a multiple of the initial one.
const CHANGE_PAUSE_GROWTH: u32 = 16;

/// The broker settings that the center itself reads or writes.
const OWN_SETTINGS: [&str; 5] = [
    COPY_RATE,
    LAST_CRASH,
    LAST_OUTAGE,
    MOVES_PAUSED,
    RESTART_SOAK,
];

/// What to watch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WatchOptions {
    pub(crate) cluster: ClusterId,
    /// The revision to resume after; 0 starts with a snapshot.
    pub(crate) after: u64,
    /// Limits the watch to the shards with a replica on this broker.
    pub(crate) only: Option<BrokerId>,
    pub(crate) includes_elastic: bool,
    /// Whether it gets [`OWN_SETTINGS`]. A broker that does not know them may pass them on to a program that refuses
    /// them.
    pub(crate) includes_own_settings: bool,
}

struct Watcher {
    placement: Arc<PlacementReader>,
    revisions: watch::Receiver<u64>,
    copy_limiters: watch::Receiver<BTreeMap<BrokerKey, BrokerEpoch>>,
    auth: Arc<AuthReader>,
    /// The users by which the peer keys were sent. `None` at first, when a client that resumes has keys by unknown
    /// ones.
    users: Option<Arc<auth::State>>,
    options: WatchOptions,
    stage: Stage,
    /// The pause before the next message.
    pause: Duration,
    /// The initial pause.
    pause_min: Duration,
    /// Changes not yet sent.
    unsent: Delta,
}

enum Stage {
    /// Sending the snapshot; the changes after its revision follow.
    Snapshot {
        revision: u64,
        is_first: bool,
        nodes: VecDeque<BrokerId>,
        groups: VecDeque<GroupId>,
        scan: Option<Scan>,
    },
    /// Everything up to `options.after` has been sent.
    Following,
}

/// Checks that this member can serve a watch, and passes a read barrier. The member then has every revision that the
/// client can have seen.
pub(crate) async fn admit(
    service: &Placement,
    call: &Call,
    request: &v1::WatchClusterRequest,
) -> Result<ClusterId> {
    if *service.controller.freshness.borrow() == Freshness::Frozen {
        return Err(ServiceError::Behind { leader: None });
    }
    let cluster = translate::cluster_from(request.cluster.clone())?;
    let is_broker = |caller: Arc<Caller>| {
        let access = caller.access(&cluster.to_string());
        access.is_ok_and(|access| access >= ClusterAccess::Broker)
    };
    // A broker must learn of a failover although other clients have used up the memory or the connections.
    if request.only_node != 0 && Caller::current().is_none_or(is_broker) {
        call.exempt_from_budget();
        Caller::acts_as_broker();
    }
    service
        .services(call.deadline())
        .store()
        .cluster(&cluster)
        .await
}

/// Opens a watch stream.
pub(crate) fn watch(
    service: &Placement,
    call: Call,
    options: WatchOptions,
) -> tonic::Response<Streamed<Encoded>> {
    let placement = Arc::clone(&service.raft.published.placement);
    let revisions = placement.subscribe();
    let mut watcher = Watcher {
        placement,
        revisions,
        copy_limiters: service.controller.copy_limiters.subscribe(),
        auth: Arc::clone(&service.raft.published.auth),
        users: None,
        options,
        stage: Stage::Following,
        pause: Duration::ZERO,
        pause_min: initial_pause(options),
        unsent: Delta::default(),
    };
    if options.after == 0 {
        watcher.start_snapshot();
    }
    let freshness = service.controller.freshness.subscribe();
    feed(call, FreshWatcher { watcher, freshness })
}

/// The staggered initial pause of a watcher.
fn initial_pause(options: WatchOptions) -> Duration {
    let node = options.only.map_or(0, |node| node.0);
    CHANGE_PAUSE + CHANGE_PAUSE_STEP * (node % CHANGE_PAUSE_STEPS)
}

/// A watcher, which ends when its member is found not to keep up.
struct FreshWatcher {
    watcher: Watcher,
    freshness: watch::Receiver<Freshness>,
}

impl Source for FreshWatcher {
    type Message = Encoded;

    async fn message(&mut self) -> Result<Option<Encoded>> {
        tokio::select! {
            biased;
            Ok(()) = self.freshness.changed() => Err(ServiceError::Behind { leader: None }),
            message = self.watcher.next_message() => Ok(message.map(ResponseBuilder::finish)),
        }
    }
}

impl Watcher {
    /// Waits for the next message; `None` on shutdown or when the cluster was deleted.
    async fn next_message(&mut self) -> Option<ResponseBuilder> {
        loop {
            if !self.options.includes_own_settings && self.is_copy_limiter() {
                self.options.includes_own_settings = true;
                self.unsent = Delta::default();
                self.start_snapshot();
            }
            if matches!(self.stage, Stage::Snapshot { .. }) {
                let users = match &self.users {
                    Some(users) => Arc::clone(users),
                    None => Arc::clone(self.users.insert(self.auth.known().await)),
                };
                if let Some(response) = self.snapshot_part(&users) {
                    return Some(response);
                }
                tokio::task::yield_now().await;
                continue;
            }
            let pause = std::mem::take(&mut self.pause);
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            let users = self.auth.known().await;
            self.revisions.mark_unchanged();
            let before = self.options.after;
            match self.changes(&users) {
                Some(response) if response.completes.is_none() => return Some(response),
                Some(response) if !response.is_empty() => {
                    self.pause =
                        (pause * 2).clamp(self.pause_min, self.pause_min * CHANGE_PAUSE_GROWTH);
                    return Some(response);
                }
                Some(response) if self.options.after > before => {
                    tokio::time::sleep(PROGRESS_PAUSE).await;
                    return Some(self.changes(&users).unwrap_or(response));
                }
                // The watcher has been sent the removals. It reconnects, and gets NOT_FOUND.
                Some(_) if self.is_deleted() => return None,
                Some(_) => tokio::select! {
                    changed = self.revisions.changed() => changed.ok()?,
                    changed = self.copy_limiters.changed(), if !self.options.includes_own_settings => changed.ok()?,
                    () = self.auth.changed(&users) => {}
                },
                None => self.start_snapshot(),
            }
        }
    }

    /// Whether the watcher's broker has shown by its reports that it knows [`OWN_SETTINGS`].
    fn is_copy_limiter(&mut self) -> bool {
        let cluster = self.options.cluster;
        self.options.only.is_some_and(|node| {
            let key = BrokerKey { cluster, node };
            let epoch = self.copy_limiters.borrow_and_update().get(&key).copied();
            epoch.is_some() && epoch == self.placement.read(|state| Some(state.broker(key)?.epoch))
        })
    }

    fn is_deleted(&self) -> bool {
        let placement = &self.placement;
        placement.read(|it| {
            it.revision() == self.options.after && it.cluster(self.options.cluster).is_none()
        })
    }

    /// Starts sending a snapshot.
    fn start_snapshot(&mut self) {
        let cluster = self.options.cluster;
        self.stage = self.placement.read(|state| Stage::Snapshot {
            revision: state.revision(),
            is_first: true,
            nodes: state.brokers(cluster).map(|node| node.id).collect(),
            groups: state
                .groups()
                .filter(|group| group.cluster == cluster)
                .map(|group| group.id)
                .collect(),
            scan: Some(Scan::new(cluster, None, None)),
        });
    }

    /// Returns the next part of the snapshot; `None` if no shard scanned in this step concerns the watcher.
    fn snapshot_part(&mut self, users: &auth::State) -> Option<ResponseBuilder> {
        let Stage::Snapshot {
            revision,
            is_first,
            nodes,
            groups,
            scan,
        } = &mut self.stage
        else {
            return None;
        };
        let (options, cluster) = (self.options, self.options.cluster);
        let settings = |node| Subject::Config(ConfigScope { cluster, node });
        let mut response = ResponseBuilder::with_room(CHANGES_MAX);
        response.reset = std::mem::take(is_first);
        self.placement.read(|state| {
            if response.reset {
                options.add_subject(state, users, settings(None), &mut response);
            }
            while response.room() > 0
                && let Some(node) = nodes.pop_front()
            {
                options.add_subject(
                    state,
                    users,
                    Subject::Broker(BrokerKey { cluster, node }),
                    &mut response,
                );
                options.add_subject(state, users, settings(Some(node)), &mut response);
            }
            while response.room() > 0
                && let Some(group) = groups.pop_front()
            {
                options.add_subject(state, users, Subject::Group(group), &mut response);
            }
            let room = response.room();
            if let Some(mut walk) = scan.take_if(|_| room > 0) {
                let more = walk.step(state, room, |id, shard| {
                    let covers = options.covers(shard);
                    if covers {
                        response.add_shard(id, shard);
                    }
                    covers
                });
                *scan = more.then_some(walk);
            }
        });
        if scan.is_none() {
            response.completes = Some(*revision);
            self.options.after = *revision;
            self.stage = Stage::Following;
        }
        (response.reset || response.completes.is_some() || !response.is_empty()).then_some(response)
    }

    /// Returns the changes since the last message, as many as fit. `None` if their history is no longer available.
    fn changes(&mut self, users: &Arc<auth::State>) -> Option<ResponseBuilder> {
        let placement = &self.placement;
        if self.unsent.subjects.is_empty() {
            let WatchOptions {
                cluster,
                after,
                only,
                ..
            } = self.options;
            self.unsent = placement.since(after, Interest { cluster, only }, CHANGES_MAX)?;
        }
        let mut response = ResponseBuilder::with_room(MESSAGE_CHANGES_MAX);
        let earlier = self.users.replace(Arc::clone(users));
        placement.read(|state| {
            let rekeyed = self.options.rekeyed(state, earlier.as_deref(), users);
            self.unsent
                .subjects
                .extend(rekeyed.into_iter().map(Subject::Broker));
            while response.room() > 0
                && let Some(subject) = self.unsent.subjects.pop_front()
            {
                self.options
                    .add_subject(state, users, subject, &mut response);
            }
        });
        // The revision advances only with the last part, so a client that resumes earlier gets all parts again.
        if self.unsent.subjects.is_empty() {
            response.completes = Some(self.unsent.revision);
            self.options.after = self.unsent.revision;
        }
        Some(response)
    }
}

impl WatchOptions {
    fn covers(&self, shard: &Shard) -> bool {
        self.only.is_none_or(|node| shard.slot(node).is_some())
            && (self.includes_elastic || shard.lineage.is_none())
    }

    /// The brokers whose peer key is, or may be, another one by these `users` than by the `earlier` ones. Such a change
    /// has no revision.
    fn rekeyed(
        &self,
        state: &State,
        earlier: Option<&auth::State>,
        users: &auth::State,
    ) -> Vec<BrokerKey> {
        if earlier.is_some_and(|earlier| std::ptr::eq(earlier, users)) {
            return Vec::new();
        }
        let cluster = self.cluster;
        let revocable = state
            .brokers(cluster)
            .filter(|broker| has_revocable_key(broker));
        let keys = revocable.map(|broker| BrokerKey {
            cluster,
            node: broker.id,
        });
        let differs = |key: &BrokerKey| {
            earlier.map(|earlier| is_key_revoked(state, earlier, *key))
                != Some(is_key_revoked(state, users, *key))
        };
        keys.filter(differs).collect()
    }

    /// Adds the current state of `subject`, if it concerns the watcher. A shard must be one that concerns it or used
    /// to.
    fn add_subject(
        &self,
        state: &State,
        users: &auth::State,
        subject: Subject,
        response: &mut ResponseBuilder,
    ) {
        match subject {
            Subject::Group(group)
            | Subject::Shard(placement_model::entity::ShardId { group, .. })
                if !self.includes_elastic && state.options(group).is_elastic => {}
            Subject::Config(scope) => {
                let is_of_other = self
                    .only
                    .zip(scope.node)
                    .is_some_and(|(own, its)| own != its);
                if let Some(config) = state.config(scope).filter(|_| !is_of_other) {
                    let mut config = translate::config(scope.node, config);
                    if !self.includes_own_settings {
                        config
                            .values
                            .retain(|name, _| !OWN_SETTINGS.contains(&name.as_str()));
                    }
                    response.add(Change::Config(config));
                }
            }
            Subject::Broker(key) => response.add(match state.broker(key) {
                Some(node) if is_key_revoked(state, users, key) => Change::Node(v1::Node {
                    peer_key: REVOKED_PEER_KEY.to_owned(),
                    ..translate::node(node)
                }),
                Some(node) => Change::Node(translate::node(node)),
                None => Change::RemovedNode(key.node.0),
            }),
            Subject::Group(id) => response.add(match state.group(id) {
                Some(group) => Change::Group(translate::group(state, group)),
                None => Change::RemovedGroup(id.0),
            }),
            Subject::Shard(id) => match state.shard(id) {
                Some(shard) if self.covers(shard) => response.add_shard(id, shard),
                // Send this even if the whole group is gone. That removal may come in a later message, and a broker
                // that acknowledges this one is assumed to have released the shard.
                _ => response.add(Change::RemovedShard(translate::shard_id(id))),
            },
        }
    }
}
