//! Splits, merges, rolls and deletes the shards of elastic groups, for administrators and for the shards' leaders.

use crate::controller::calls;
use crate::leader::Leader;
use crate::names::{ClusterName, SessionName, ShardName, find_group, missing};
use crate::store::Store;
use crate::{Result, Versioned};
use conventions::refusal::STILL_HELD;
use frontend::audit::audit_change;
use frontend::error::{Outcome, ServiceError};
use futures::future::try_join_all;
use placement_model::entity::{GroupId, Lineage, Phase, Reshard, ShardId};
use placement_model::unlogged::requests::Resharding;
use placement_model::{Command, Missing, Rejection, SealReport, Session, State, counted};
use scheduler::Preparation;
use std::time::Duration;

/// How long a response waits for the children.
const SEAL_WAIT: Duration = Duration::from_secs(1);
/// How long a deletion waits for a consumer to release a shard; a few of their heartbeats.
const RELEASE_WAIT: Duration = Duration::from_secs(2);
/// The commands that a deletion proposes at a time. It needs a few for each consumer group.
const COMMANDS_IN_FLIGHT_MAX: usize = 64;

#[derive(Clone, Copy)]
pub struct Elastic<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) leader: Leader<'a>,
}

/// A shard, and the broker that claims to lead it.
pub struct Led {
    pub leader: SessionName,
    pub shard: ShardId,
    pub epoch: u64,
}

