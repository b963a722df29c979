//! The conditions under which a member refuses requests: corruption and a full store.

use super::Raft;
use crate::error::ServiceError;
use state_machine::integrity;

impl Raft {
    /// Alarms and the results of the corruption checks.
    pub fn integrity(&self) -> &integrity::IntegrityReader {
        &self.published.integrity
    }

    /// Returns why this member's state is corrupt, including corruption that a read has just found; `None` if healthy.
    pub fn corruption(&self) -> Option<String> {
        if let Some(fault) = self.state.corruption() {
            self.integrity().set_fault(fault);
        }
        self.integrity().corruption(self.identity.node_id)
    }

    /// Refuses a request for data on a corrupt member. One atomic load while there is no alarm.
    ///
    /// # Errors
    /// [`ServiceError::Corrupt`].
    pub fn check_integrity(&self) -> Result<(), ServiceError> {
        let corruption = self.integrity().corruption(self.identity.node_id);
        corruption.map_or(Ok(()), |_| Err(ServiceError::Corrupt))
    }

    /// Whether writes that grow the store are refused: it is over its quota, or NOSPACE was activated.
    pub fn is_out_of_space(&self) -> bool {
        self.is_over_quota() || self.integrity().has_nospace_alarm()
    }

    /// Whether the store is over its quota and rejects growth. Clears once keys are deleted and their history is
    /// compacted.
    pub fn is_over_quota(&self) -> bool {
        self.published.kv.logical_bytes() > self.quota_bytes
    }

    /// Refuses to grow a store that is over its quota.
    pub(crate) fn check_quota(&self) -> Result<(), ServiceError> {
        if self.is_out_of_space() {
            Err(ServiceError::NoSpace)
        } else {
            Ok(())
        }
    }
}
