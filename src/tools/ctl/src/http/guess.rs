//! Confirms that a gRPC and an HTTP address lead to one center, if the user has given only one of them. The other is a
//! guess from the default ports, at which another center may listen.

use std::sync::OnceLock;
use std::thread;

use protocol::etcdserverpb::StatusRequest;
use rest_types::status::Addresses;
use serde::Deserialize;
use tokio::runtime::Builder;
use ureq::http::Method;

use super::failover::Failure;
use super::{Client, Error};
use crate::session::Grpc;
use crate::session::{Effect, Session};

const STATUS_PATH: &str = "/v1/status";

/// The gRPC endpoints from which a client's HTTP endpoints were guessed.
#[derive(Debug)]
pub struct Origin {
    grpc: Grpc,
    /// The cluster id of their center, once it is known.
    cluster_id: OnceLock<String>,
}

/// The part of a member's status that names its center.
#[derive(Deserialize)]
struct Identity {
    cluster_id: String,
    addresses: Addresses,
}

impl Origin {
    pub fn new(grpc: Grpc) -> Origin {
        Origin {
            grpc,
            cluster_id: OnceLock::new(),
        }
    }

    /// Whether the gRPC endpoint at `position` has the port of this address.
    fn has_port(&self, position: usize, address: &str) -> bool {
        let endpoint = self.grpc.endpoints.iter().nth(position);
        endpoint.is_some_and(|own| own.address().rsplit(':').next() == address.rsplit(':').next())
    }

    fn cluster_id(&self) -> Result<&str, Error> {
        if let Some(known) = self.cluster_id.get() {
            return Ok(known);
        }
        // The HTTP client blocks the command's runtime, so this request needs its own.
        let ask = || {
            let runtime = Builder::new_current_thread().enable_all().build();
            let asking = async { cluster_id(&self.grpc.open(&self.grpc.endpoints).await?).await };
            runtime.map_err(Error::Runtime)?.block_on(asking)
        };
        let found = thread::scope(|scope| scope.spawn(ask).join());
        let found = found.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok(self.cluster_id.get_or_init(|| found))
    }
}

async fn cluster_id(session: &Session) -> Result<String, Error> {
    let mut maintenance = session.maintenance();
    let status = maintenance.status(session.request(StatusRequest {}));
    let header = session.wait(Effect::Read, status).await?.header;
    Ok(format!("{:016x}", header.unwrap_or_default().cluster_id))
}

impl Client {
    /// Checks the endpoint at `position` before a change is sent to it, if it was guessed.
    pub(super) fn confirm_guess(&self, position: usize) -> Result<(), Failure> {
        let Some(origin) = &self.origin else {
            return Ok(());
        };
        let status = self.send(position, &Method::GET, STATUS_PATH, None)?;
        let found: Option<Identity> = serde_json::from_str(status.body()).ok();
        let problem = match (origin.cluster_id(), found) {
            (Ok(own), Some(found)) if found.cluster_id == own => return Ok(()),
            (Ok(_), _) => "does not belong to the center of the gRPC endpoint".to_owned(),
            // A login over gRPC needs a leader, which some changes of one member do not.
            (Err(_), Some(found)) if origin.has_port(position, &found.addresses.grpc) => {
                return Ok(());
            }
            (Err(error), _) => {
                format!("may belong to another center than the gRPC endpoint ({error})")
            }
        };
        Err(Failure::Rejected(Error::Center(format!(
            "nothing was changed: the HTTP address {} is a guess, and {problem}; give --http-endpoint",
            self.endpoint(position)
        ))))
    }

    /// Checks that a `session` with a guessed gRPC endpoint has reached this client's center.
    pub async fn confirm_session(&self, session: &Session) -> Result<(), Error> {
        let own: Identity = self.get(STATUS_PATH)?;
        if own.cluster_id == cluster_id(session).await? {
            return Ok(());
        }
        Err(Error::Center(format!(
            "the gRPC address {} is a guess, and does not belong to the center of the HTTP endpoint; give --endpoint",
            session.endpoint()
        )))
    }
}
