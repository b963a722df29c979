//! Facts about the access to a cluster that are stored among the names of closed clusters.
//!
//! A mark is the cluster's `kind:name`, a line feed, and the fact. No cluster's name has a line feed, so version 0.8.0
//! stores a mark and ignores it.

use super::State;

const NEEDS_GRANT: &str = "\nneeds-grant";
const STARTS_OPEN: &str = "\nstarts-open";
const BROKER: &str = "\nbroker ";
const REVOKED: &str = " revoked";

/// The mark of a cluster that a user can use only with a grant or the role `broker`.
pub fn needs_grant(cluster: &str) -> String {
    format!("{cluster}{NEEDS_GRANT}")
}

/// The mark of a cluster that was opened before it exists. Its creation removes the mark.
pub fn starts_open(cluster: &str) -> String {
    format!("{cluster}{STARTS_OPEN}")
}

/// The mark of the certificate with which a broker connects to the center.
pub fn certificate(cluster: &str, node: u32, id: &str) -> String {
    format!("{cluster}{BROKER}{node} {id}")
}

/// The mark that says that the certificate of this [`certificate`] mark is revoked.
pub fn revocation(certificate: &str) -> String {
    format!("{certificate}{REVOKED}")
}

impl State {
    /// Whether a user needs a grant or the role `broker` to use a cluster, given as `kind:name`.
    pub fn needs_grant(&self, cluster: &str) -> bool {
        self.has_mark(&needs_grant(cluster))
    }

    /// Whether this mark is set.
    pub fn has_mark(&self, mark: &str) -> bool {
        self.closed_clusters.contains(mark)
    }

    /// The marks of a broker's certificates and of their revocations.
    pub fn marks_of_broker(&self, cluster: &str, node: u32) -> impl Iterator<Item = &String> {
        let prefix = certificate(cluster, node, "");
        let marks = self.closed_clusters.range(prefix.clone()..);
        marks.take_while(move |mark| mark.starts_with(&prefix))
    }

    /// Whether the certificate with which a broker has last connected is revoked.
    pub fn is_certificate_revoked(&self, cluster: &str, node: u32) -> bool {
        self.marks_of_broker(cluster, node)
            .any(|mark| self.has_mark(&revocation(mark)))
    }

    /// The [`certificate`] marks that have no [`revocation`], each with the certificate's id.
    pub fn valid_certificates(&self) -> impl Iterator<Item = (&str, &str)> {
        self.closed_clusters.iter().filter_map(|mark| {
            let (_node, id) = mark.split_once(BROKER)?.1.split_once(' ')?;
            let is_valid = !id.ends_with(REVOKED) && !self.has_mark(&revocation(mark));
            is_valid.then_some((mark.as_str(), id))
        })
    }
}
