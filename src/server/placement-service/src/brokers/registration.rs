//! A broker's registration: its beginning, its identity, and its orderly end.

use crate::Result;
use crate::clusters::service::Clusters;
use crate::controller::calls;
use crate::leader::Leader;
use crate::names::{ClusterName, SessionName, is_in_cluster};
use crate::store::{Dependents, Store};
use frontend::audit::Line;
use frontend::error::ServiceError;
use frontend::raft::Caller;
use placement_model::entity::{
    Broker, BrokerEpoch, BrokerId, BrokerKey, Caps, ClusterId, IdentityClaim, Liveness,
};
use placement_model::unlogged::crashes::CrashSign;
use placement_model::{Command, Rejection, Session, State};
use registry::entity::Owner;
use std::time::Duration;

/// How long a shutdown request waits for the other brokers to apply the handover. The broker retries after that.
const PROPAGATION_WAIT: Duration = Duration::from_secs(2);
/// How often their progress is polled.
const PROPAGATION_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a registration waits for a crashed run to give up its shards. The broker retries after that.
const REPLACEMENT_WAIT: Duration = Duration::from_millis(500);

pub struct Registered {
    pub node: BrokerId,
    pub epoch: BrokerEpoch,
    pub liveness: Liveness,
    /// Empty until every member supports identities.
    pub(crate) cluster_uuid: String,
}

pub struct Shutdown {
    pub may_stop: bool,
    pub(crate) dependents: Dependents,
    /// The shards with a replica on the broker that have no leader.
    pub(crate) offline_shards: usize,
}

#[derive(Clone, Copy)]
pub struct Registration<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) leader: Leader<'a>,
    pub(crate) clusters: Clusters<'a>,
}