impl Elastic<'_> {
    /// Returns the children; none while the parents are still sealing.
    pub async fn reshard(
        self,
        cluster: &ClusterName,
        name: &str,
        Resharding { parents, children }: Resharding,
    ) -> Result<Versioned<Vec<u32>>> {
        let what = format!(
            "turn {} of group {name:?} of {cluster}, from {:?}, into {children}",
            counted(parents.len(), "shard"),
            parents.first().unwrap_or(&0)
        );
        let resharding = async {
            let find = |state: &State, cluster| {
                let group = find_group(state, cluster, name)?.id;
                let unknown = parents
                    .iter()
                    .find(|&&number| state.shard(ShardId { group, number }).is_none());
                unknown.map_or(Ok(group), |number| {
                    Err(missing(format_args!("shard {name}/{number}")))
                })
            };
            let (group, _) = self.store.read_cluster(cluster, find).await?;
            self.change(
                group,
                Reshard {
                    parents,
                    children,
                    reason: "an administrator asked for it".to_owned(),
                },
                None,
            )
            .await
        };
        audit_change(&what, resharding).await
    }

    pub async fn roll(self, led: Led) -> Result<Versioned<Vec<u32>>> {
        let change = Reshard {
            parents: vec![led.shard.number],
            children: 1,
            reason: format!("broker {} asked for it", led.leader.broker),
        };
        let session = self.store.session(&led.leader).await?;
        self.change(led.shard.group, change, Some((session, led.epoch)))
            .await
    }

    async fn change(
        self,
        group: GroupId,
        change: Reshard,
        broker: Option<(Session, u64)>,
    ) -> Result<Versioned<Vec<u32>>> {
        let store = self.store;
        let local = store.local();
        let parent = ShardId {
            group,
            number: change.parents.first().copied().unwrap_or_default(),
        };
        // Read first, because a sealed shard can be deleted at once. `apply` has the better errors.
        let (range, _) = store
            .read(|state| Ok(state.joint_range(group, &change.parents)))
            .await?;
        let revision = store
            .change(Command::Reshard(group, change, broker))
            .await?;
        let range = range?;
        let mut changes = local.subscribe();
        store.read_at(revision, |_| ()).await?;
        let is_sealing = |state: &State| state.lineage(parent).and_then(Lineage::pending).is_some();
        let sealed = async { while local.read(is_sealing) && changes.changed().await.is_ok() {} };
        let _ = store
            .deadline
            .no_later_than(SEAL_WAIT)
            .within(&store.raft.abort, sealed)
            .await;
        local.read(
            |state| match state.lineage(parent).map(|lineage| &lineage.phase) {
                Some(Phase::Open) => {
                    Err(Rejection::Waiting("the new shards cannot be placed".to_owned()).into())
                }
                Some(Phase::Sealing(..)) => Ok((Vec::new(), revision)),
                Some(Phase::Sealed(_)) | None => {
                    let children = state
                        .ranges(group)
                        .filter(|(_, open)| open.overlap(range) > 0);
                    Ok((
                        children.map(|(number, _)| number).collect(),
                        state.revision(),
                    ))
                }
            },
        )
    }

    pub(crate) async fn seal(self, led: Led, shard_epoch: u64, end: u64) -> Result<u64> {
        let leader = self.store.session(&led.leader).await?;
        self.store
            .change(Command::Seal(SealReport {
                leader,
                shard: led.shard,
                leader_epoch: led.epoch,
                shard_epoch,
                end,
            }))
            .await
    }

    pub async fn delete(self, name: &ShardName) -> Result<u64> {
        let deleting = async {
            let id = self.store.shard(name).await?;
            self.delete_in_order(id, None).await
        };
        audit_change(&format!("delete {name}"), deleting).await
    }

    /// Deletes a shard as [`scheduler::prepare_deletion`] describes. A refusal leaves every offset as it was.
    async fn delete_in_order(self, id: ShardId, broker: Option<(Session, u64)>) -> Result<u64> {
        let store = self.store;
        let deletion = Command::DeleteShard(id, broker);
        let Preparation { transfers, skips } = self
            .unless_held(RELEASE_WAIT, |state| scheduler::prepare_deletion(state, id))
            .await?;
        if transfers.is_empty() && skips.is_empty() {
            return store.change(deletion).await;
        }
        match self.propose_all(&transfers).await {
            Err(ServiceError::Placement(rejection)) => return Err(still_held(rejection)),
            result => result?,
        }
        let finishing = async {
            self.propose_all(&skips).await?;
            store.raft.read_barrier(store.deadline).await?;
            // Only a member that has joined or left since the transfers makes this wait.
            self.unless_held(RELEASE_WAIT, |state| {
                scheduler::deletion_blocker(state, id).map_or(Ok(()), Err)
            })
            .await?;
            store.change(deletion).await
        };
        // Offsets may have moved by now, so no error may say that nothing has changed.
        finishing.await.map_err(|error| match error {
            ServiceError::Placement(Rejection::Unknown(Missing::Shard(gone))) if gone == id => {
                error
            }
            _ => ServiceError::TimedOut(Outcome::Unknown),
        })
    }

    async fn propose_all(self, commands: &[Command]) -> Result<()> {
        let propose = async |command: &Command| match self.store.change(command.clone()).await {
            // Its consumer group was deleted meanwhile.
            Err(ServiceError::Placement(Rejection::Unknown(_))) => Ok(()),
            result => result.map(drop),
        };
        for batch in commands.chunks(COMMANDS_IN_FLIGHT_MAX) {
            try_join_all(batch.iter().map(propose)).await?;
        }
        Ok(())
    }

    /// Repeats `attempt` after each change of the state, for at most `time`, while it names a consumer group.
    async fn unless_held<T>(
        self,
        time: Duration,
        attempt: impl Fn(&State) -> std::result::Result<T, &str>,
    ) -> Result<T> {
        let store = self.store;
        let mut changes = store.local().subscribe();
        let deadline = store.deadline.no_later_than(time);
        loop {
            let found = store
                .local()
                .read(|state| attempt(state).map_err(str::to_owned));
            let name = match found {
                Ok(value) => return Ok(value),
                Err(name) => name,
            };
            let changed = deadline.within(&store.raft.abort, changes.changed()).await;
            if !matches!(changed, Ok(Ok(()))) {
                return Err(still_held(format_args!(
                    "a member of consumer group {name} has to poll again, or to be evicted"
                )));
            }
        }
    }

    pub async fn expire(self, led: Led, newer_bytes: u64) -> Result<u64> {
        let session = self.store.session(&led.leader).await?;
        let is_own = |state: &State| {
            crate::names::is_in_cluster(state, led.shard, session.node.cluster)
                && state.lineage(led.shard).is_some()
        };
        let request = calls::newer_bytes(session.node.cluster, led.shard);
        if newer_bytes > 0
            && (!self.store.local().read(is_own) || self.leader.ask(request).await? < newer_bytes)
        {
            return Err(Rejection::Waiting(format!(
                "the shard's descendants hold less than {newer_bytes} bytes"
            ))
            .into());
        }
        let leads = |state: &State| {
            let holder = state
                .shard(led.shard)
                .and_then(|shard| Some((shard.acting_leader()?, shard.leader_epoch)));
            Ok(is_own(state)
                && holder.is_some_and(|(leader, epoch)| {
                    (leader.node, leader.epoch, epoch)
                        == (session.node.node, session.epoch, led.epoch)
                }))
        };
        // `apply` refuses anyone else, who must not move offsets either.
        let broker = Some((session, led.epoch));
        if self.store.read(leads).await?.0 {
            return self.delete_in_order(led.shard, broker).await;
        }
        self.store
            .change(Command::DeleteShard(led.shard, broker))
            .await
    }

    /// Why a shard is, or is not, split or merged. `None` unless its group is elastic.
    pub(crate) async fn explain(self, id: ShardId) -> Option<String> {
        let lineage = self
            .store
            .local()
            .read(|state| state.lineage(id).cloned())?;
        let now = match lineage.phase {
            Phase::Sealed(_) => "it is sealed".to_owned(),
            Phase::Sealing(_, change) => format!("it is sealing because {}", change.reason),
            Phase::Open => {
                let status = self.leader.ask(calls::scaling_status(id)).await;
                status
                    .ok()
                    .flatten()
                    .unwrap_or_else(|| "its load is unknown".to_owned())
            }
        };
        Some(format!("it exists because {}; {now}", lineage.reason))
    }
}

/// The refusal of a deletion that can be repeated soon.
fn still_held(cause: impl std::fmt::Display) -> ServiceError {
    Rejection::Waiting(format!("{STILL_HELD}: {cause}")).into()
}
