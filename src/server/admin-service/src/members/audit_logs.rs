//! Reads the audit log of any member.

use super::cluster::{Cluster, STATUS_TIMEOUT};
use super::wire::{Request, Response};
use frontend::audit::{self, AuditEntry};
use std::sync::Arc;
use tokio::time::Instant;

/// Maximum audit entries per response: a few hundred kilobytes.
const AUDIT_MAX: usize = 1_000;

impl Cluster {
    /// The newest entries of the local audit log, oldest first.
    pub(super) async fn own_audit(&self, count: usize) -> Result<Vec<AuditEntry>, String> {
        let (log, count) = (Arc::clone(&self.audit_log), count.min(AUDIT_MAX));
        let read = tokio::task::spawn_blocking(move || log.newest(count));
        let lines = read.await.map_err(|error| error.to_string())??;
        Ok(lines.iter().map(|line| audit::entry(line)).collect())
    }

    pub(super) async fn audit_of(&self, id: u64, count: usize) -> Result<Vec<AuditEntry>, String> {
        if id == self.node_id {
            return self.own_audit(count).await;
        }
        let deadline = Instant::now() + STATUS_TIMEOUT;
        match self.call(id, &Request::Audit(count), deadline).await {
            Ok(Response::Audit(entries)) => entries,
            Ok(_) => Err("it cannot be reached".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }
}
