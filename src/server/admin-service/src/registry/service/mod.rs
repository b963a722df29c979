//! The registry services, on domain types. gRPC and REST convert their messages and call the same method, which looks
//! up names, applies defaults and writes the audit log.

pub mod claims;
pub(crate) mod discovery;
pub mod filter;
pub mod fleet;

use filter::{Filter, Kind, Page};
use frontend::audit::audit_change;
use frontend::error::ServiceError;
use frontend::raft::Caller;
use frontend::raft::reply::{FromReply, replies, typed};
use placement_model::Session;
use placement_model::entity::BrokerKey;
use placement_service::leader::Leader;
use placement_service::names::{ClusterName, missing};
use placement_service::store::Store;
use placement_service::{Result, Services, Versioned};
use registry::entity::{Claim, ClusterId, Entry, EntryKey, Key, Owner};
use registry::{Command, Reply};
use state_machine::machine;
use state_machine::placement::TAGGED_FORMAT;
use state_machine::registry::{RegistryReader, RegistryReply};
use std::sync::Arc;

/// Owns the conversions below.
struct Replies;

replies! { Reply, Replies:
    () { _ => () }
    (bool, Claim) { Reply::Claim { acquired, claim } => (acquired, claim) }
    bool { Reply::Released(released) => released }
    u64 { Reply::Registered(id) | Reply::Created(id) => id }
    i64 { Reply::Counter(value) => value }
}

/// One request's access to the registry.
#[derive(Clone, Copy)]
pub struct Registry<'a> {
    store: Store<'a>,
    leader: Leader<'a>,
    /// Whether locks, elections and counters are audited too. Programs change them too often for that.
    audits_all: bool,
}

impl<'a> Registry<'a> {
    pub(crate) fn for_programs(services: Services<'a>) -> Registry<'a> {
        let (store, audits_all) = (services.store(), false);
        Registry {
            store,
            leader: services.leader(),
            audits_all,
        }
    }

    pub(crate) fn for_operators(services: Services<'a>) -> Registry<'a> {
        let (store, audits_all) = (services.store(), true);
        Registry {
            store,
            leader: services.leader(),
            audits_all,
        }
    }

    pub fn claims(self) -> claims::Claims<'a> {
        claims::Claims { registry: self }
    }

    pub(crate) fn discovery(self) -> discovery::Discovery<'a> {
        discovery::Discovery { registry: self }
    }

    pub fn fleet(self) -> fleet::Fleet<'a> {
        fleet::Fleet { registry: self }
    }

    /// Up to `limit` matching entries after the key `after`.
    pub async fn list(
        self,
        cluster: &ClusterName,
        filter: &Filter,
        after: Option<Key>,
        limit: usize,
    ) -> Result<Versioned<Page>> {
        let cluster = self.store.cluster(cluster).await?;
        Ok((self.local())
            .read(|state| (filter.page(state, cluster, after, limit), state.revision())))
    }

    /// The entry of this kind and name.
    pub async fn get(
        self,
        cluster: &ClusterName,
        kind: Kind,
        name: &str,
    ) -> Result<(Key, Arc<Entry>)> {
        let cluster = self.store.cluster(cluster).await?;
        let found = kind.key(name, "").ok().and_then(|key| {
            let place = EntryKey { cluster, key };
            let entry = self.local().read(|state| state.get(&place).cloned());
            Some((place.key, entry?))
        });
        found.ok_or_else(|| missing(format_args!("{kind} {name:?}")))
    }

    /// The keys of a cluster's entries that a lease holds or waits for.
    pub async fn owned_by_lease(self, cluster: &ClusterName, lease: i64) -> Result<Vec<EntryKey>> {
        let cluster = self.store.cluster(cluster).await?;
        let owner = Owner::Lease(lease);
        Ok(self
            .local()
            .read(|state| state.owned_by(Some(cluster), owner)))
    }

    /// The registry as of the newest entry that this member has applied.
    fn local(self) -> &'a RegistryReader {
        &self.store.raft.published.registry
    }

    /// Proposes a command whose reply is a `T`. On return it is committed, but this member may not have applied it yet.
    ///
    /// # Errors
    /// [`ServiceError::Registry`] if the command is rejected, which changes nothing; otherwise as for any write.
    async fn propose<T: FromReply<Reply, Replies>>(self, command: Command) -> Result<Versioned<T>> {
        if let Some((cluster, Owner::Node(node, epoch))) =
            self.local().read(|state| command.acts_for(state))
        {
            // The registry checks this too, but knows no user for a broker that registered while access was open.
            self.store
                .authorize_session(Session {
                    node: BrokerKey { cluster, node },
                    epoch,
                })
                .await?;
        }
        let raft = self.store.raft;
        let mut encoded = machine::encode_registry(&command);
        let is_ownerless =
            matches!(&command, Command::Register(instance) if instance.owner.is_none());
        // From this format on, such an instance belongs to the user that registers it.
        if is_ownerless && Caller::user().is_some() {
            encoded = machine::with_format(TAGGED_FORMAT, &encoded);
        }
        let RegistryReply { reply, revision } = raft.propose(encoded, self.store.deadline).await?;
        match reply {
            Reply::Refused(rejection) => Err(ServiceError::Registry(rejection)),
            reply => Ok((typed(reply)?, revision)),
        }
    }

    /// Proposes a command for a cluster, and audits it as `what` if that is given.
    async fn change<T: FromReply<Reply, Replies>>(
        self,
        what: Option<String>,
        cluster: &ClusterName,
        command: impl FnOnce(ClusterId) -> Command,
    ) -> Result<Versioned<T>> {
        let changing = async {
            self.propose(command(self.store.known_cluster(cluster).await?))
                .await
        };
        match what {
            Some(what) => audit_change(&what, changing).await,
            None => changing.await,
        }
    }
}

/// `given`, unless it is 0.
fn or_default<T: Default + PartialEq>(given: T, default: T) -> T {
    if given == T::default() {
        default
    } else {
        given
    }
}
