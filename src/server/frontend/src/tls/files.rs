//! Reads and parses one set of PEM files.

use super::Error;
use super::revocation::ClientVerifier;
use super::validity::{self, Validity};
use config::TlsFiles;
use network::tls::Verifier;
use rustls::RootCertStore;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::SingleCertAndKey;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

/// Maximum file size: a revocation list of about 500,000 certificates. Also stops a mistyped path such as /dev/zero
/// from being read forever.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The raw file contents, empty where none is configured. Compared to detect changes.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Contents {
    cert: Vec<u8>,
    key: Vec<u8>,
    ca: Vec<u8>,
    crl: Vec<u8>,
}

impl Contents {
    pub(super) fn read(files: &TlsFiles) -> Result<Contents, Error> {
        Ok(Contents {
            cert: read(files.cert.as_ref())?,
            key: read(files.key.as_ref())?,
            ca: read(files.ca.as_ref())?,
            crl: read(files.crl.as_ref())?,
        })
    }
}

fn read(path: Option<&PathBuf>) -> Result<Vec<u8>, Error> {
    let Some(path) = path else {
        return Ok(Vec::new());
    };
    host::encoding::read_lossy(path, FILE_BYTES_MAX)
        .map(String::into_bytes)
        .map_err(|source| Error::Read {
            path: path.clone(),
            source,
        })
}

/// The parsed files.
pub(super) struct Material {
    /// This member's certificate chain and key.
    pub(super) identity: Arc<SingleCertAndKey>,
    /// The trusted CAs; empty if client certificates are not required.
    pub(super) authorities: Vec<CertificateDer<'static>>,
    /// The CAs' revocation lists.
    pub(super) revoked: Vec<CertificateRevocationListDer<'static>>,
    /// Verifies client certificates against the CAs and revocation lists.
    pub(super) verifier: ClientVerifier,
    /// Whether that accepts this member's own certificate.
    pub(super) trusts_itself: bool,
    /// The validity periods of all certificates and of the revocation lists.
    pub(super) validity: Validity,
}

impl Material {
    pub(super) fn parse(files: &TlsFiles, contents: &Contents) -> Result<Material, Error> {
        let nowhere = PathBuf::new();
        let path = |path: &Option<PathBuf>| path.clone().unwrap_or_else(|| nowhere.clone());
        let cert_path = path(&files.cert);
        let chain: Vec<CertificateDer<'static>> = all(
            &cert_path,
            &contents.cert,
            "certificate (BEGIN CERTIFICATE)",
        )?;
        let key = PrivateKeyDer::from_pem_slice(&contents.key);
        let key = key.map_err(|error| match error {
            pem::Error::NoItemsFound => Error::content(
                &path(&files.key),
                "contains no private key (BEGIN PRIVATE KEY); encrypted keys are not supported",
            ),
            error => Error::content(&path(&files.key), error),
        })?;
        let own = X509Certificate::from_der(&chain[0]);
        let (_, own) = own.map_err(|error| Error::content(&cert_path, error))?;
        let mut validity = validity::of(&own);
        validity.add_issuers(&chain[1..]);
        let identity = network::tls::identity(chain.clone(), key).map_err(|error| {
            let reason = format!("the key cannot be used with the certificate: {error}");
            Error::content(&path(&files.key), reason)
        })?;
        let mut material = Material {
            identity,
            authorities: Vec::new(),
            revoked: Vec::new(),
            verifier: None,
            trusts_itself: false,
            validity,
        };
        if let Some(ca) = &files.ca {
            let authorities = all(ca, &contents.ca, "certificate (BEGIN CERTIFICATE)")?;
            check_authorities(ca, &authorities)?;
            if let Some(crl) = &files.crl {
                material.revoked = all(crl, &contents.crl, "revocation list (BEGIN X509 CRL)")?;
                let until = check_lists(crl, &material.revoked, &authorities)?;
                material.validity.lists_until = Some(until);
            }
            let verifier = Verifier::of_clients(&authorities, &material.revoked);
            let verifier = verifier.map_err(|error| Error::content(ca, error))?;
            material.trusts_itself = verifier
                .verify_client_cert(&chain[0], &chain[1..], UnixTime::now())
                .is_ok();
            material.verifier = Some(Arc::new(verifier));
            material.validity.add_issuers(&authorities);
            material.authorities = authorities;
        }
        Ok(material)
    }
}

/// All PEM items of one kind; fails if there are none.
fn all<T: PemObject>(path: &Path, content: &[u8], what: &str) -> Result<Vec<T>, Error> {
    let items: Result<Vec<T>, pem::Error> = T::pem_slice_iter(content).collect();
    let items = items.map_err(|error| Error::content(path, error))?;
    if items.is_empty() {
        Err(Error::content(path, format!("contains no {what}")))
    } else {
        Ok(items)
    }
}

fn check_authorities(path: &Path, authorities: &[CertificateDer<'static>]) -> Result<(), Error> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        let added = roots.add(authority.clone());
        added.map_err(|error| Error::content(path, error))?;
    }
    Ok(())
}

/// Requires a revocation list for every CA. Certificates of a CA without one are rejected, and that is better reported
/// at startup. Returns the earliest `nextUpdate` among the issuers' newest lists.
fn check_lists(
    path: &Path,
    lists: &[CertificateRevocationListDer<'static>],
    authorities: &[CertificateDer<'static>],
) -> Result<i64, Error> {
    let mut issuers = BTreeMap::<Vec<u8>, i64>::new();
    for list in lists {
        let parsed = CertificateRevocationList::from_der(list);
        let (_, list) = parsed.map_err(|error| Error::content(path, error))?;
        let next = list.next_update().map_or(i64::MAX, |next| next.timestamp());
        let latest = issuers
            .entry(list.issuer().as_raw().to_vec())
            .or_insert(next);
        *latest = next.max(*latest);
    }
    for authority in authorities {
        let parsed = X509Certificate::from_der(authority);
        let (_, authority) = parsed.map_err(|error| Error::content(path, error))?;
        let subject = authority.subject();
        if !issuers.contains_key(subject.as_raw()) {
            let reason = format!("contains no revocation list of {subject}");
            return Err(Error::content(path, reason));
        }
    }
    Ok(issuers.into_values().min().unwrap_or(i64::MAX))
}
