//! What the members of consumer groups do: join, renew their lease, commit, seek and leave.

use super::groups::offsets_at;
use crate::Result;
use crate::controller::calls;
use crate::leader::Leader;
use crate::lookup::service::check_listener;
use crate::names::ConsumerGroupName;
use crate::store::Store;
use controller::Host;
use frontend::error::ServiceError;
use placement_model::entity::{BrokerId, GroupId, Millis, ShardId};
use placement_model::unlogged::liveness::Heartbeat;
use placement_model::unlogged::offsets::{Extents, LATEST};
use placement_model::{
    Command, ConsumptionChange, NewConsumer, OffsetCommit, Rejection, Session, ShardLeader, State,
};
use protocol::placement::v1::JoinOptions;
use protocol::placement::v1::join_options::Start;

#[derive(Clone, Copy)]
pub struct Consumers<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) leader: Leader<'a>,
}

/// A member, with the revisions that it has seen and applied.
#[derive(Clone, Copy)]
pub struct Progress {
    pub member: BrokerId,
    pub incarnation: u128,
    pub seen: u64,
    pub applied: u64,
}

/// What a member holds.
pub struct Held<T> {
    pub revision: u64,
    pub topic: GroupId,
    /// See [`placement_model::entity::Consumption::missed`].
    pub missed: Option<u32>,
    /// The heartbeat to pass to [`Consumers::renew`].
    pub heartbeat: Heartbeat,
    pub shards: Vec<T>,
}

/// A member's claim on a shard, with an offset.
pub struct Position {
    pub name: ConsumerGroupName,
    pub incarnation: u128,
    pub number: u32,
    pub epoch: u64,
    pub offset: u64,
}

