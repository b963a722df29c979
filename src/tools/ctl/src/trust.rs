//! TLS options: trusted CAs and the client certificate.

use std::env;
use std::path::PathBuf;

use clap::Args;
use placement_client::Tls;

use super::Error;
use crate::flags::GLOBAL;

/// Bounds the read of a PEM file.
pub const PEM_BYTES_MAX: u64 = 16 << 20;

/// TLS flags.
#[derive(Clone, Debug, Default, Args)]
pub struct TrustArguments {
    /// CA certificates of the members (PEM); enables TLS for all endpoints [default: $PLACEMENT_CTL_CACERT]
    #[arg(long, value_name = "FILE", global = true, help_heading = GLOBAL)]
    pub cacert: Option<PathBuf>,
    /// Client certificate (PEM) [default: $PLACEMENT_CTL_CERT]
    #[arg(long, value_name = "FILE", global = true, help_heading = GLOBAL)]
    pub cert: Option<PathBuf>,
    /// Private key of --cert [default: $PLACEMENT_CTL_KEY]
    #[arg(id = "private_key", long = "key", value_name = "FILE", global = true, help_heading = GLOBAL)]
    pub key: Option<PathBuf>,
}

impl TrustArguments {
    /// Whether none of the flags was given.
    pub fn is_empty(&self) -> bool {
        self.cacert.is_none() && self.cert.is_none() && self.key.is_none()
    }

    /// Fills missing flags from `outer`.
    pub fn or(self, outer: TrustArguments) -> TrustArguments {
        TrustArguments {
            cacert: self.cacert.or(outer.cacert),
            cert: self.cert.or(outer.cert),
            key: self.key.or(outer.key),
        }
    }
}

/// Reads the files given by flags or the environment; `None` without a CA, which means plaintext.
pub fn read(arguments: &TrustArguments) -> Result<Option<Tls>, Error> {
    let file = |flag: &Option<PathBuf>, variable: &str| {
        let variable = || env::var_os(variable).filter(|path| !path.is_empty());
        flag.clone().or_else(|| variable().map(PathBuf::from))
    };
    read_files(
        file(&arguments.cacert, "PLACEMENT_CTL_CACERT"),
        file(&arguments.cert, "PLACEMENT_CTL_CERT"),
        file(&arguments.key, "PLACEMENT_CTL_KEY"),
    )
}

/// Reads a CA file, a client certificate and its key.
pub fn read_files(
    cacert: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
) -> Result<Option<Tls>, Error> {
    let read = |ca, identity| {
        Tls::from_files(ca, identity)
            .map(Some)
            .map_err(|error| Error::Trust(error.to_string()))
    };
    let reason = match (cacert.as_deref(), cert.as_deref(), key.as_deref()) {
        (None, None, None) => return Ok(None),
        (Some(ca), None, None) => return read(ca, None),
        (Some(ca), Some(cert), Some(key)) => return read(ca, Some((cert, key))),
        (None, Some(_), Some(_)) => "a client certificate requires the server's CA certificate",
        _ => "a certificate and its key must be given together",
    };
    Err(Error::Trust(reason.to_owned()))
}
