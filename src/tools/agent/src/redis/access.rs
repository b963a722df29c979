//! Who may ask: the password, and TLS with the certificates of `redis.conf`.

use crate::model::lenient;
use crate::redis::conf::Conf;
use crate::redis::launch::{Launch, read_password};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use serde::Deserialize;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

/// The section `redis.sentinel`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    pub listen: Option<SocketAddr>,
    pub password_file: Option<PathBuf>,
    #[serde(deserialize_with = "lenient::switch")]
    pub tls: bool,
}

#[derive(Clone)]
pub struct Access {
    pub(crate) password: Option<String>,
    pub(crate) tls: Option<TlsAcceptor>,
}

impl Access {
    /// Blocks on the disk.
    pub fn read(launch: &Launch) -> Result<Access, String> {
        let options = &launch.options.sentinel;
        let tls =
            || acceptor(&launch.conf()?).map_err(|error| format!("`redis.sentinel.tls`: {error}"));
        Ok(Access {
            password: options
                .password_file
                .as_deref()
                .map(read_password)
                .transpose()?,
            tls: options.tls.then(tls).transpose()?,
        })
    }
}

fn acceptor(conf: &Conf) -> Result<TlsAcceptor, Box<dyn std::error::Error>> {
    let provider = network::tls::provider();
    let mut verifier = WebPkiClientVerifier::no_client_auth();
    if !conf.is("tls-auth-clients", "no") && !conf.is("tls-auth-clients", "optional") {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(read_pem::<CertificateDer<'_>>(conf, "tls-ca-cert-file")?);
        verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone())
            .build()?;
    }
    let key = read_pem::<PrivateKeyDer<'_>>(conf, "tls-key-file")?
        .pop()
        .ok_or("`tls-key-file` has no unencrypted key")?;
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_single_cert(read_pem(conf, "tls-cert-file")?, key)?;
    Ok(Arc::new(config).into())
}

fn read_pem<T: PemObject>(conf: &Conf, directive: &str) -> Result<Vec<T>, String> {
    let path = conf
        .path(directive)
        .ok_or(format!("redis.conf has no `{directive}`"))?;
    T::pem_file_iter(&path)
        .and_then(Iterator::collect)
        .map_err(|error| format!("{}: {error}", path.display()))
}
