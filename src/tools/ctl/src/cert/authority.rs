//! A certificate authority that signs certificates and revocation lists.

use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SerialNumber,
};
use time::{Duration, OffsetDateTime};
use x509_parser::pem::Pem;
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::{display_path, files};
use crate::Error;
use host::clock;

/// Tolerated clock skew of other machines.
const CLOCK_SKEW: Duration = Duration::hours(1);
/// The bytes of a CA's public key that its subject shows.
const CA_ID_BYTES: usize = 4;

/// A certificate authority.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The CA's certificate, as PEM.
    cert: String,
}

/// The subject and permitted uses of a certificate.
pub struct Subject<'a> {
    name: &'a str,
    hosts: &'a [String],
    uses: &'a [ExtendedKeyUsagePurpose],
}

impl<'a> Subject<'a> {
    /// A member's server certificate.
    pub fn server(name: &'a str, hosts: &'a [String]) -> Subject<'a> {
        Subject {
            name,
            hosts,
            uses: &[ExtendedKeyUsagePurpose::ServerAuth],
        }
    }

    /// A member's peer certificate, used as both server and client.
    pub fn member(name: &'a str, hosts: &'a [String]) -> Subject<'a> {
        Subject {
            name,
            hosts,
            uses: &[
                ExtendedKeyUsagePurpose::ServerAuth,
                ExtendedKeyUsagePurpose::ClientAuth,
            ],
        }
    }

    /// A client certificate.
    pub fn client(name: &'a str) -> Subject<'a> {
        Subject {
            name,
            hosts: &[],
            uses: &[ExtendedKeyUsagePurpose::ClientAuth],
        }
    }
}

/// A certificate and its key, PEM.
pub struct Issued {
    pub cert: String,
    pub key: String,
}

impl Authority {
    /// Creates a CA and returns it with its certificate.
    pub fn create(name: &str, days: u32) -> Result<(Authority, String), Error> {
        let key = KeyPair::generate().map_err(cert_error)?;
        let mut params = params(name, &[], days)?;
        // Revocation lists name their issuer, so two CAs that are trusted during a rotation need different subjects.
        let id = const_hex::encode(Vec::from_iter(
            key.public_key_raw().iter().rev().take(CA_ID_BYTES).copied(),
        ));
        params
            .distinguished_name
            .push(DnType::OrganizationalUnitName, id);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let cert = params.self_signed(&key).map_err(cert_error)?.pem();
        Ok((Authority::new(&cert, key)?, cert))
    }

    /// Loads a CA from `<file>.crt` and `<file>.key`.
    pub fn open(directory: &Path, file: &str) -> Result<Authority, Error> {
        let path = |kind: &str| directory.join(format!("{file}.{kind}"));
        let cert = files::read(&path("crt"))?;
        let key = KeyPair::from_pem(&files::read(&path("key"))?).map_err(cert_error)?;
        Authority::new(&cert, key)
    }

    fn new(cert: &str, key: KeyPair) -> Result<Authority, Error> {
        Ok(Authority {
            issuer: Issuer::from_ca_cert_pem(cert, key).map_err(cert_error)?,
            cert: cert.to_owned(),
        })
    }

    /// The CA's private key, as PEM.
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Issues a certificate with a new key.
    pub fn issue(&self, subject: &Subject<'_>, days: u32) -> Result<Issued, Error> {
        let key = KeyPair::generate().map_err(cert_error)?;
        let mut params = params(subject.name, subject.hosts, days)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = subject.uses.to_vec();
        let cert = params.signed_by(&key, &self.issuer).map_err(cert_error)?;
        Ok(Issued {
            cert: cert.pem(),
            key: key.serialize_pem(),
        })
    }

    /// The CRL entry for a certificate; `None` if another CA issued it.
    pub fn revocation(&self, path: &Path) -> Result<Option<RevokedCertParams>, Error> {
        let text = files::read(path)?;
        let (own, other) = (first_pem(&self.cert)?, first_pem(&text)?);
        let own = own.parse_x509().map_err(unreadable)?;
        let other = other.parse_x509().map_err(unreadable)?;
        // Check the signature: CAs from different directories have the same name.
        let is_own = other.verify_signature(Some(own.public_key())).is_ok();
        Ok(is_own.then(|| RevokedCertParams {
            serial_number: SerialNumber::from(other.raw_serial().to_vec()),
            revocation_time: now(),
            reason_code: None,
            invalidity_date: None,
        }))
    }

    /// Signs a revocation list.
    pub fn sign_crl(
        &self,
        revoked_certs: Vec<RevokedCertParams>,
        days: u32,
    ) -> Result<String, Error> {
        let sign_crl = CertificateRevocationListParams {
            this_update: now() - CLOCK_SKEW,
            next_update: now() + Duration::days(days.into()),
            // Must increase with each list.
            crl_number: SerialNumber::from(clock::unix_seconds()),
            issuing_distribution_point: None,
            revoked_certs,
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let signed = sign_crl.signed_by(&self.issuer).map_err(cert_error)?;
        signed.pem().map_err(cert_error)
    }
}

/// Reads the entries of a revocation list.
pub fn revoked(path: &Path) -> Result<Vec<RevokedCertParams>, Error> {
    let unreadable =
        || Error::Certificate(format!("{} is not a revocation list", display_path(path)));
    let text = files::read(path)?;
    let pem = first_pem(&text)?;
    let sign_crl = CertificateRevocationList::from_der(&pem.contents);
    let (_, sign_crl) = sign_crl.map_err(|_| unreadable())?;
    let revoked = sign_crl.iter_revoked_certificates().map(|entry| {
        let at = OffsetDateTime::from_unix_timestamp(entry.revocation_date.timestamp());
        Ok(RevokedCertParams {
            serial_number: SerialNumber::from(entry.raw_serial().to_vec()),
            revocation_time: at.map_err(|_| unreadable())?,
            reason_code: None,
            invalidity_date: None,
        })
    });
    revoked.collect()
}

/// The first item of a PEM file.
fn first_pem(text: &str) -> Result<Pem, Error> {
    let read = Pem::read(std::io::Cursor::new(text));
    read.map(|(pem, _)| pem).map_err(unreadable)
}

fn unreadable(error: impl std::fmt::Display) -> Error {
    Error::Certificate(format!("cannot parse the certificate: {error}"))
}

fn params(name: &str, hosts: &[String], days: u32) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(hosts).map_err(cert_error)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = now() - CLOCK_SKEW;
    params.not_after = now() + Duration::days(days.into());
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

fn now() -> OffsetDateTime {
    let seconds = i64::try_from(clock::unix_seconds()).unwrap_or(0);
    // Fails only beyond the year 9999.
    OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

fn cert_error(error: rcgen::Error) -> Error {
    Error::Certificate(error.to_string())
}
