//! Access to the placement state. Commands go through the leader like other writes; reads use this member's state.

use super::names::{ClusterName, SessionName, ShardName};
use crate::Placement;
use crate::{Result, Versioned};
use consensus::StateMachine;
use frontend::audit::audit_change;
use frontend::error::{Outcome, ServiceError};
use frontend::members::formats::Gate;
use frontend::raft::reply::{FromReply, replies, typed};
use frontend::raft::{Deadline, Interrupted, Raft};
use placement_model::entity::*;
use placement_model::{Command, Reply, Session, State};
use state_machine::machine::{self, Machine};
use state_machine::placement::{PlacementReader, PlacementReply};
use std::time::Duration;

/// The time for a change that a request can do without. An agent gives its whole request two seconds.
const OPTIONAL_CHANGE_TIMEOUT: Duration = Duration::from_secs(1);

/// The shards that still depend on a broker that shuts down.
pub struct Dependents {
    pub leaders: u32,
    pub in_sync: u32,
}

replies! { Reply, Placement:
    () { _ => () }
    ClusterId { Reply::Cluster(id) => id }
    GroupId { Reply::Group(id) => id }
    OperatorId { Reply::Operator(id) => id }
    PlanId { Reply::Plan(id) => id }
    (BrokerEpoch, Liveness) { Reply::Registered { epoch, liveness } => (epoch, liveness) }
    Dependents { Reply::Shutdown { leaders, in_sync } => Dependents { leaders, in_sync } }
    u64 { Reply::Shard { shard_epoch, .. } => shard_epoch }
}

/// One request's access to the state.
#[derive(Clone, Copy)]
pub struct Store<'a> {
    pub raft: &'a Raft,
    pub(crate) gate: &'a Gate,
    pub(crate) is_linearizable: bool,
    pub deadline: Deadline,
}

