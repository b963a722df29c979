//! Cluster-wide operations: counters, broadcasts and rolling restarts.

use super::{Broadcast, Entry, Event, Filter, Registry, Restart, Update, coordination, entry};
use crate::broker::Broker;
use crate::client::CallOptions;
use crate::{Error, cluster};
use protocol::placement::v1::{
    AcknowledgeRequest, AddCounterRequest, Kind, ListRegistryRequest, PublishRequest, Session,
    StartRestartRequest, StopRestartRequest,
};
use std::collections::BTreeMap;
use std::time::Duration;

impl Registry {
    /// Adds to a counter and returns the new value. Counters start at 0.
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`]: the addition may have been applied.
    pub async fn add(&self, counter: &str, add: i64) -> Result<i64, Error> {
        self.count(counter, add, None).await
    }

    /// Adds to a counter if its value is `expected`.
    ///
    /// # Errors
    /// [`Error::Refused`] with [`Code::Aborted`](crate::Code::Aborted) if the value differs.
    pub async fn add_if(&self, counter: &str, add: i64, expected: i64) -> Result<i64, Error> {
        self.count(counter, add, Some(expected)).await
    }

    async fn count(&self, counter: &str, add: i64, expected: Option<i64>) -> Result<i64, Error> {
        let message = AddCounterRequest {
            cluster: self.name(),
            name: counter.to_owned(),
            add,
            expected,
        };
        let pending = self.client.call(
            CallOptions::AT_MOST_ONCE,
            message,
            |channel, request| async move { coordination(channel).add_counter(request).await },
        );
        Ok(pending.await?.value)
    }

    /// Broadcasts a message to all brokers of the cluster and returns the broadcast's id. They have `time` to
    /// acknowledge it.
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`]: it may have been published.
    pub async fn publish(
        &self,
        subject: &str,
        payload: &str,
        time: Duration,
    ) -> Result<u64, Error> {
        let message = PublishRequest {
            cluster: self.name(),
            subject: subject.to_owned(),
            payload: payload.to_owned(),
            timeout_ms: u64::try_from(time.as_millis()).unwrap_or(u64::MAX),
        };
        let pending = self.client.call(
            CallOptions::AT_MOST_ONCE,
            message,
            |channel, request| async move { coordination(channel).publish(request).await },
        );
        Ok(pending.await?.id)
    }

    /// A broadcast with its acknowledgements.
    ///
    /// # Errors
    /// As [`Registry::list`].
    pub async fn broadcast(&self, id: u64) -> Result<Option<Broadcast>, Error> {
        let found = self.find_by_id(Kind::Broadcast, id).await?;
        Ok(found.and_then(|found| match found.entry {
            Some(entry::Entry::Broadcast(broadcast)) => Some(broadcast),
            _ => None,
        }))
    }

    /// The results with which brokers have [answered](crate::broker::BroadcastRequest::answer) a broadcast, by broker
    /// id.
    ///
    /// # Errors
    /// As [`Registry::list`].
    pub async fn broadcast_results(&self, id: u64) -> Result<BTreeMap<u32, String>, Error> {
        let message = ListRegistryRequest {
            cluster: self.name(),
            filter: Some(by_id(Kind::Broadcast, id)),
            ..Default::default()
        };
        let pending = self.client.call(
            CallOptions::IDEMPOTENT,
            message,
            |channel, request| async move { coordination(channel).list_registry(request).await },
        );
        let receipts = match pending.await?.entries.pop().and_then(|found| found.entry) {
            Some(entry::Entry::Broadcast(broadcast)) => broadcast.receipts,
            _ => Vec::new(),
        };
        let answered = receipts
            .into_iter()
            .filter(|receipt| !receipt.result.is_empty());
        Ok(answered
            .map(|receipt| (receipt.node, receipt.result))
            .collect())
    }

    /// Acknowledges a broadcast for a broker, with success or an error message.
    ///
    /// # Errors
    /// [`Error::Refused`], also after the broadcast has timed out, and [`Error::Unavailable`].
    pub async fn acknowledge(
        &self,
        broker: &Broker,
        broadcast: u64,
        done: Result<(), String>,
    ) -> Result<(), Error> {
        let cluster::IsrMember { node, epoch } = broker.member();
        let message = AcknowledgeRequest {
            session: Some(Session {
                cluster: self.name(),
                node,
                epoch,
            }),
            broadcast,
            error: done.err().unwrap_or_default(),
            ..Default::default()
        };
        // Idempotent: the first acknowledgement wins.
        let pending = self.client.call(
            CallOptions::IDEMPOTENT,
            message,
            |channel, request| async move { coordination(channel).acknowledge(request).await },
        );
        pending.await.map(drop)
    }

    /// Starts a rolling restart of `nodes`, or of all serving brokers if that is empty. Each may take `node_time`.
    /// Returns the restart's id.
    ///
    /// # Errors
    /// [`Error::Refused`], also while another restart runs.
    pub async fn start_restart(&self, nodes: Vec<u32>, node_time: Duration) -> Result<u64, Error> {
        let message = StartRestartRequest {
            cluster: self.name(),
            nodes,
            node_timeout_ms: u64::try_from(node_time.as_millis()).unwrap_or(u64::MAX),
            ..Default::default()
        };
        let pending = self.client.call(
            CallOptions::AT_MOST_ONCE,
            message,
            |channel, request| async move { coordination(channel).start_restart(request).await },
        );
        Ok(pending.await?.id)
    }

    /// Waits until a rolling restart reaches `broker`. The broker should then call [`Broker::shut_down`], exit and be
    /// restarted.
    ///
    /// # Errors
    /// [`Error::Refused`].
    pub async fn turn_to_restart(&self, broker: &Broker) -> Result<(), Error> {
        let cluster::IsrMember { node, epoch } = broker.member();
        let mut watcher = self.watch(Filter {
            kinds: vec![Kind::Restart.into()],
            node,
            ..Filter::default()
        });
        let is_turn = |found: &Entry| match &found.entry {
            Some(entry::Entry::Restart(restart)) => (restart.node, restart.epoch) == (node, epoch),
            _ => false,
        };
        loop {
            let has_come = match watcher.next().await? {
                Update::Everything { entries, .. } => entries.iter().any(is_turn),
                Update::Changed {
                    event: Event::Set(found),
                    ..
                } => is_turn(&found),
                Update::Changed { .. } => false,
            };
            if has_come {
                return Ok(());
            }
        }
    }

    /// The status of a rolling restart.
    ///
    /// # Errors
    /// As [`Registry::list`].
    pub async fn restart(&self, id: u64) -> Result<Option<Restart>, Error> {
        let found = self.find_by_id(Kind::Restart, id).await?;
        Ok(found.and_then(|found| match found.entry {
            Some(entry::Entry::Restart(restart)) => Some(restart),
            _ => None,
        }))
    }

    /// Stops a rolling restart. The broker that is currently restarting finishes.
    ///
    /// # Errors
    /// [`Error::Refused`] and [`Error::Unavailable`].
    pub async fn stop_restart(&self, id: u64, reason: &str) -> Result<(), Error> {
        let message = StopRestartRequest {
            cluster: self.name(),
            id,
            reason: reason.to_owned(),
        };
        let pending = self.client.call(
            CallOptions::AT_MOST_ONCE,
            message,
            |channel, request| async move { coordination(channel).stop_restart(request).await },
        );
        pending.await.map(drop)
    }

    async fn find_by_id(&self, kind: Kind, id: u64) -> Result<Option<Entry>, Error> {
        Ok(self.list(by_id(kind, id)).await?.into_iter().next())
    }
}

fn by_id(kind: Kind, id: u64) -> Filter {
    Filter {
        kinds: vec![kind.into()],
        name: id.to_string(),
        ..Filter::default()
    }
}
