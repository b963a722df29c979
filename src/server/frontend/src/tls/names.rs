//! Identities in certificates: a client's common name, and a member's DNS name derived from its id.

use config::MemberNames;
use rustls::client::verify_server_name;
use rustls::pki_types::CertificateDer;
use rustls::server::ParsedCertificate;
use std::sync::Arc;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The common name of a verified client certificate. Authentication uses it as the user name, on both ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientName(Arc<str>);

impl ClientName {
    /// The common name of a verified certificate; `None` if it has none, or several.
    pub(super) fn of(certificate: &CertificateDer<'_>) -> Option<ClientName> {
        let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
        let mut names = certificate.subject().iter_common_name();
        let (name, another) = (names.next()?, names.next());
        let name = name.as_str().ok().filter(|name| !name.is_empty())?;
        another.is_none().then(|| ClientName(name.into()))
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Checks that a verified certificate belongs to `member`.
///
/// # Errors
/// If it lacks the member's DNS name.
pub(super) fn check_member(
    names: &MemberNames,
    certificate: &CertificateDer<'_>,
    member: u64,
) -> Result<(), String> {
    let name = names.of(member)?;
    let parsed = ParsedCertificate::try_from(certificate);
    let checked = parsed.and_then(|parsed| verify_server_name(&parsed, &name));
    checked.map_err(|_| {
        format!(
            "the certificate is not that of node {member}: it lacks the DNS name {}",
            name.to_str()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::testing::Authority;
    use super::*;

    #[test]
    fn pattern_must_be_dns_name_with_one_id() {
        for good in ["node-{id}", "{id}.members.example.com", "n{id}"] {
            assert!(MemberNames::new(good).is_ok(), "{good}");
        }
        for bad in [
            "",
            "node",
            "{id}-{id}",
            "node {id}",
            "127.0.0.{id}",
            "-{id}",
            "{id}",
        ] {
            assert!(MemberNames::new(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn member_is_identified_by_dns_name() {
        let names = MemberNames::new("node-{id}.pc.test").expect("a pattern");
        let authority = Authority::new("peers");
        let issued = authority.issue("ignored", &["node-12.pc.test", "localhost"]);
        let certificate = issued.der();
        assert_eq!(check_member(&names, &certificate, 12), Ok(()));
        for other in [0, 1, 2, 121] {
            let refused = check_member(&names, &certificate, other).expect_err("another member");
            assert!(
                refused.contains(&format!("node-{other}.pc.test")),
                "{refused}"
            );
        }
        let any = authority.issue("ignored", &["*.pc.test"]).der();
        assert_eq!(check_member(&names, &any, 3), Ok(()));
    }

    #[test]
    fn client_name_is_the_common_name() {
        let authority = Authority::new("clients");
        let name = |common: &str| ClientName::of(&authority.issue(common, &["a"]).der());
        assert_eq!(name("alice").expect("a name").as_str(), "alice");
        assert_eq!(name(""), None);
        assert_eq!(ClientName::of(&CertificateDer::from(vec![1, 2, 3])), None);
    }
}
