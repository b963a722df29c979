//! A side's own certificate and key, and the TLS configuration of a client.

use super::version1::upgrade;
use super::{Verifier, describe, provider};
use rustls::ClientConfig;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::io;
use std::sync::Arc;

/// Pairs a certificate chain with its private key.
///
/// # Errors
/// The key is of an unsupported type, or belongs to another certificate.
pub fn identity(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> io::Result<Arc<SingleCertAndKey>> {
    let key = provider().key_provider.load_private_key(key).map_err(|_| {
        io::Error::other(
            "the private key is of an unsupported type: use RSA with 2048 to 4096 bits, ECDSA \
             on P-256, P-384 or P-521, or Ed25519",
        )
    })?;
    let own = chain.first().map(|own| upgrade(own).into_owned());
    let matches = CertifiedKey::new(own.into_iter().collect(), Arc::clone(&key)).keys_match();
    matches.map_err(|error| io::Error::other(describe(&error)))?;
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}

/// The configuration of a client, from the PEM of a CA file and, optionally, of its own certificate and key.
///
/// # Errors
/// Which of them is unusable, and why.
pub fn client_config(trusted: &[u8], own: Option<(&[u8], &[u8])>) -> io::Result<ClientConfig> {
    let verifier = Verifier::of_servers(&certificates(trusted, "the CA file")?, &[]);
    let verifier = verifier.map_err(io::Error::other)?;
    // An application that installed a provider has chosen its ciphers and key exchanges.
    let provider = CryptoProvider::get_default().map_or_else(provider, Arc::clone);
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some((chain, key)) = own else {
        return Ok(builder.with_no_client_auth());
    };
    let chain = certificates(chain, "the client certificate file")?;
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| {
        io::Error::other(format!(
            "the key file holds no private key in PEM without a passphrase ({error})"
        ))
    })?;
    Ok(builder.with_client_cert_resolver(identity(chain, key)?))
}

fn certificates(pem: &[u8], what: &str) -> io::Result<Vec<CertificateDer<'static>>> {
    let reason = match CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>() {
        Ok(certificates) if !certificates.is_empty() => return Ok(certificates),
        Ok(_) => format!("{what} holds no certificate"),
        Err(error) => format!("{what} is not valid PEM: {error}"),
    };
    Err(io::Error::other(reason))
}

/// The name to expect in the certificate of a host. An IPv6 address may be in brackets.
///
/// # Errors
/// It is neither a DNS name nor an IP address.
pub fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
        .map_err(|_| io::Error::other(format!("{host:?} is not a DNS name or an IP address")))
}
