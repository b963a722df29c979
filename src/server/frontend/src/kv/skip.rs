//! Moves the key revision forward on a running cluster, for `placement-ctl import etcd`. The request is etcd's
//! `Compact` with the target revision in its metadata.

use super::service::KvService;
use crate::error::ServiceError;
use crate::raft::Deadline;
use protocol::etcdserverpb::CompactionResponse;
use state_machine::auth::AccessRequest;
use state_machine::machine;
use tonic::metadata::AsciiMetadataValue;

impl KvService {
    /// Skips to the revision that `target` names.
    pub(super) async fn skip_to(
        &self,
        target: &AsciiMetadataValue,
        deadline: Deadline,
    ) -> Result<CompactionResponse, ServiceError> {
        let target = target.to_str().ok().and_then(|text| text.parse().ok());
        let target = target
            .filter(|target| (1..=state_machine::kv::REVISION_MAX).contains(target))
            .ok_or(ServiceError::Invalid(
                "placement-skip-to must be a revision from 1 to 2^62",
            ))?;
        self.raft.authorize(AccessRequest::AllData)?;
        self.raft
            .propose(machine::encode_skip(target), deadline)
            .await
    }
}
