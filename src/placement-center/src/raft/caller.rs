//! The caller of the current task. Set once on request entry; read for authorization and audit logging.
//!
//! It is a task-local rather than an argument so that no code path can omit it: a request that reaches the store by an
//! unforeseen path has no caller and is rejected.

use crate::tls::ClientName;
use state::auth::{Author, Rule};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

/// The remote end of a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Client {
    /// Remote address.
    pub address: Option<SocketAddr>,
    /// Common name of the verified client certificate, if any. Used as the user name unless the request carries a token
    /// or a password.
    pub certificate_name: Option<ClientName>,
}

/// The identity and origin of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The authenticated user, if any.
    pub author: Option<Author>,
    /// The access rule of the requested endpoint.
    pub rule: Rule,
    /// Where the request came from.
    pub client: Client,
}

tokio::task_local! {
    static CALLER: Arc<Caller>;
}

impl Caller {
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
