//! The caller of the current task. Set once on request entry; read for authorization and audit logging.
//!
//! It is a task-local rather than an argument so that no code path can omit it: a request that reaches the store by an
//! unforeseen path has no caller and is rejected.

use crate::error::ServiceError;
use crate::tls::ClientName;
use parking_lot::Mutex;
use protocol::placement::internal::v1::Fence;
use state_machine::auth::{AuthReader, Author, ClusterAccess, Rejection, Rule, access_name};
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

/// The remote end of a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Client {
    /// Remote address.
    pub address: Option<SocketAddr>,
    /// Common name of the verified client certificate, if any. Used as the user name unless the request carries a token
    /// or a password.
    pub certificate_name: Option<ClientName>,
    /// The id by which a revocation list names the client certificate.
    pub certificate_id: Option<Arc<str>>,
}

/// The identity and origin of a request.
pub struct Caller {
    /// The authenticated user, if any.
    pub author: Option<Author>,
    /// The access rule of the requested endpoint.
    pub rule: Rule,
    /// Where the request came from.
    pub client: Client,
    /// The fence on which the caller's writes are conditional. A malformed fence fails only the writes that it would
    /// cover.
    pub fence: Result<Option<Fence>, ServiceError>,
    /// Whether its changes of keys go into the audit log.
    pub audits_keys: bool,
    auth: Arc<AuthReader>,
    /// The cluster that the request was admitted to. A stream ends when its user loses access to it.
    pub(super) cluster: Mutex<Option<String>>,
    /// See [`Caller::on_acting_as_broker`].
    broker_observer: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

tokio::task_local! {
    static CALLER: Arc<Caller>;
}

impl Caller {
    /// A caller that is not authenticated yet.
    pub fn anonymous(auth: Arc<AuthReader>, rule: Rule, client: Client) -> Caller {
        Caller {
            author: None,
            fence: Ok(None),
            audits_keys: false,
            rule,
            client,
            auth,
            cluster: Mutex::default(),
            broker_observer: OnceLock::new(),
        }
    }

    /// The caller's access to a cluster, given as `kind:name`.
    pub fn access(&self, cluster: &str) -> Result<ClusterAccess, Rejection> {
        if !self.auth.is_enforced() || self.rule == Rule::Public {
            return Ok(ClusterAccess::Admin);
        }
        let state = self.auth.state().ok_or(Rejection::Loading)?;
        if !state.is_enabled() {
            return Ok(ClusterAccess::Admin);
        }
        Ok(state.access(state.identify(self.author.as_ref())?, cluster))
    }

    /// Like [`Caller::access`], for the running task. The member's own tasks may do everything.
    pub fn current_access(cluster: &str) -> Result<ClusterAccess, Rejection> {
        Caller::current().map_or(Ok(ClusterAccess::Admin), |caller| caller.access(cluster))
    }

    /// Whether a list may show a cluster to the current caller.
    pub fn may_read(cluster: &str) -> bool {
        Caller::current_access(cluster).is_ok_and(|access| access >= ClusterAccess::Read)
    }

    /// Whether the current caller may run brokers in the cluster that it was admitted to.
    pub fn may_run_brokers() -> bool {
        Caller::current().is_none_or(|caller| {
            let cluster = caller.cluster.lock().clone().unwrap_or_default();
            caller
                .access(&cluster)
                .is_ok_and(|access| access >= ClusterAccess::Broker)
        })
    }

    /// The authenticated user of the running task.
    pub fn user() -> Option<String> {
        Some(Caller::current()?.author.as_ref()?.user.clone())
    }

    /// Whether the caller may have `broker` access to the cluster that its request is going to name.
    pub(crate) fn may_be_broker(&self) -> bool {
        let state = self.auth.state().filter(|state| state.is_enabled());
        state.is_none_or(|state| {
            let user = state.identify(self.author.as_ref());
            user.is_ok_and(|user| Rule::Cluster(ClusterAccess::Broker).admits(user))
        })
    }

    /// Calls `observer` when the request turns out to be a broker's, with `broker` access to its cluster.
    pub(crate) fn on_acting_as_broker(&self, observer: impl Fn() + Send + Sync + 'static) {
        self.broker_observer.get_or_init(|| Box::new(observer));
    }

    /// Reports that the current request is a broker's, and that its `broker` access has been checked.
    pub fn acts_as_broker() {
        if let Some(caller) = Caller::current()
            && let Some(observer) = caller.broker_observer.get()
        {
            observer();
        }
    }

    /// Checks the rule of the current request against the cluster that it names.
    pub fn admit_to(kind: &str, name: &str) -> Result<(), ServiceError> {
        Caller::check_access_to(kind, name)?;
        if Caller::current()
            .is_some_and(|caller| caller.rule == Rule::Cluster(ClusterAccess::Broker))
        {
            Caller::acts_as_broker();
        }
        Ok(())
    }

    fn check_access_to(kind: &str, name: &str) -> Result<(), ServiceError> {
        let Some(caller) = Caller::current().filter(|caller| caller.auth.is_enforced()) else {
            return Ok(());
        };
        let cluster = format!("{kind}:{name}");
        let state = caller.auth.state();
        let user = state
            .as_ref()
            .and_then(|state| state.identify(caller.author.as_ref()).ok());
        let needed = user.map_or(ClusterAccess::Admin, |user| {
            caller.rule.needed_by(user).unwrap_or(ClusterAccess::Read)
        });
        if caller.access(&cluster)? < needed {
            let user = Caller::user().unwrap_or_default();
            let needed = access_name(needed);
            return Err(ServiceError::Denied(format!(
                "user {user:?} lacks {needed} access to cluster {cluster:?}"
            )));
        }
        *caller.cluster.lock() = Some(cluster);
        Ok(())
    }

    /// Whether the current request is a consumer's, and its user has a grant on this consumer group.
    pub fn has_consumer_grant(kind: &str, cluster: &str, name: &str) -> bool {
        let caller = Caller::current().filter(|caller| {
            caller.auth.is_enforced() && caller.rule == Rule::Cluster(ClusterAccess::Consume)
        });
        let granted = caller.and_then(|caller| {
            let state = caller.auth.state()?;
            Some(
                state
                    .identify(caller.author.as_ref())
                    .ok()?
                    .has_consumer_grant(&format!("{kind}:{cluster}"), name),
            )
        });
        granted == Some(true)
    }

    /// The caller of the running task; `None` outside a request.
    pub fn current() -> Option<Arc<Caller>> {
        CALLER.try_with(Arc::clone).ok()
    }

    /// Runs `work` on behalf of the caller.
    pub async fn serve<F: Future>(self: Arc<Self>, work: F) -> F::Output {
        CALLER.scope(self, work).await
    }

    /// Like [`Caller::serve`], for synchronous work such as one poll of a stream.
    pub fn serve_now<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        CALLER.sync_scope(Arc::clone(self), work)
    }

    /// Describes the current caller for the audit log.
    pub fn described() -> String {
        Caller::current().map_or_else(|| "this node".to_owned(), |caller| caller.to_string())
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.author {
            // Names are user input: escape them to prevent log injection.
            Some(author) => write!(f, "{:?}", author.user)?,
            None => f.write_str("anonymous")?,
        }
        match self.client.address {
            Some(address) => write!(f, " at {address}"),
            None => Ok(()),
        }
    }
}
