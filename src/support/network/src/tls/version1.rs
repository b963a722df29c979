//! X.509 v1 certificates, which `openssl x509 -req` makes before OpenSSL 3.2 and which webpki does not parse.
//!
//! A v1 certificate means the same as a v3 certificate without extensions; the encodings differ only in the version
//! field. So the field is inserted before webpki sees the certificate, and removed again to check the issuer's
//! signature. Every other check (chain, validity, revocation, that it cannot act as a CA) remains webpki's.

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_parser::asn1_rs::{FromDer, Sequence, ToDer};

/// `[0] EXPLICIT INTEGER 2`, the first field of a v3 certificate.
const VERSION_3: &[u8] = &[0xa0, 0x03, 0x02, 0x01, 0x02];
/// The tag of the serial number, the first field of a v1 certificate.
const INTEGER: u8 = 0x02;

type Algorithms = &'static [&'static dyn SignatureVerificationAlgorithm];

/// The v3 form of a v1 certificate. Anything else is returned unchanged.
pub(super) fn upgrade<'a>(certificate: &'a CertificateDer<'_>) -> CertificateDer<'a> {
    let upgraded = || {
        let ([], whole) = Sequence::from_der(certificate).ok()? else {
            return None;
        };
        let (signature, signed) = Sequence::from_der(&whole.content).ok()?;
        if signed.content.first() != Some(&INTEGER) {
            return None;
        }
        sequence(&[&sequence(&[VERSION_3, &signed.content])?, signature])
    };
    upgraded().map_or_else(|| certificate.as_ref().into(), Into::into)
}

/// What the issuer signed, given the signed part of an upgraded certificate.
fn original(signed: &[u8]) -> Option<Vec<u8>> {
    let (_, signed) = Sequence::from_der(signed).ok()?;
    sequence(&[signed.content.strip_prefix(VERSION_3)?])
}

fn sequence(parts: &[&[u8]]) -> Option<Vec<u8>> {
    Sequence::new(parts.concat().into()).to_der_vec().ok()
}

/// Makes algorithms for certificate chains accept upgraded certificates. Leaks, so call it once.
pub(super) fn extend(algorithms: Algorithms) -> Algorithms {
    let extended = algorithms.iter().map(|algorithm| {
        Box::leak(Box::new(EitherVersion(*algorithm))) as &dyn SignatureVerificationAlgorithm
    });
    extended.collect::<Vec<_>>().leak()
}

#[derive(Debug)]
struct EitherVersion(&'static dyn SignatureVerificationAlgorithm);

impl SignatureVerificationAlgorithm for EitherVersion {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let verify = |message: &[u8]| self.0.verify_signature(public_key, message, signature);
        verify(message).or_else(|invalid| verify(&original(message).ok_or(invalid)?))
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}
