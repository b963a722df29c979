//! Keeps a member serving after it was sent SIGTERM, while the quorum depends on it. The StatefulSet controller ignores
//! the disruption budget, and deletes a ready pod even if one with a lower ordinal is down.

use super::decide::{self, Intent, Need, StopTimer};
use super::{Pod, SURVEY_INTERVAL, SetMember, WaitLog, notices};
use crate::node::inquiry::{Responder, ServerState};
use crate::node::{RunningMember, peer_settings};
use admin_service::members::audit::audited;
use admin_service::members::{Admin, Cluster, MemberRef};
use futures::future::BoxFuture;
use pods::notices::presences;
use pods::surplus::{is_surplus, removable};
use replica::peer::Settings;
use std::sync::Arc;
use tokio::time::{Instant, sleep};

/// Delays the stop of a running member.
pub struct SafeStop {
    member: SetMember,
    settings: Settings,
    cluster: Arc<Cluster>,
    responder: Arc<Responder>,
}

impl SetMember {
    /// Returns `None` unless `set.safe_stop` is on. The result keeps the node's stores open until it is dropped.
    pub fn safe_stop(&self, node: &RunningMember) -> Option<SafeStop> {
        self.config.set.safe_stop.then(|| SafeStop {
            member: self.clone(),
            settings: Settings {
                node_id: node.cluster.node_id,
                ..peer_settings(&self.config, 0, node.tls.peers())
            },
            cluster: Arc::clone(&node.cluster),
            responder: Arc::clone(&node.responder),
        })
    }
}

impl SafeStop {
    /// Resolves when the member may stop.
    pub fn wait(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            *self.responder.state_if_ready.lock() = ServerState::Stopping;
            tokio::select! {
                () = self.poll() => {}
                never = notices::serve_stopping(&self.member) => never,
            }
        })
    }

    async fn poll(&self) {
        let started = Instant::now();
        let mut timer = StopTimer::default();
        let mut wait_log = WaitLog::default();
        loop {
            let need = self.need().await;
            if timer.is_due(need, started.elapsed()) {
                return;
            }
            if need == Need::Needed {
                let text = "not stopping until the other members are a quorum; a second SIGTERM overrides this";
                wait_log.report(text.to_owned());
                if let Some(pod) = &self.member.pod {
                    self.prune(pod).await;
                }
            }
            sleep(SURVEY_INTERVAL).await;
        }
    }

    async fn need(&self) -> Need {
        let status = self.cluster.handle.status();
        if !status.voters.contains(&status.node_id) {
            return Need::Spare;
        }
        let members = self.cluster.published.members.members();
        // A voter without a record gets an empty address, so it counts as one that does not respond.
        let address_of = |id: &u64| {
            members
                .get(*id)
                .map(|member| member.peer_address.clone())
                .unwrap_or_default()
        };
        let addresses: Vec<String> = status
            .voters
            .iter()
            .filter(|id| **id != status.node_id)
            .map(address_of)
            .collect();
        let intent = match &self.member.pod {
            Some(pod) => pod.intent().await,
            None => Intent::Unknown,
        };
        let observations = self.member.survey(&self.settings, &addresses).await;
        let others: Vec<_> = observations
            .iter()
            .map(|observation| (observation.address, observation.peer))
            .collect();
        if decide::can_be_spared(&self.member.address, &others, intent) {
            Need::Spare
        } else if self.responder.is_ready().await {
            Need::Needed
        } else {
            Need::Unready
        }
    }

    /// Removes the members that a scale-down has left behind. The chart's Job does that too, but `helm --wait` and
    /// Argo CD start it only after the update that this member is holding up.
    async fn prune(&self, pod: &Pod) {
        let Some(count) = pod.desired_count().await else {
            return;
        };
        let members = self.cluster.published.members.members();
        let surplus: Vec<&str> = members
            .iter()
            .map(|member| member.peer_address.as_str())
            .filter(|address| is_surplus(&pod.set, count, address))
            .collect();
        let due = removable(&presences(&surplus).await);
        for member in members.iter() {
            if due.contains(&member.peer_address.as_str()) {
                let what = format!(
                    "remove member {}, because the set has shrunk to {count}",
                    member.id
                );
                // The audit log has the result, and the next round tries again.
                let _ = audited(&what, self.cluster.remove(MemberRef::Id(member.id))).await;
            }
        }
    }
}

impl Drop for SafeStop {
    /// However the wait has ended, the others must not count on this member any longer.
    fn drop(&mut self) {
        *self.responder.state_if_ready.lock() = ServerState::Unready;
    }
}
