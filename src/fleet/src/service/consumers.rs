//! What the members of consumer groups do: join, renew their lease, commit and leave.

use super::Result;
use super::leader::Leader;
use super::lookup::check_listener;
use super::names::ConsumerGroupName;
use super::store::Store;
use data_path::error::ServiceError;
use scheduler::controller::Host;
use scheduler::controller::liveness::Heartbeat;
use scheduler::entity::{ClusterId, Node, NodeId, NodeKey, ShardId};
use scheduler::{Command, NewConsumer, OffsetCommit, Rejection, Session, ShardLeader, State};

#[derive(Clone, Copy)]
pub struct Consumers<'a> {
    pub(super) store: Store<'a>,
    pub(super) leader: Leader<'a>,
}

/// A member, with the revisions that it has seen and applied.
#[derive(Clone, Copy)]
pub struct Progress {
    pub member: NodeId,
    pub incarnation: u128,
    pub seen: u64,
    pub applied: u64,
}

/// What a member holds.
pub struct Held<T> {
    pub revision: u64,
    pub lease_ms: u64,
    pub shards: Vec<T>,
}

fn session_of(member: &Node) -> Session {
    Session {
        node: NodeKey {
            cluster: ClusterId::CONSUMERS,
            node: member.id,
        },
        epoch: member.epoch,
    }
}

impl Consumers<'_> {
    /// Returns the member; `None` if it is gone already.
    pub async fn join(
        self,
        name: &ConsumerGroupName,
        incarnation: u128,
        alias: String,
        listener: Option<&str>,
    ) -> Result<Option<NodeId>> {
        let find = |state: &State| {
            let topic = name.topic(state)?;
            check_listener(state, topic.cluster, listener)?;
            Ok(topic.id)
        };
        let (topic, _) = self.store.read(find).await?;
        self.store
            .change(Command::JoinConsumers(NewConsumer {
                topic,
                name: name.name.clone(),
                incarnation,
                alias,
            }))
            .await?;
        Ok(self
            .session(name, incarnation)
            .await?
            .map(|session| session.node.node))
    }

    async fn session(self, name: &ConsumerGroupName, incarnation: u128) -> Result<Option<Session>> {
        let find = |state: &State| {
            let group = state.consumer_group(name.topic(state)?.id, &name.name);
            let mut members = group
                .into_iter()
                .flat_map(|group| state.consumers(group.id));
            Ok(members
                .find(|member| member.incarnation == incarnation)
                .map(session_of))
        };
        Ok(self.store.read(find).await?.0)
    }

    /// Renews a member's lease. `view` gets the leader, the epoch, the offset and the sealed end of each shard that it
    /// holds. Returns `None` if the membership has ended.
    pub async fn renew<T>(
        self,
        name: &ConsumerGroupName,
        progress: Progress,
        listener: Option<&str>,
        view: impl Fn(ShardLeader<'_>, u64, Option<u64>, Option<u64>) -> T,
    ) -> Result<Option<Held<T>>> {
        let read = |state: &State| {
            let topic = name.topic(state)?;
            let found = state
                .consumer_group(topic.id, &name.name)
                .zip(state.consumer(progress.member));
            let found = found.filter(|(group, member)| {
                member.consumes == Some(group.id) && member.incarnation == progress.incarnation
            });
            Ok(found.map(|(group, member)| {
                let all = state.numbered(group.id).zip(state.shards(topic.id));
                let withheld = state.withheld_shards(group);
                let held = all.filter(|((number, own), _)| {
                    !withheld.contains(number)
                        && own
                            .acting_leader()
                            .is_some_and(|holder| holder.node == member.id)
                });
                let shards = held.map(|((number, own), log)| {
                    let id = |group| ShardId { group, number };
                    view(
                        state.leader_of(topic.cluster, id(topic.id), log, listener),
                        own.leader_epoch,
                        state.offset(id(group.id)),
                        log.lineage
                            .as_ref()
                            .and_then(|lineage| lineage.sealed_end()),
                    )
                });
                (
                    session_of(member),
                    Held {
                        revision: state.revision(),
                        lease_ms: 0,
                        shards: shards.collect(),
                    },
                )
            }))
        };
        // An outdated list is safe, because a shard's next holder waits until this one has applied its loss.
        let found = match self.store.local().read(read) {
            Ok(Some(found)) if found.1.revision >= progress.seen => Some(found),
            _ => self.store.read(read).await?.0,
        };
        let Some((session, mut held)) = found else {
            return Ok(None);
        };
        if self.follows_restore(name, progress.seen) {
            held.shards.clear();
            held.revision = progress.seen;
        }
        let heartbeat = Heartbeat {
            session,
            applied_revision: progress.applied,
            config_version: 0,
            load: Default::default(),
        };
        match self.leader.renew_lease(heartbeat).await {
            Ok(ack) => Ok(Some(Held {
                lease_ms: ack
                    .lease_ms
                    .saturating_sub(self.leader.lease_times().drift.into()),
                ..held
            })),
            Err(ServiceError::NotFound(_) | ServiceError::Placement(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Whether members that a backup does not know may still have leases from before its restore.
    fn follows_restore(self, name: &ConsumerGroupName, seen: u64) -> bool {
        let times = self.leader.lease_times();
        let restored_at = |state: &State| {
            Some(
                state
                    .cluster_identity(name.topic(state).ok()?.cluster)?
                    .restored_at,
            )
        };
        self.leader.controller.core.host.now_ms() < u64::from(times.lease) + u64::from(times.drift)
            && self.store.local().read(restored_at) > Some(seen)
    }

    pub async fn commit(
        self,
        name: &ConsumerGroupName,
        incarnation: u128,
        (number, epoch): (u32, u64),
        offset: u64,
    ) -> Result<()> {
        let find = |state: &State| {
            let group = state.consumer_group(name.topic(state)?.id, &name.name);
            // It was deleted, perhaps with an earlier topic of this name.
            let group = group.ok_or(state::kv::Rejection::Deposed)?;
            Ok((group.id, state.revision()))
        };
        // An epoch is at least the revision at which its consumer group was created.
        let group = match self.store.local().read(find) {
            Ok((group, revision)) if revision >= epoch => group,
            _ => self.store.read(find).await?.0.0,
        };
        let commit = OffsetCommit {
            shard: ShardId { group, number },
            incarnation,
            epoch,
            offset,
        };
        match self.store.change(Command::CommitOffset(commit)).await {
            Err(ServiceError::Placement(
                Rejection::StaleLeaderEpoch { .. } | Rejection::Unknown(_),
            )) => Err(state::kv::Rejection::Deposed.into()),
            result => result.map(drop),
        }
    }

    pub async fn leave(self, name: &ConsumerGroupName, incarnation: u128) -> Result<()> {
        let Some(session) = self.session(name, incarnation).await? else {
            return Ok(());
        };
        match self.store.change(Command::FenceNode(session)).await {
            Err(ServiceError::Placement(Rejection::Unknown(_))) => Ok(()),
            result => result.map(drop),
        }
    }
}
