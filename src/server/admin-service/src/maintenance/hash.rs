//! Hashes for comparing the state of members.

use super::MaintenanceService;
use frontend::error::Outcome;
use frontend::error::ServiceError;
use frontend::raft::Deadline;
use protocol::etcdserverpb::{HashKvRequest, HashKvResponse, HashResponse};
use state_machine::auth::AccessRequest;
use state_machine::kv;
use std::sync::Arc;
use storage::View;
use tokio_util::sync::CancellationToken;

impl MaintenanceService {
    /// A hash chain over all applied entries, equal on all members at the same applied index. It is not comparable with
    /// etcd's, which hashes its database file.
    pub(super) fn applied_hash(&self) -> HashResponse {
        let chain = self.raft.state.applied().chain_hash;
        HashResponse {
            header: Some(self.raft.header(self.raft.published.kv.revision())),
            // Fold the 64 bits into 32.
            hash: (chain >> 32) as u32 ^ chain as u32,
        }
    }

    /// etcd's hash over the keys and their history, as this member holds them.
    pub(super) async fn history_hash(
        self: &Arc<Self>,
        request: HashKvRequest,
        deadline: Deadline,
    ) -> Result<HashKvResponse, ServiceError> {
        // Stops the hashing when this future is dropped.
        let abandoned = CancellationToken::new();
        let _abandon_on_drop = abandoned.clone().drop_guard();
        let abort = self.raft.abort.clone();
        let should_continue = move || !abandoned.is_cancelled() && !abort.is_cancelled();
        let hashing = move |view: &View| kv::history_hash(view, request.revision, should_continue);
        let claim = self.raft.claim(AccessRequest::AllData);
        let Some(hash) = self.raft.read(claim, deadline, hashing).await? else {
            return Err(ServiceError::Stopping(Outcome::NotApplied));
        };
        Ok(HashKvResponse {
            header: Some(self.raft.header(hash.revision)),
            hash: hash.hash,
            compact_revision: hash.compacted_revision,
            hash_revision: hash.hashed_revision,
        })
    }
}
