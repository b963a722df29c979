//! What the servers of a set ask each other over the peer port, and how a running member responds.
//!
//! An inquiry travels as JSON in a join call, which needs the cluster token but neither a membership nor the cluster's
//! id. No JSON text is a valid join request.

use admin_service::Http;
use admin_service::members::audit::audited;
use admin_service::members::{Admin, MemberRef, MemberRole};
use admin_service::monitoring::Monitoring;
use admin_service::monitoring::health::is_ready;
use bytes::Bytes;
use frontend::error::admin::AdminError;
use parking_lot::Mutex;
use replica::peer::{self, Settings};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::timeout;

/// A member without a quorum would take a whole request timeout to find out that it is not ready.
const READINESS_TIME: Duration = Duration::from_secs(2);

/// A request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Inquiry {
    /// The peer address that the caller dialed. A cached DNS record may lead to another server.
    pub(crate) to: String,
    /// The caller's peer address, if the member that is recorded there should be removed because its data is gone.
    pub(crate) replaces: Option<String>,
}

/// A response.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The peer address of the server that responds.
    pub(crate) from: String,
    pub(crate) state: ServerState,
    /// Why the requested removal failed, or why a server with an empty volume objects to a bootstrap.
    pub(crate) refusal: Option<String>,
}

/// What a server says about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ServerState {
    /// The server's volume is empty, and it leaves the bootstrap to the server at the address `first`.
    Empty { first: String },
    /// The server has data, but does not help the quorum now.
    Unready,
    /// The server passes `/readyz`.
    Ready,
    /// The server passes `/readyz`, and stops once the quorum can spare it.
    Stopping,
}

/// Encodes an inquiry or a report.
pub(crate) fn encode(message: &impl Serialize) -> Bytes {
    serde_json::to_vec(message)
        .expect("plain data serializes to JSON")
        .into()
}

/// Whether the member at this peer address says that it is a voter with a quorum.
pub(super) async fn has_quorum(settings: &Settings, address: &str) -> bool {
    let inquiry = encode(&Inquiry {
        to: address.to_owned(),
        replaces: None,
    });
    let asking = async {
        let sockets = network::lookup(address).await.ok()?;
        let response = Box::pin(peer::inquire(settings, &sockets, inquiry))
            .await
            .ok()?;
        serde_json::from_slice::<Report>(&response).ok()
    };
    let report = timeout(2 * READINESS_TIME, asking).await.ok().flatten();
    report.is_some_and(|report| matches!(report.state, ServerState::Ready | ServerState::Stopping))
}

/// Responds to inquiries for a running member.
pub(crate) struct Responder {
    pub(super) address: String,
    pub(super) admin: Arc<dyn Admin>,
    pub(super) election: Duration,
    /// The peer port opens before this exists.
    pub(super) monitoring: OnceLock<Http<Monitoring>>,
    /// The state that is reported while the member passes `/readyz`.
    pub(crate) state_if_ready: Mutex<ServerState>,
}

impl Responder {
    /// Whether this member passes `/readyz`.
    pub(crate) async fn is_ready(&self) -> bool {
        match self.monitoring.get() {
            Some(monitoring) => timeout(READINESS_TIME, is_ready(monitoring)).await == Ok(true),
            None => false,
        }
    }

    pub(super) async fn respond(&self, inquiry: Inquiry) -> Bytes {
        let removal = match inquiry.replaces.filter(|_| inquiry.to == self.address) {
            Some(address) => self.remove_predecessor(&address).await,
            None => Ok(()),
        };
        let state = if self.is_ready().await {
            self.state_if_ready.lock().clone()
        } else {
            ServerState::Unready
        };
        encode(&Report {
            from: self.address.clone(),
            state,
            refusal: removal.err().map(|error| error.to_string()),
        })
    }

    /// A member that still runs is kept. Two servers that claim one address would otherwise remove each other forever.
    async fn remove_predecessor(&self, address: &str) -> Result<(), AdminError> {
        let members = self.admin.members().await?.members;
        let Some(member) = members
            .into_iter()
            .find(|member| member.peer_address == address)
        else {
            return Ok(());
        };
        let id = member.id;
        let contact_ms = member
            .progress
            .and_then(|progress| progress.last_contact_ms);
        let is_running = member.role == MemberRole::Leader
            || member.unreachable.is_none()
            || contact_ms.is_some_and(|ms| Duration::from_millis(ms) < self.election);
        if is_running {
            return Err(AdminError::Refused(format!(
                "member {id} still runs at {address}"
            )));
        }
        let what = format!("remove member {id}, which a new server at {address} replaces");
        audited(&what, self.admin.remove(MemberRef::Id(id))).await
    }
}
