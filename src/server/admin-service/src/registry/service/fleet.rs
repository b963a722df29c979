//! Operations on all brokers of a cluster: counters, broadcasts and rolling restarts.

use super::{Registry, or_default};
use frontend::audit::{audit_change, wording};
use placement_model::entity::{BrokerId, BrokerKey, ClusterId, Liveness};
use placement_service::names::{ClusterName, SessionName, broker_id};
use placement_service::{Result, Versioned};
use registry::entity::{Ack, Millis, RestartMode};
use registry::{Command, TIMEOUT_MAX};
use std::time::Duration;

/// Default time for brokers to acknowledge a broadcast.
const BROADCAST_MS: Millis = 30_000;
/// Default time limit for restarting one broker.
const RESTART_MS: Millis = 600_000;

pub struct Fleet<'a> {
    pub(super) registry: Registry<'a>,
}

impl Fleet<'_> {
    /// Adds to a counter, if it has the `expected` value. Returns the new value.
    pub async fn add(
        self,
        cluster: &ClusterName,
        name: String,
        add: i64,
        expected: Option<i64>,
    ) -> Result<Versioned<i64>> {
        let what = (self.registry.audits_all)
            .then(|| format!("add {add} to counter {name:?} of {cluster}"));
        let command = |cluster| Command::Add {
            cluster,
            name,
            add,
            expected,
        };
        self.registry.change(what, cluster, command).await
    }

    /// Starts a broadcast, and returns its id. A `timeout` of 0 selects the default.
    pub async fn publish(
        self,
        cluster: &ClusterName,
        (subject, payload): (String, String),
        timeout: Millis,
    ) -> Result<Versioned<u64>> {
        // The payload may be secret, so it is not audited.
        let what = format!("publish {subject:?} to {cluster}");
        let timeout = or_default(timeout, BROADCAST_MS);
        let command = |cluster| Command::Publish {
            cluster,
            subject,
            payload,
            timeout,
        };
        self.registry.change(Some(what), cluster, command).await
    }

    pub async fn acknowledge(self, session: &SessionName, broadcast: u64, ack: Ack) -> Result<u64> {
        let command = |cluster| Command::Acknowledge {
            cluster,
            node: session.broker,
            epoch: session.epoch,
            broadcast,
            ack,
        };
        Ok((self
            .registry
            .change::<()>(None, &session.cluster, command)
            .await?)
            .1)
    }

    /// Starts a rolling restart of `brokers`, or of all if that is empty, and returns its id. A `timeout` of 0 selects
    /// the default. Unless it is forced, it waits while shards need its first broker.
    pub async fn start_restart(
        self,
        cluster: &ClusterName,
        brokers: &[u32],
        timeout: Millis,
        mode: RestartMode,
    ) -> Result<Versioned<u64>> {
        let is_forced = mode == RestartMode::Forced;
        let manner = if is_forced { ", by force" } else { "" };
        let what = format!(
            "restart {} of {cluster}, one after the other{manner}",
            wording::nodes(brokers)
        );
        let nodes = (brokers.iter().copied().map(broker_id)).collect::<Result<Vec<_>>>()?;
        let starting = async {
            let cluster = self.registry.store.cluster(cluster).await?;
            if let RestartMode::Soak(soak) = mode {
                return self.queue_with_soak(cluster, nodes, timeout, soak).await;
            }
            let timeout = or_default(timeout, RESTART_MS);
            let first = nodes.first().copied();
            let command = if is_forced || self.blocker(cluster, first).await?.is_some() {
                Command::QueueRestart {
                    cluster,
                    nodes,
                    timeout,
                    is_forced,
                }
            } else {
                Command::StartRestart {
                    cluster,
                    nodes,
                    timeout,
                }
            };
            self.registry.propose(command).await
        };
        audit_change(&what, starting).await
    }

    async fn queue_with_soak(
        &self,
        cluster: ClusterId,
        nodes: Vec<BrokerId>,
        timeout: Millis,
        soak: Millis,
    ) -> Result<Versioned<u64>> {
        // The broker needs the rest to stop and to return.
        let needed = soak.saturating_mul(2);
        let timeout = or_default(timeout, RESTART_MS.max(needed));
        let time = |ms| humantime::format_duration(Duration::from_millis(ms));
        let invalid = |message| Err(placement_model::Rejection::Invalid(message).into());
        if needed > TIMEOUT_MAX {
            return invalid(format!(
                "a soak time can be at most {}",
                time(TIMEOUT_MAX / 2)
            ));
        }
        if timeout < needed {
            let (soak, needed) = (time(soak), time(needed));
            return invalid(format!(
                "a soak time of {soak} needs a broker timeout of at least {needed}"
            ));
        }
        let command = Command::QueueRestartWithSoak {
            cluster,
            nodes,
            timeout,
            soak,
        };
        self.registry.propose(command).await
    }

    /// Why a broker, by default the first that serves, must not be stopped now.
    async fn blocker(
        &self,
        cluster: ClusterId,
        broker: Option<BrokerId>,
    ) -> Result<Option<String>> {
        let unresponsive = self.registry.leader.unresponsive_brokers(cluster).await?;
        Ok(self.registry.store.raft.published.placement.read(|state| {
            let mut serving = state
                .brokers(cluster)
                .filter(|known| known.liveness == Liveness::Serving);
            let node = broker.or_else(|| Some(serving.next()?.id))?;
            Some(
                scheduler::restart_blocker(
                    state,
                    BrokerKey { cluster, node },
                    &unresponsive.down(state),
                )?
                .to_string(),
            )
        }))
    }

    pub(crate) async fn stop_restart(
        self,
        cluster: &ClusterName,
        restart: u64,
        reason: String,
    ) -> Result<u64> {
        let what = format!("stop restart {restart} of {cluster}");
        let command = |cluster| Command::StopRestart {
            cluster,
            restart,
            reason,
        };
        Ok((self
            .registry
            .change::<()>(Some(what), cluster, command)
            .await?)
            .1)
    }
}
