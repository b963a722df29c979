//! TLS file settings and their validation. The `tls` module validates the contents of the files.

use super::{Config, Invalid};
use rustls::pki_types::ServerName;
use std::path::PathBuf;

/// TLS of all ports. A port without files is plaintext.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// The client ports: gRPC and HTTP.
    pub client: TlsFiles,
    /// The peer port and outgoing peer connections.
    pub peer: TlsFiles,
    /// DNS name in a member's certificate; `{id}` stands for the member id.
    pub peer_name: String,
}

/// The PEM files of the client ports or of the peer port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// This member's certificate, with any intermediates.
    pub cert: Option<PathBuf>,
    /// The private key of `cert`.
    pub key: Option<PathBuf>,
    /// Trusted CAs. If set, the other side must present a certificate.
    pub ca: Option<PathBuf>,
    /// Revocation lists of those CAs.
    pub crl: Option<PathBuf>,
}

impl TlsFiles {
    /// Whether TLS is enabled.
    pub fn is_set(&self) -> bool {
        self.cert.is_some()
    }
}

impl Default for TlsConfig {
    fn default() -> Self {
        TlsConfig {
            client: TlsFiles::default(),
            peer: TlsFiles::default(),
            peer_name: "node-{id}".to_owned(),
        }
    }
}

impl Config {
    /// Rejects a file that would have no effect, since it would give a false sense of security.
    pub(super) fn check_tls(&self) -> Result<(), Invalid> {
        let (client, peer) = (&self.tls.client, &self.tls.peer);
        let needs = [
            ("tls.cert", &client.cert, "tls.key", &client.key),
            ("tls.key", &client.key, "tls.cert", &client.cert),
            ("tls.client_ca", &client.ca, "tls.cert", &client.cert),
            ("tls.client_crl", &client.crl, "tls.client_ca", &client.ca),
            ("tls.peer_cert", &peer.cert, "tls.peer_key", &peer.key),
            ("tls.peer_key", &peer.key, "tls.peer_ca", &peer.ca),
            ("tls.peer_ca", &peer.ca, "tls.peer_cert", &peer.cert),
            ("tls.peer_crl", &peer.crl, "tls.peer_ca", &peer.ca),
        ];
        for (key, given, needed_key, needed) in needs {
            if let (Some(path), None) = (given, needed) {
                return Err(Invalid {
                    key,
                    value: format!("{:?}", path.display().to_string()),
                    allowed: format!("it has no effect without {needed_key}: set both or none"),
                });
            }
        }
        let names = MemberNames::new(&self.tls.peer_name);
        names.map(drop).map_err(|allowed| Invalid {
            key: "tls.peer_name",
            value: format!("{:?}", self.tls.peer_name),
            allowed,
        })
    }
}

/// The placeholder for the member id in the name pattern.
const ID: &str = "{id}";

/// The DNS name that the certificate of each member carries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberNames(String);

impl MemberNames {
    /// Parses a pattern such as `node-{id}.pc.example.com`.
    ///
    /// # Errors
    /// A description of the expected format.
    pub fn new(pattern: &str) -> Result<MemberNames, String> {
        let names = MemberNames(pattern.to_owned());
        let is_name = matches!(names.of(u64::MAX), Ok(ServerName::DnsName(_)));
        if is_name && pattern.matches(ID).count() == 1 {
            Ok(names)
        } else {
            Err(format!(
                "expected a DNS name in which {ID} stands for the member id, such as node-{ID}"
            ))
        }
    }

    /// The name of one member.
    pub fn of(&self, member: u64) -> Result<ServerName<'static>, String> {
        let name = self.0.replace(ID, &member.to_string());
        ServerName::try_from(name.clone()).map_err(|_| format!("{name:?} is not a DNS name"))
    }
}