impl<'a> Store<'a> {
    /// The state as of the latest entry that this member has applied.
    pub(crate) fn local(self) -> &'a PlacementReader {
        &self.raft.published.placement
    }

    /// Reads linearizably. See [`PlacementReader::read`] for the restrictions on `read`.
    pub(crate) async fn read<T>(
        self,
        read: impl FnOnce(&State) -> Result<T>,
    ) -> Result<Versioned<T>> {
        if self.is_linearizable {
            self.raft.read_barrier(self.deadline).await?;
        }
        (self.local()).read(|state| Ok((read(state)?, state.revision())))
    }

    /// Like [`Store::read`], for one cluster.
    pub(crate) async fn read_cluster<T>(
        self,
        cluster: &ClusterName,
        read: impl FnOnce(&State, ClusterId) -> Result<T>,
    ) -> Result<Versioned<T>> {
        self.read(|state| read(state, cluster.find(state)?.id))
            .await
    }

    /// Looks up a cluster linearizably.
    pub async fn cluster(self, name: &ClusterName) -> Result<ClusterId> {
        Ok(self.read_cluster(name, |_, id| Ok(id)).await?.0)
    }

    /// Like [`Store::cluster`], for the frequent requests of programs. Ids are never reused, so a read barrier is
    /// needed only if this member does not know the full name.
    pub async fn known_cluster(self, name: &ClusterName) -> Result<ClusterId> {
        let known = self.local().read(|state| Some(name.find(state).ok()?.id));
        match (name, known) {
            (ClusterName::Full { .. }, Some(id)) => Ok(id),
            _ => self.cluster(name).await,
        }
    }

    pub async fn session(self, name: &SessionName) -> Result<Session> {
        let cluster = self.known_cluster(&name.cluster).await;
        if matches!(cluster, Err(ServiceError::NotFound(_))) {
            self.local().note_unknown_broker();
        }
        let session = Session {
            node: BrokerKey {
                cluster: cluster?,
                node: name.broker,
            },
            epoch: name.epoch,
        };
        self.authorize_session(session).await?;
        Ok(session)
    }

    pub(crate) async fn shard(self, name: &ShardName) -> Result<ShardId> {
        Ok(self.read(|state| Ok(name.find(state)?.0)).await?.0)
    }

    /// Proposes a command whose reply is a `T`. On return it is committed, but this member may not have applied it yet.
    ///
    /// # Errors
    /// [`ServiceError::Placement`] if the command is rejected, which changes nothing; otherwise as for [`Raft::write`].
    pub(crate) async fn propose<T: FromReply<Reply, Placement>>(
        self,
        command: Command,
    ) -> Result<Versioned<T>> {
        self.local().read(|state| state.check_growth(&command))?;
        if let Some(preamble) = self.local().read(|state| state.plan_preamble(&command)) {
            Box::pin(
                self.raft
                    .write(machine::encode_placement(&preamble), self.deadline),
            )
            .await?;
        }
        let encoded = machine::encode_placement(&command);
        let format = Machine::data_format(&encoded);
        if !self.gate.is_open_for(format) {
            Box::pin(self.gate.require(format, self.deadline)).await?;
            // Even a rejected command would raise the format and end downgrades, so it is tried on a copy first.
            self.dry_run(command)?;
        }
        accepted(self.raft.propose(encoded, self.deadline).await?)
    }

    /// Applies a command to a copy of the state, which takes time in proportion to its size.
    pub(crate) fn dry_run(self, command: Command) -> Result<()> {
        let mut copy = self.local().read(State::clone);
        match copy.apply(0, self.raft.handle.time_ms(), command).reply {
            Reply::Refused(rejection) => Err(rejection.into()),
            _ => Ok(()),
        }
    }

    /// Makes assignment shards wait for room, if they could exceed a cap once there are `added` more. If that fails,
    /// the request goes on, and the next one tries again.
    pub(crate) async fn enforce_caps(self, cluster: ClusterId, added: u32) {
        if !self
            .local()
            .read(|state| scheduler::may_exceed_caps(state, cluster, added))
        {
            return;
        }
        let enforcing = self.briefly().change(Command::EnforceCaps(cluster));
        if let Err(reason) = Box::pin(enforcing).await {
            log::warn!(
                "failovers in cluster {} can exceed caps: {reason}",
                cluster.0
            );
        }
    }

    /// The store for a change that the request can do without.
    pub(crate) fn briefly(self) -> Store<'a> {
        let deadline = self.deadline.no_later_than(OPTIONAL_CHANGE_TIMEOUT);
        Store { deadline, ..self }
    }

    /// Proposes a command, and returns only its revision.
    pub(crate) async fn change(self, command: Command) -> Result<u64> {
        Ok(self.propose::<()>(command).await?.1)
    }

    /// Proposes an administrator's command for a cluster, and audits it as `what`. Returns the revision.
    pub(crate) async fn administer(
        self,
        what: String,
        cluster: &ClusterName,
        command: impl FnOnce(&State, ClusterId) -> Result<Command>,
    ) -> Result<u64> {
        let changing = async {
            self.change(self.read_cluster(cluster, command).await?.0)
                .await
        };
        audit_change(&what, changing).await
    }

    /// Runs `read` once this member has applied a committed `revision`.
    pub(crate) async fn read_at<T>(
        self,
        revision: u64,
        read: impl FnOnce(&State) -> T,
    ) -> Result<T> {
        self.until_applied(self.local().reached(revision)).await?;
        Ok(self.local().read(read))
    }

    /// Waits for the effect of a committed command.
    pub async fn until_applied(self, applied: impl Future<Output = ()>) -> Result<()> {
        let waited = self.deadline.within(&self.raft.abort, applied).await;
        waited.map_err(|interrupted| match interrupted {
            Interrupted::TimedOut => ServiceError::TimedOut(Outcome::Unknown),
            Interrupted::Stopping => ServiceError::Stopping(Outcome::Unknown),
        })
    }
}

pub(crate) fn accepted<T: FromReply<Reply, Placement>>(
    placed: PlacementReply,
) -> Result<Versioned<T>> {
    match placed.reply {
        Reply::Refused(rejection) => Err(rejection.into()),
        reply => Ok((typed(reply)?, placed.revision)),
    }
}
