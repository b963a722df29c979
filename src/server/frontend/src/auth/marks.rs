//! Sets and removes [marks], which a member does on its own authority.

use crate::error::ServiceError;
use crate::raft::{Caller, Client, Deadline, Raft};
use crate::tls::Tls;
use protocol::placement::internal::v1::cluster_auth_change::Change;
use state_machine::auth::{Author, ROOT, Rule, marks};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// How often the brokers' certificates are compared with the revocation lists.
const REVOCATION_INTERVAL: Duration = Duration::from_secs(1);

impl Raft {
    /// Sets or removes a mark. The data format must allow closed clusters.
    pub async fn set_mark(
        &self,
        mark: String,
        is_set: bool,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let change = if is_set {
            Change::CloseCluster(mark)
        } else {
            Change::OpenCluster(mark)
        };
        let auth = Arc::clone(&self.published.auth);
        let mut root = Caller::anonymous(auth, Rule::Root, Client::default());
        root.author = Some(Author {
            user: ROOT.to_owned(),
            auth_revision: u64::MAX,
        });
        let command = state_machine::machine::encode_cluster_change(change);
        Arc::new(root)
            .serve(Box::pin(self.propose(command, deadline)))
            .await
    }

    /// Records the certificate with which a broker has connected, in place of earlier ones.
    pub async fn note_certificate(
        &self,
        (cluster, node): (&str, u32),
        id: Option<&str>,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let users = self.users()?;
        let current = id.map(|id| marks::certificate(cluster, node, id));
        if let Some(mark) = current.as_ref().filter(|mark| !users.has_mark(mark)) {
            self.set_mark(mark.clone(), true, deadline).await?;
        }
        let is_earlier = |mark: &&String| {
            current
                .as_ref()
                .is_none_or(|current| !mark.starts_with(current))
        };
        let earlier = Vec::from_iter(
            users
                .marks_of_broker(cluster, node)
                .filter(is_earlier)
                .cloned(),
        );
        for mark in earlier {
            self.set_mark(mark, false, deadline).await?;
        }
        Ok(())
    }
}

/// Marks the brokers' certificates that this member's lists revoke, until stopped.
pub async fn mark_revocations(raft: Arc<Raft>, tls: Tls, stop: CancellationToken) -> Result<(), !> {
    let marking = async {
        loop {
            sleep(REVOCATION_INTERVAL).await;
            let users = raft.auth().known().await;
            let revoked = users
                .valid_certificates()
                .filter(|(_, id)| tls.revokes_client(id));
            for mark in Vec::from_iter(revoked.map(|(mark, _)| marks::revocation(mark))) {
                let deadline = Deadline::after(raft.limits.request_timeout);
                if let Err(error) = raft.set_mark(mark, true, deadline).await {
                    log::debug!("cannot record a revoked certificate yet: {error}");
                    break;
                }
            }
        }
    };
    stop.run_until_cancelled(marking).await;
    Ok(())
}
