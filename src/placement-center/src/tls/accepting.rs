//! How this node takes part in a handshake that another side begins.

use super::files::Material;
use super::{Error, provider};
use crate::config::TlsFiles;
use rustls::ServerConfig;
use rustls::server::NoServerSessionStorage;
use std::path::PathBuf;
use std::sync::Arc;

/// TLS 1.2 and 1.3. Who connects needs a certificate when there is somebody to vouch for it.
pub(super) fn config(files: &TlsFiles, material: Material) -> Result<ServerConfig, Error> {
    let wrong = |path: &Option<PathBuf>, reason: String| {
        Error::content(path.as_deref().unwrap_or("".as_ref()), reason)
    };
    let builder = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| wrong(&files.cert, error.to_string()))?;
    let builder = match material.judge {
        None => builder.with_no_client_auth(),
        Some(judge) => builder.with_client_cert_verifier(judge),
    };
    let mut config = builder.with_cert_resolver(material.identity);
    // Nobody resumes a session: a certificate that has ended or was taken back since would pass unseen.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}
