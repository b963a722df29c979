//! Keeps new members out of a center that has logins but no secret for its peer port. Any user of the machine could
//! otherwise join, and get a copy of everything.

use super::{Cluster, NodeStatus};
use frontend::error::admin::AdminError;

const NEEDS_SECRET: &str = "with authentication enabled, a new member needs a secret: \
    give every member a cluster_token_file (docs/guides/credentials.md)";

impl Cluster {
    fn has_logins(&self) -> bool {
        self.published
            .auth
            .state()
            .is_none_or(|state| state.is_enabled())
    }

    /// Fails while this member would have to admit a new one without a secret.
    pub fn check_admission(&self) -> Result<(), AdminError> {
        if self.is_peer_port_open && self.has_logins() {
            return Err(AdminError::Refused(NEEDS_SECRET.to_owned()));
        }
        Ok(())
    }

    /// What this member's status says about its secret and its logins.
    pub(super) fn access_features(&self) -> impl Iterator<Item = String> {
        let features = [
            (NodeStatus::OPEN_PEER_PORT, self.is_peer_port_open),
            (
                NodeStatus::LACKS_LOGINS,
                self.wants_logins && !self.has_logins(),
            ),
        ];
        features
            .into_iter()
            .filter(|(_, applies)| *applies)
            .map(|(name, _)| name.to_owned())
    }
}
