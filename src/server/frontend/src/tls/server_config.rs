//! Server-side TLS configuration.

use super::files::Material;
use super::{Error, provider};
use config::TlsFiles;
use rustls::ServerConfig;
use rustls::server::NoServerSessionStorage;
use std::path::PathBuf;
use std::sync::Arc;

/// TLS 1.2 and 1.3. Requires a client certificate if a CA is configured.
pub(super) fn config(files: &TlsFiles, material: Material) -> Result<ServerConfig, Error> {
    let invalid = |path: &Option<PathBuf>, reason: String| {
        Error::content(path.as_deref().unwrap_or("".as_ref()), reason)
    };
    let builder = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| invalid(&files.cert, error.to_string()))?;
    let builder = match material.verifier {
        None => builder.with_no_client_auth(),
        Some(verifier) => builder.with_client_cert_verifier(verifier),
    };
    let mut config = builder.with_cert_resolver(material.identity);
    // No session resumption: it would let an expired or revoked certificate pass unchecked.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}
