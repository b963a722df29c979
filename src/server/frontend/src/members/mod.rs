//! What the store needs of cluster administration: its interface, and the gate of data formats.

pub mod formats;

use crate::audit::AuditEntry;
use crate::error::admin::AdminError;

pub use rest_types::members::{
    LinkProtocol, MemberRole, MemberStats, MemberView, MembersView, NodeStatus, ProgressView,
    ReplicationState, RestartCheck,
};
pub use state_machine::members::MemberRef;

use replica::peer::{LinkStatus, Negotiated};
use serde::{Deserialize, Serialize};
use std::future::Future;
use std::pin::Pin;

/// A boxed result future. Administration is rare, so the allocation does not matter.
pub type AdminFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, AdminError>> + Send + 'a>>;

/// Each member's audit entries, oldest first, or the reason why they could not be read.
pub type AuditLogs = Vec<(u64, Result<Vec<AuditEntry>, String>)>;

/// A member to add. It joins as a learner and is promoted automatically once it has caught up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddMember {
    /// An id that was never used; 0 lets the leader choose one.
    pub id: u64,
    /// Alias, unique or empty.
    #[serde(default)]
    pub alias: String,
    /// `host:port` at which other members will reach it.
    pub peer_address: String,
    /// Disables automatic promotion.
    #[serde(default)]
    pub stays_learner: bool,
}

/// Administrative operations. A trait, so that the REST API can be tested without a cluster. Every call completes
/// within the request timeout.
pub trait Admin: Send + Sync + 'static {
    /// All members, with their progress, as the leader sees them.
    fn members(&self) -> AdminFuture<'_, MembersView>;
    /// Adds a learner, which is promoted automatically once it has caught up. Resolves when the change is applied.
    fn add(&self, member: AddMember) -> AdminFuture<'_, MemberView>;
    /// Removes a member; a leader transfers leadership first. Resolves when the change is applied.
    fn remove(&self, member: MemberRef) -> AdminFuture<'_, ()>;
    /// Makes a learner a voter.
    fn promote(&self, member: MemberRef) -> AdminFuture<'_, MemberView>;
    /// Makes a voter a learner, which is not promoted automatically.
    fn demote(&self, member: MemberRef) -> AdminFuture<'_, MemberView>;
    /// Transfers leadership, by default to the most up-to-date voter. Returns the new leader's id.
    fn transfer(&self, to: Option<MemberRef>) -> AdminFuture<'_, u64>;
    /// Whether a member can be restarted now.
    fn check(&self, member: MemberRef) -> AdminFuture<'_, RestartCheck>;
    /// The current state of this member's peer connections.
    fn links(&self) -> Vec<LinkStatus>;
    /// The protocol of the link to a member and that member's version, while the link is connected.
    fn negotiated(&self, _member: u64) -> Option<Negotiated> {
        None
    }
    fn status(&self) -> AdminFuture<'_, NodeStatus>;
    /// Every member's status, or the reason why it is unavailable.
    fn status_all(&self) -> AdminFuture<'_, Vec<(MemberView, Result<NodeStatus, String>)>>;
    /// The newest `count` entries of every member's audit log.
    fn audit_all(&self, count: usize) -> AdminFuture<'_, AuditLogs>;
}