impl Registration<'_> {
    /// Registers the broker that `describe` describes, and creates its cluster if necessary. `claim` is what it knows
    /// of its data directory and login, and `replaces_epoch` the run that it knows to have ended, or 0.
    pub async fn register(
        self,
        (kind, name): (String, String),
        node: BrokerId,
        claim: Option<IdentityClaim>,
        replaces_epoch: BrokerEpoch,
        describe: impl FnOnce(BrokerKey) -> placement_model::Registration,
    ) -> Result<Registered> {
        let full_name = ClusterName::full(kind.clone(), name.clone())?;
        let found = match &claim {
            Some(_) => self.store.cluster(&full_name).await,
            None => self.store.known_cluster(&full_name).await,
        };
        let found = match found {
            Err(ServiceError::NotFound(_)) => None,
            found => Some(found?),
        };
        // A broker whose data belongs elsewhere is refused before its registration can create a cluster.
        if let Some(claim) = &claim {
            if let Some(cluster) = found {
                self.store
                    .authorize_registration(BrokerKey { cluster, node }, &claim.directory)?;
            }
            if let Some(cluster) = found.filter(|_| !claim.cluster_uuid.is_empty()) {
                // So that a rejection can name the UUID to adopt.
                self.clusters.ensure_uuid(cluster).await?;
            }
            let checked =
                (self.store.local()).read(|state| state.check_claim(&kind, &name, node, claim));
            if matches!(checked, Err(Rejection::IdentityMismatch(_))) {
                self.store.local().note_unknown_broker();
            }
            checked?;
        }
        let cluster: ClusterId = match found {
            Some(cluster) => cluster,
            None => self.clusters.find_or_create(kind, name).await?,
        };
        let cluster_uuid = if found.is_none() || claim.is_some() {
            self.clusters.ensure_uuid(cluster).await?
        } else {
            (self.store.local()).read(|state| state.cluster_uuid(cluster).to_owned())
        };
        let described = describe(BrokerKey { cluster, node });
        if let Some(claim) = &claim {
            self.end_crashed_run(&described, claim, replaces_epoch)
                .await;
        }
        let command = Command::RegisterBroker(placement_model::Registration {
            identity: claim.map(Box::new),
            ..described
        });
        let ((epoch, liveness), revision) = self.store.propose(command).await?;
        let registered = |state: &State| {
            state
                .brokers(cluster)
                .find(|broker| broker.epoch == epoch)
                .map(|broker| (broker.id, broker.caps))
        };
        let (node, caps) = self
            .store
            .read_at(revision, registered)
            .await?
            .ok_or_else(|| {
                Rejection::Waiting("the broker was removed while it registered".to_owned())
            })?;
        let key = BrokerKey { cluster, node };
        self.store
            .note_certificate(Session { node: key, epoch })
            .await;
        if caps != Caps::default() {
            self.store.enforce_caps(cluster, 0).await;
        }
        Ok(Registered {
            node,
            epoch,
            liveness,
            cluster_uuid,
        })
    }

    /// Tells the Raft leader that the run with `epoch` has crashed if that is still registered with the same directory,
    /// and waits briefly until the new run can take its place. Otherwise the new run waits for the lease.
    async fn end_crashed_run(
        self,
        new: &placement_model::Registration,
        claim: &IdentityClaim,
        epoch: BrokerEpoch,
    ) {
        let (key, placement) = (new.node, self.store.local());
        let is_in_the_way = |state: &State| {
            let is_old_run =
                |old: &Broker| old.epoch == epoch && old.incarnation != new.incarnation;
            state.broker(key).is_some_and(is_old_run)
                && state
                    .broker_identity(key)
                    .is_some_and(|known| known.directory == claim.directory)
                && !state.may_be_replaced(key)
        };
        // A lock or a name in the registry lasts as long as its owner's lease.
        let owns_entries = |registry: &registry::State| registry.owns(Owner::Node(key.node, epoch));
        if !placement.read(is_in_the_way) || self.store.raft.published.registry.read(owns_entries) {
            return;
        }
        let mut changes = placement.subscribe();
        let request = calls::crash(CrashSign::Restarted(Session { node: key, epoch }));
        let replaced = async {
            if let Ok(Some(_)) = self.leader.ask_once(&request).await {
                while placement.read(is_in_the_way) && changes.changed().await.is_ok() {}
            }
        };
        let _ = tokio::time::timeout(REPLACEMENT_WAIT, replaced).await;
    }

    pub async fn request_shutdown(self, name: &SessionName) -> Result<Shutdown> {
        let session = self.store.session(name).await?;
        let line = self
            .store
            .local()
            .read(|state| is_audited(state, session.node))
            .then(|| {
                Line::begin(&format!(
                    "shut down node {} of {}",
                    name.broker, name.cluster
                ))
            });
        let requesting = self
            .store
            .propose::<Dependents>(Command::RequestShutdown(session));
        let requested = requesting.await;
        if let Some(line) = line {
            line.end(requested.as_ref());
        }
        let (dependents, revision) = requested?;
        let is_free = dependents.leaders == 0 && dependents.in_sync == 0;
        // The command is applied. If the others' progress cannot be read now, the broker retries.
        let may_stop =
            is_free && (self.others_have_applied(session, revision).await).unwrap_or(false);
        let BrokerKey { cluster, node } = session.node;
        let offline = |state: &State| {
            let own = state
                .leaderless()
                .filter(|id| is_in_cluster(state, *id, cluster));
            let shards = own.filter_map(|id| state.shard(id));
            shards
                .filter(|shard| {
                    shard.slot(node).is_some() || shard.is_waiting() && shard.preferred == node
                })
                .count()
        };
        Ok(Shutdown {
            may_stop,
            dependents,
            offline_shards: self.store.read_at(revision, offline).await?,
        })
    }

    /// Whether all other serving brokers have applied `revision`. Waits briefly for them.
    async fn others_have_applied(self, session: Session, revision: u64) -> Result<bool> {
        let BrokerKey { cluster, node } = session.node;
        let wait_deadline = self.store.deadline.no_later_than(PROPAGATION_WAIT);
        loop {
            let contacts = self.leader.contacts(cluster).await?;
            let unresponsive = self.leader.unresponsive_brokers(cluster).await?;
            let all_applied = self.store.local().read(|state| {
                let mut others = state.brokers(cluster).filter(|broker| {
                    broker.id != node
                        && broker.liveness == Liveness::Serving
                        && !unresponsive.contains(broker)
                });
                others.all(|broker| {
                    (contacts.of(broker))
                        .is_some_and(|last| last.heartbeat.applied_revision >= revision)
                })
            });
            let pause = tokio::time::sleep(PROPAGATION_POLL_INTERVAL);
            if all_applied
                || wait_deadline
                    .within(&self.store.raft.abort, pause)
                    .await
                    .is_err()
            {
                return Ok(all_applied);
            }
        }
    }
}

/// Whether a shutdown request is audited. Repeated ones are not, nor is the routine exit of an ephemeral worker.
fn is_audited(state: &State, key: BrokerKey) -> bool {
    let is_own = Caller::user().is_none_or(|user| {
        state
            .broker_identity(key)
            .is_some_and(|identity| identity.user == user)
    });
    state
        .broker(key)
        .is_some_and(|broker| !(broker.stopping || broker.is_ephemeral && is_own))
}