impl Consumers<'_> {
    /// Returns the member; `None` if it is gone already.
    pub async fn join(
        self,
        name: &ConsumerGroupName,
        incarnation: u128,
        alias: String,
        listener: Option<&str>,
        options: JoinOptions,
    ) -> Result<Option<BrokerId>> {
        let change = ConsumptionChange {
            poll_limit_ms: options.poll_limit_ms,
            expiry_ms: options.expiry_ms,
        };
        change.check()?;

        let find = |state: &State| {
            let topic = name.topic(state)?;
            check_listener(state, topic.cluster, listener)?;
            let is_member = name.find(state).map(|group| {
                state
                    .consumers(group.id)
                    .any(|member| member.incarnation == incarnation)
            });
            Ok((topic.id, is_member))
        };
        let ((topic, found), _) = self.store.read(find).await?;
        let is_member = matches!(found, Ok(true));
        let change = if options.again && found.is_ok() {
            ConsumptionChange::default()
        } else {
            change
        };
        let has_settings = change != ConsumptionChange::default();
        let offsets = match (
            Start::try_from(options.start),
            found.err().filter(|_| !options.again),
        ) {
            (Err(_), _) => return Err(ServiceError::Invalid("the start position is unknown")),
            (Ok(Start::Error), Some(error)) => return Err(error),
            (Ok(Start::Latest), Some(_)) => offsets_at(self.leader, topic, None, LATEST).await?,
            _ => Default::default(),
        };
        if !is_member {
            self.store
                .change(Command::JoinConsumers(NewConsumer {
                    topic,
                    name: name.name.clone(),
                    incarnation,
                    alias,
                    offsets,
                }))
                .await?;
        }
        let failed = |error: ServiceError| {
            if is_member {
                error
            } else {
                error.after_changes()
            }
        };
        let session = self.session(name, incarnation).await.map_err(failed)?;
        let outdated = self.store.local().read(|state| {
            let group = state.group(state.consumer_group(topic, &name.name)?.id)?;
            (has_settings || group.consumption.is_none()).then_some(group.id)
        });
        if let Some(group) = outdated {
            self.store
                .change(Command::SetConsumption(group, change))
                .await
                .map_err(failed)?;
        }
        Ok(session.map(|session| session.node.node))
    }

    async fn session(self, name: &ConsumerGroupName, incarnation: u128) -> Result<Option<Session>> {
        let find = |state: &State| {
            let group = state.consumer_group(name.topic(state)?.id, &name.name);
            let mut members = group
                .into_iter()
                .flat_map(|group| state.consumers(group.id));
            Ok(members
                .find(|member| member.incarnation == incarnation)
                .map(Session::of_consumer))
        };
        Ok(self.store.read(find).await?.0)
    }

    /// `view` gets the leader, the epoch, the offset and the sealed end of each shard that a member holds. Returns
    /// `None` if the membership has ended.
    pub async fn held<T>(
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
                let shards = state.held_shards(group, member.id).filter_map(|(id, own)| {
                    let log_id = ShardId {
                        group: topic.id,
                        ..id
                    };
                    let log = state.shard(log_id)?;
                    let end = log
                        .lineage
                        .as_ref()
                        .and_then(|lineage| lineage.sealed_end());
                    Some(view(
                        state.leader_of(topic.cluster, log_id, log, listener),
                        own.leader_epoch,
                        state.offset(id),
                        end,
                    ))
                });
                let heartbeat = Heartbeat {
                    session: Session::of_consumer(member),
                    applied_revision: progress.applied,
                    config_version: 0,
                    load: Default::default(),
                };
                Held {
                    revision: state.revision(),
                    topic: topic.id,
                    missed: group.consumption.missed,
                    heartbeat,
                    shards: shards.collect(),
                }
            }))
        };
        // An outdated list is safe, because a shard's next holder waits until this one has applied its loss.
        let found = match self.store.local().read(read) {
            Ok(Some(found)) if found.revision >= progress.seen => Some(found),
            _ => self.store.read(read).await?.0,
        };
        let Some(mut held) = found else {
            return Ok(None);
        };
        if self.follows_restore(name, progress.seen) {
            held.shards.clear();
            held.revision = progress.seen;
        }
        Ok(Some(held))
    }

    /// Returns the length of each member's lease, or `None` if its membership has ended.
    pub async fn renew(
        self,
        heartbeats: Vec<Heartbeat>,
        polls: Vec<(BrokerId, Millis)>,
    ) -> Result<Vec<Option<Millis>>> {
        let request = calls::polls(heartbeats, polls);
        let acks = self.leader.ask(request).await?;
        let drift = self.leader.lease_times().drift.into();
        Ok(acks
            .into_iter()
            .map(|ack| Some(ack?.lease_ms.saturating_sub(drift)))
            .collect())
    }

    /// As far as they are known.
    pub async fn extents(self, shards: Vec<ShardId>) -> Result<Extents> {
        let extents = self.leader.ask_once(&calls::extents_of(shards)).await?;
        Ok(extents.unwrap_or_default())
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

    pub async fn commit(self, position: Position) -> Result<()> {
        self.store_offset(position, Command::CommitOffset).await
    }

    /// A `time` replaces the offset. Returns the new one.
    pub async fn seek(self, mut position: Position, time: Option<Millis>) -> Result<u64> {
        if let Some(time) = time {
            let (group, _) = self
                .store
                .read(|state| Ok(position.name.topic(state)?.id))
                .await?;
            let number = position.number;
            let found = match time {
                0 => self
                    .extents(vec![ShardId { group, number }])
                    .await?
                    .pop_first()
                    .map(|(_, extent)| extent.start),
                _ => offsets_at(self.leader, group, Some(number), time)
                    .await?
                    .remove(&number),
            };
            position.offset = found.unwrap_or(0);
        }
        let offset = position.offset;
        self.store_offset(position, Command::SeekOffset).await?;
        Ok(offset)
    }

    async fn store_offset(
        self,
        position: Position,
        command: fn(OffsetCommit) -> Command,
    ) -> Result<()> {
        let Position {
            name,
            incarnation,
            number,
            epoch,
            offset,
        } = position;
        let find = |state: &State| {
            let group = state.consumer_group(name.topic(state)?.id, &name.name);
            // It was deleted, perhaps with an earlier topic of this name.
            let group = group.ok_or(state_machine::kv::Rejection::Deposed)?;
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
        match self.store.change(command(commit)).await {
            Err(ServiceError::Placement(
                Rejection::StaleLeaderEpoch { .. } | Rejection::Unknown(_),
            )) => Err(state_machine::kv::Rejection::Deposed.into()),
            result => result.map(drop),
        }
    }

    pub async fn leave(self, name: &ConsumerGroupName, incarnation: u128) -> Result<()> {
        let Some(session) = self.session(name, incarnation).await? else {
            return Ok(());
        };
        match self.store.change(Command::FenceBroker(session)).await {
            Err(ServiceError::Placement(Rejection::Unknown(_))) => Ok(()),
            result => result.map(drop),
        }
    }
}
