//! What only the Raft leader knows: leases, heartbeats and log ends. The leader may be this member.

use super::store::accepted;
use crate::Result;
use crate::controller::Controller;
use crate::controller::calls::{self, Call};
use crate::unresponsive::UnresponsiveBrokers;
use config::PlacementConfig;
use frontend::error::{Outcome, ServiceError};
use frontend::raft::peers::BROKERS;
use frontend::raft::reply::typed;
use frontend::raft::write::{is_between_leaders, permitted};
use frontend::raft::{Deadline, Raft, last_known, not_applied};
use placement_model::entity::{Broker, BrokerEpoch, BrokerId, ClusterId, ShardId};
use placement_model::unlogged::edit::PartialUpdate;
use placement_model::unlogged::health::Readiness;
use placement_model::unlogged::liveness::{Heartbeat, HeartbeatAck, LastHeartbeat};
use placement_model::{LogReport, Rejection};
use state_machine::machine::decode_reply;
use state_machine::placement::messages::{BrokerRequest, BrokerResponse, ReadinessQuery};
use state_machine::placement::{decode_peer_message, encode_peer_message};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// Retry interval while there is no leader. A leader change ends it early.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The times of a broker's lease, in milliseconds.
pub struct LeaseTimes {
    pub lease: u32,
    pub heartbeat: u32,
    /// The margin that brokers subtract from their lease: [`PlacementConfig::drift`], capped to leave time for the next
    /// heartbeat. The center always waits out the full drift.
    pub drift: u32,
}

#[derive(Clone, Copy)]
pub struct Leader<'a> {
    pub(crate) raft: &'a Raft,
    pub(crate) controller: &'a Controller,
    pub(crate) config: &'a PlacementConfig,
    pub(crate) deadline: Deadline,
}

impl Leader<'_> {
    pub(crate) fn lease_times(self) -> LeaseTimes {
        let ms = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        LeaseTimes {
            lease: ms(self.config.lease),
            heartbeat: ms(self.config.heartbeat),
            drift: ms(self.config.drift.min(self.config.lease / 4)),
        }
    }

    /// Renews a broker's lease.
    ///
    /// # Errors
    /// [`Rejection::StaleBrokerEpoch`] or [`ServiceError::NotFound`] if the session has ended; else as for reads.
    pub(crate) async fn renew_lease(self, heartbeat: Heartbeat) -> Result<HeartbeatAck> {
        let acks = self.ask(calls::heartbeats(vec![heartbeat])).await?;
        let unanswered = || ServiceError::internal("the leader acknowledged no heartbeat");
        acks.first().ok_or_else(unanswered)?.ok_or_else(|| {
            let (key, placement) = (heartbeat.session.node, &self.raft.published.placement);
            let node = key.node;
            // The local state may lag the leader's; it only selects the error.
            match placement.read(|state| Some(state.broker(key)?.epoch)) {
                Some(current) => Rejection::StaleBrokerEpoch { node, current }.into(),
                None => ServiceError::NotFound(format!("node {node} is not registered")),
            }
        })
    }

    pub(crate) async fn contacts(self, cluster: ClusterId) -> Result<Contacts> {
        let contacts = self.ask(calls::contacts(cluster)).await?;
        let contacts = contacts.into_iter().map(|contact| {
            let session = contact.heartbeat.session;
            ((session.node.node, session.epoch), contact)
        });
        Ok(Contacts(contacts.collect()))
    }

    pub async fn unresponsive_brokers(self, cluster: ClusterId) -> Result<UnresponsiveBrokers> {
        let unresponsive = self.ask(calls::unresponsive_brokers(cluster)).await?;
        Ok(UnresponsiveBrokers::new(
            self.controller,
            cluster,
            unresponsive,
        ))
    }

    /// What the brokers report about their shards. A new leader waits for their first reports if the result must be
    /// `complete`.
    pub(crate) async fn readiness(self, cluster: ClusterId, complete: bool) -> Result<Readiness> {
        self.ask(calls::readiness(ReadinessQuery { cluster, complete }))
            .await
    }

    /// Lets the leader propose a partial update, and returns its revision.
    pub(crate) async fn update(self, update: PartialUpdate) -> Result<u64> {
        let request = calls::update(Box::new(update), self.raft.signature());
        let leader_deadline = self.deadline.no_later_than(self.raft.leader_wait);
        loop {
            // This waits for a leader, because a missing response to the update may also mean that it was applied.
            self.ask(calls::takes_updates()).await?;
            let reply = self.ask_once(&request).await.ok().flatten();
            let reply = reply.and_then(|reply| decode_reply(reply.into()).ok());
            match reply.ok_or(ServiceError::TimedOut(Outcome::Unknown))? {
                Err(error) if is_between_leaders(&error) => self.pause(leader_deadline).await?,
                reply => return Ok(accepted::<()>(typed(permitted(reply?)?)?)?.1),
            }
        }
    }

    /// The log ends reported for a leaderless shard.
    pub(crate) async fn log_ends(self, shard: ShardId) -> Result<Vec<LogReport>> {
        self.ask(calls::log_ends(shard)).await
    }

    /// Makes a call, and retries it across changes of the leader.
    pub(crate) async fn ask<T>(self, call: Call<T>) -> Result<T> {
        let leader_deadline = self.deadline.no_later_than(self.raft.leader_wait);
        loop {
            if let Some(response) = self.ask_once(&call).await? {
                return Ok(response);
            }
            self.pause(leader_deadline).await?;
        }
    }

    /// Waits before a retry.
    async fn pause(self, leader_deadline: Deadline) -> Result<()> {
        let next_leader = timeout(RETRY_PAUSE, self.raft.handle.leader_changed());
        let waited = leader_deadline.within(&self.raft.abort, next_leader).await;
        waited.map(drop).map_err(|_| ServiceError::NoLeader)
    }

    /// Makes a call once. Returns `None` if there is no leader or it fails.
    pub(crate) async fn ask_once<T>(self, call: &Call<T>) -> Result<Option<T>> {
        if last_known::is_accepted() {
            let result = call.without_leader.ok_or(ServiceError::NoLeader)?;
            return Ok(Some(result()));
        }
        let response = self.send(&call.request).await?;
        response
            .map(|response| call.reader.result(response))
            .transpose()
    }

    async fn send(self, request: &BrokerRequest) -> Result<Option<BrokerResponse>> {
        let asking = async {
            let leader = self.raft.handle.status().leader?;
            if leader == self.raft.identity.node_id {
                return self.controller.handle_request(request).await;
            }
            let response =
                (self.raft.peers).request(leader, BROKERS, &encode_peer_message(request));
            // A leader that hangs never responds, and a heartbeat has to reach its successor at once.
            let replaced = async {
                while self.raft.handle.status().leader == Some(leader) {
                    let _ = timeout(RETRY_PAUSE, self.raft.handle.leader_changed()).await;
                }
            };
            tokio::select! {
                response = response => decode_peer_message(&response.ok()?.ok()?),
                () = replaced => None,
            }
        };
        let response = self.deadline.within(&self.raft.abort, asking).await;
        response.map_err(not_applied)
    }
}

/// The last heartbeats of a cluster's brokers.
pub(crate) struct Contacts(BTreeMap<(BrokerId, BrokerEpoch), LastHeartbeat>);

impl Contacts {
    pub(crate) fn of(&self, broker: &Broker) -> Option<&LastHeartbeat> {
        self.0.get(&(broker.id, broker.epoch))
    }
}
