//! The cause and the remedy of each TLS failure, worded so that clients and servers can both use them.

use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};
use std::io;

/// What a client without TLS reports when the server responds with a TLS alert.
pub const REQUIRED: &str = "the server requires TLS, but this client is not configured for it: give it the server's CA \
                            certificate";

const ALGORITHMS: &str = "a signature is invalid or uses an unsupported algorithm: check that the CA file holds the CA \
                          that signed the certificate, and that keys are RSA of at least 2048 bits, ECDSA on P-256, \
                          P-384 or P-521, or Ed25519, with SHA-256 or stronger";

/// Whether bytes from a connection without TLS start a TLS alert record.
pub fn is_alert(bytes: &[u8]) -> bool {
    bytes.starts_with(&[0x15, 0x03])
}

/// The TLS error inside an I/O error, if there is one.
pub fn cause(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// The cause and the remedy, followed by the details from rustls.
pub fn describe(error: &Error) -> String {
    format!("{} ({error})", advice(error))
}

/// Rewords the error of a handshake that this side started.
pub fn explain_handshake(error: io::Error) -> io::Error {
    let reason = match (cause(&error), error.kind()) {
        (Some(cause), _) => describe(cause),
        (None, io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
            "the other side closed the connection during the TLS handshake: it may not use TLS \
             on this port"
                .to_owned()
        }
        (None, _) => return error,
    };
    io::Error::new(error.kind(), reason)
}

/// The cause and the remedy. The set of texts is small and fixed.
pub fn advice(error: &Error) -> &'static str {
    match error {
        Error::InvalidCertificate(fault) => certificate_advice(fault),
        Error::AlertReceived(alert) => alert_advice(*alert),
        Error::NoCertificatesPresented => {
            "the other side sent no certificate: give it one that the CA file vouches for, with an RSA, P-256, P-384, \
             P-521 or Ed25519 key"
        }
        Error::InvalidMessage(_) => {
            "the other side does not speak TLS: configure TLS on both sides, and use https://"
        }
        Error::InconsistentKeys(_) => "the private key does not belong to the certificate",
        Error::InvalidCertRevocationList(_) => {
            "a revocation list cannot be used: have its CA issue a new one, in version 2"
        }
        Error::NoApplicationProtocol => {
            "the other side asked for a protocol that this port does not serve: check which port it connects to"
        }
        Error::PeerIncompatible(PeerIncompatible::NoSignatureSchemesInCommon) => {
            "the other side does not support this side's type of key: use an RSA or P-256 key"
        }
        Error::PeerIncompatible(_) => {
            "the two sides have no TLS version or cipher in common: use TLS 1.2 or 1.3, with ECDHE on X25519, P-256 \
             or P-384, and AES-GCM or ChaCha20"
        }
        _ => "the TLS handshake failed",
    }
}

fn certificate_advice(fault: &CertificateError) -> &'static str {
    use CertificateError as Fault;
    match fault {
        Fault::UnknownIssuer => {
            "the other side's certificate is not signed by a trusted CA: add its CA to the CA file, or have it send \
             its intermediate certificates"
        }
        Fault::Expired | Fault::ExpiredContext { .. } => {
            "the other side's certificate has expired: renew it, or check the clock"
        }
        Fault::NotValidYet | Fault::NotValidYetContext { .. } => {
            "the other side's certificate is not valid yet: check the clocks"
        }
        Fault::Revoked => "the other side's certificate is revoked: issue a new one",
        Fault::UnknownRevocationStatus => {
            "no revocation list covers the other side's certificate: add the list of every CA in its chain"
        }
        Fault::NotValidForName | Fault::NotValidForNameContext { .. } => {
            "the other side's certificate is for another name: connect by a name in its subjectAltName, or reissue it \
             with this one"
        }
        Fault::InvalidPurpose | Fault::InvalidPurposeContext { .. } => {
            "the other side's certificate is for another purpose: its extendedKeyUsage needs clientAuth for a client, \
             serverAuth for a server, and both for a member"
        }
        Fault::BadSignature
        | Fault::UnsupportedSignatureAlgorithmContext { .. }
        | Fault::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => ALGORITHMS,
        Fault::Other(other)
            if other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity) =>
        {
            "the other side's certificate is marked as a CA and is not in the CA file: add it there, or reissue it \
             with basicConstraints=CA:FALSE"
        }
        _ => {
            "the other side's certificate chain cannot be used: reissue it without unknown critical extensions, with \
             intermediate CAs that are X.509 v3 and CA:TRUE"
        }
    }
}

fn alert_advice(alert: AlertDescription) -> &'static str {
    use AlertDescription as Alert;
    match alert {
        Alert::CertificateRequired => {
            "the server requires a client certificate: give this client a certificate and its key"
        }
        Alert::UnknownCA => {
            "the other side does not trust this side's certificate: add its CA to the other side's CA file"
        }
        Alert::CertificateExpired => {
            "the other side rejected this side's certificate as expired or not valid yet: renew it, or check the clocks"
        }
        Alert::CertificateRevoked => {
            "the other side rejected this side's certificate as revoked: issue a new one"
        }
        Alert::UnsupportedCertificate => {
            "the other side rejected the purpose of this side's certificate: check its extendedKeyUsage"
        }
        Alert::BadCertificate | Alert::CertificateUnknown | Alert::AccessDenied => {
            "the other side rejected this side's certificate: check its names and the other side's CA file; the \
             other side's log has the cause"
        }
        Alert::DecryptError => ALGORITHMS,
        Alert::NoApplicationProtocol => {
            "this port serves another protocol: check that the gRPC, HTTP and peer ports are not mixed up"
        }
        _ => "the other side aborted the TLS handshake: its log has the cause",
    }
}
