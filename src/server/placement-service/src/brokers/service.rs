//! Lists and changes brokers, for administrators.

use crate::leader::Leader;
use crate::names::{ClusterName, missing};
use crate::store::Store;
use crate::unresponsive::UnresponsiveBrokers;
use crate::{Result, Versioned};
use frontend::audit::{audit_change, wording};
use frontend::error::ServiceError;
use placement_model::entity::*;
use placement_model::unlogged::edit::{BrokerEdit, PartialUpdate};
use placement_model::unlogged::liveness::LastHeartbeat;
use placement_model::{BrokerCounts, Command};
use rest_types::brokers::BrokerStatus;
use serde_json::json;

pub(crate) fn broker_status(broker: &Broker, unresponsive: &UnresponsiveBrokers) -> BrokerStatus {
    let is_expired = unresponsive.contains(broker);
    match broker.liveness {
        Liveness::Removed => BrokerStatus::Removed,
        Liveness::Registered => BrokerStatus::Registered,
        Liveness::Fenced if unresponsive.is_replaced(broker) => BrokerStatus::Fenced,
        Liveness::Serving if unresponsive.is_replaced(broker) => BrokerStatus::Unresponsive,
        Liveness::Fenced if broker.stopping => BrokerStatus::Stopped,
        Liveness::Fenced => BrokerStatus::Fenced,
        Liveness::Serving if broker.stopping && is_expired => BrokerStatus::Stopped,
        Liveness::Serving if broker.stopping => BrokerStatus::Stopping,
        Liveness::Serving if is_expired => BrokerStatus::Unresponsive,
        Liveness::Serving if broker.draining => BrokerStatus::Draining,
        Liveness::Serving => BrokerStatus::Serving,
    }
}

/// A broker with what the state and the Raft leader know about it.
pub struct BrokerInfo<'a> {
    pub broker: &'a Broker,
    pub identity: Option<&'a BrokerIdentity>,
    pub counts: BrokerCounts,
    pub contact: Option<&'a LastHeartbeat>,
    pub status: BrokerStatus,
    /// See [`UnresponsiveBrokers::contains`].
    pub is_expired: bool,
    /// See [`UnresponsiveBrokers::is_frozen`].
    pub is_frozen: bool,
}

/// A change of one broker.
pub enum BrokerChange {
    Edit(BrokerEdit),
    Cordon(bool),
    Drain(bool),
    /// Starts maintenance for this long; 0 ends it.
    Maintenance(Millis),
    Remove {
        force: bool,
    },
}

impl BrokerChange {
    /// The words before the broker in the audit log.
    fn wording(&self) -> String {
        match self {
            BrokerChange::Edit(edit) => {
                let labels = edit
                    .set_labels
                    .iter()
                    .map(|(name, value)| (format!("label {name}"), json!(value)));
                let caps = [
                    ("replica cap", edit.replica_cap),
                    ("leader cap", edit.leader_cap),
                ];
                let caps = caps
                    .into_iter()
                    .filter_map(|(name, cap)| Some((name.to_owned(), json!(cap?))));
                let mut fields =
                    json!({ "weight": edit.weight, "labels": edit.labels, "caps": edit.caps });
                for (name, value) in labels.chain(caps) {
                    fields[name] = if value.is_null() {
                        json!("none")
                    } else {
                        value
                    };
                }
                return format!("set {} for", wording::value(&fields));
            }
            BrokerChange::Cordon(true) => "cordon",
            BrokerChange::Cordon(false) => "uncordon",
            BrokerChange::Drain(true) => "drain",
            BrokerChange::Drain(false) => "undrain",
            BrokerChange::Maintenance(0) => "end the maintenance of",
            BrokerChange::Maintenance(time) => {
                return format!("{} minutes of maintenance for", time.div_ceil(60_000));
            }
            BrokerChange::Remove { force: true } => "remove by force",
            BrokerChange::Remove { force: false } => "remove",
        }
        .to_owned()
    }
}

pub struct Brokers<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) leader: Leader<'a>,
}

impl Brokers<'_> {
    /// The brokers of a cluster, or `only` one of them, which must exist.
    pub async fn list<T>(
        self,
        cluster: &ClusterName,
        only: Option<BrokerId>,
        view: impl Fn(BrokerInfo<'_>) -> T,
    ) -> Result<Versioned<Vec<T>>> {
        let cluster = self.store.cluster(cluster).await?;
        let contacts = self.leader.contacts(cluster).await?;
        let unresponsive = self.leader.unresponsive_brokers(cluster).await?;
        self.store.local().read(|state| {
            let brokers = state.brokers(cluster);
            let brokers = brokers.filter(|broker| only.is_none_or(|id| id == broker.id));
            let views = brokers.map(|broker| {
                let node = broker.id;
                view(BrokerInfo {
                    broker,
                    identity: state.broker_identity(BrokerKey { cluster, node }),
                    counts: state.broker_counts(BrokerKey { cluster, node }),
                    contact: contacts.of(broker),
                    status: broker_status(broker, &unresponsive),
                    is_expired: unresponsive.contains(broker),
                    is_frozen: unresponsive.is_frozen(broker),
                })
            });
            match (views.collect::<Vec<_>>(), only) {
                (views, Some(id)) if views.is_empty() => Err(missing(format_args!("broker {id}"))),
                (views, _) => Ok((views, state.revision())),
            }
        })
    }

    /// Makes the changes in order, and returns the revision of the last.
    pub async fn change(
        self,
        cluster: &ClusterName,
        node: BrokerId,
        changes: impl IntoIterator<Item = BrokerChange>,
    ) -> Result<u64> {
        let mut revision = None;
        for change in changes {
            let what = format!("{} node {node} of {cluster}", change.wording());
            revision = match audit_change(&what, self.change_once(cluster, node, change)).await {
                Err(failure) if revision.is_some() => {
                    return Err(failure.after_changes());
                }
                changed => Some(changed?),
            };
        }
        revision.ok_or(ServiceError::Invalid("the request changes nothing"))
    }

    async fn change_once(
        &self,
        cluster: &ClusterName,
        node: BrokerId,
        change: BrokerChange,
    ) -> Result<u64> {
        let cluster = self.store.cluster(cluster).await?;
        let node = BrokerKey { cluster, node };
        let command = match change {
            BrokerChange::Edit(edit) => {
                let sets_caps =
                    edit.caps.is_some() || edit.replica_cap.or(edit.leader_cap).is_some();
                let revision = self
                    .leader
                    .update(PartialUpdate::Broker(node, edit))
                    .await?;
                if sets_caps {
                    self.store.read_at(revision, |_| ()).await?;
                    self.store.enforce_caps(cluster, 0).await;
                }
                return Ok(revision);
            }
            BrokerChange::Cordon(on) => Command::Cordon { node, on },
            BrokerChange::Drain(on) => Command::Drain { node, on },
            BrokerChange::Maintenance(time) => Command::Maintenance {
                node,
                until: (time > 0).then(|| self.store.raft.handle.time_ms().saturating_add(time)),
            },
            BrokerChange::Remove { force } => Command::Unregister { node, force },
        };
        self.store.change(command).await
    }
}
