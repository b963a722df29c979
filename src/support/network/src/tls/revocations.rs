//! The certificates that any list of a file revokes. webpki reads only the first list of each issuer, and a newer one
//! is often appended to the file.

use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

/// A hash of a certificate's issuer and serial number, by which a revocation list names it.
type Id = u128;

fn id(issuer: &[u8], serial: &[u8]) -> Id {
    let digest = Sha256::new()
        .chain_update(issuer)
        .chain_update(serial)
        .finalize();
    let bytes = digest.iter().take(size_of::<Id>());
    bytes.fold(0, |id, byte| id << 8 | Id::from(*byte))
}

fn id_of(certificate: &CertificateDer<'_>) -> Option<Id> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(id(parsed.issuer().as_raw(), parsed.raw_serial()))
}

/// The text by which [`Revocations::contains_id`] knows a certificate; `None` if that is malformed.
pub fn certificate_id(certificate: &CertificateDer<'_>) -> Option<String> {
    id_of(certificate).map(|id| format!("{id:032x}"))
}

/// The revoked certificates.
#[derive(Debug, Default)]
pub struct Revocations(BTreeSet<Id>);

impl Revocations {
    pub(super) fn of(lists: &[CertificateRevocationListDer<'_>]) -> Revocations {
        let mut ids = BTreeSet::new();
        for (_, list) in lists
            .iter()
            .flat_map(|list| CertificateRevocationList::from_der(list))
        {
            let entries = list.iter_revoked_certificates();
            ids.extend(entries.map(|entry| id(list.issuer().as_raw(), entry.raw_serial())));
        }
        Revocations(ids)
    }

    pub(super) fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        !self.0.is_empty() && id_of(certificate).is_some_and(|id| self.0.contains(&id))
    }

    /// Whether the certificate with this [`certificate_id`] is revoked.
    pub fn contains_id(&self, id: &str) -> bool {
        Id::from_str_radix(id, 16).is_ok_and(|id| self.0.contains(&id))
    }
}
