//! The features' access to the replicated state: proposals, forwarding to the leader, read barriers and authorized
//! reads, each within a deadline. Knows no feature and no wire format.

pub mod access;
mod caller;
mod deadline;
pub mod fence;
mod integrity;
pub mod last_known;
pub mod peers;
pub mod pending;
mod read;
pub mod reply;
pub mod session;
pub mod write;

pub use caller::{Caller, Client};
pub use deadline::{Deadline, Interrupted};
pub use pending::PendingWrite;
pub use read::{LONG_READS_MAX, not_applied};
pub use write::permitted;

use crate::memory::Budget;
use config::LimitsConfig;
use peers::Requester;
use protocol::etcdserverpb::ResponseHeader;
use state_machine::machine::{Reply, StateReaders};
use state_machine::members::Members;
use std::sync::Arc;
use std::time::Duration;
use storage::StateStore;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// This member's identity, as clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster_id: u64,
    pub node_id: u64,
    /// This member's display name.
    pub alias: String,
    pub cluster_name: String,
    /// This member's client URLs.
    pub client_urls: Vec<String>,
    /// This member's peer URLs.
    pub peer_urls: Vec<String>,
    /// The scheme of all peer URLs.
    pub peer_scheme: &'static str,
}

impl Identity {
    /// Builds the peer URL for a member's address.
    pub fn peer_url(&self, address: &str) -> String {
        format!("{}://{address}", self.peer_scheme)
    }
}

/// This member's Raft group and state. One per member, behind an `Arc`.
pub struct Raft {
    pub handle: consensus::Handle<Reply>,
    /// The stored state, for reading.
    pub state: StateStore,
    /// What the state machine keeps in memory, for reading.
    pub published: StateReaders,
    pub peers: Requester,
    pub identity: Identity,
    pub limits: LimitsConfig,
    /// Logical bytes above which requests that grow the store are refused.
    pub quota_bytes: u64,
    /// How long a request that finds no leader waits for one.
    pub leader_wait: Duration,
    /// Has [`LONG_READS_MAX`] permits.
    pub long_reads: Arc<Semaphore>,
    /// The memory that clients may cause.
    pub memory: Arc<Budget>,
    /// Cancelled once a new cluster has enough voters to accept clients' writes. Any other cluster has from its start.
    pub formed: CancellationToken,
    /// Cancelled when the listener stops, to end open streams.
    pub draining: CancellationToken,
    /// Cancelled late in shutdown, to abort the requests still in flight.
    pub abort: CancellationToken,
}

impl Raft {
    /// The members of the center.
    pub fn members(&self) -> Arc<Members> {
        self.published.members.members()
    }

    /// A response header at `revision`.
    pub fn header(&self, revision: i64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.identity.cluster_id,
            member_id: self.identity.node_id,
            revision,
            raft_term: self.handle.status().term,
        }
    }

    /// Resolves once this member has had no leader for longer than an election takes. It may be partitioned and missing
    /// updates.
    pub async fn leader_lost(&self) {
        loop {
            let changed = timeout(self.leader_wait, self.handle.leader_changed()).await;
            if changed.is_err() && self.handle.status().leader.is_none() {
                return;
            }
        }
    }
}

/// Starts the Raft group. Its driver is generic, so calling it from here has it optimized with this crate.
pub fn start_group(
    config: consensus::Config,
    directory: storage::DataDir,
    stores: storage::Stores,
    machine: state_machine::machine::Machine,
    links: consensus::Links,
) -> Result<(consensus::Handle<Reply>, consensus::Group), consensus::StartError> {
    consensus::Group::start(config, directory, stores, machine, links)
}
