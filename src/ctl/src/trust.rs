//! TLS options: trusted CAs and the client certificate.

use std::env;
use std::fs;
use std::path::PathBuf;

use clap::Args;
use rustls::ClientConfig;

use super::Error;
use super::center::GLOBAL;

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

/// The contents of the TLS files.
#[derive(Debug)]
pub struct Trust {
    authorities: Vec<u8>,
    /// A certificate and its key.
    identity: Option<(Vec<u8>, Vec<u8>)>,
}

impl Trust {
    /// Reads the files given by flags or the environment; `None` without a CA, which means plaintext.
    pub fn read(arguments: &TrustArguments) -> Result<Option<Trust>, Error> {
        let file = |flag: &Option<PathBuf>, variable: &str| {
            let variable = || env::var_os(variable).filter(|path| !path.is_empty());
            flag.clone().or_else(|| variable().map(PathBuf::from))
        };
        Trust::of(
            file(&arguments.cacert, "PLACEMENT_CTL_CACERT"),
            file(&arguments.cert, "PLACEMENT_CTL_CERT"),
            file(&arguments.key, "PLACEMENT_CTL_KEY"),
        )
    }

    /// Reads a CA file, a client certificate and its key.
    pub fn of(
        cacert: Option<PathBuf>,
        cert: Option<PathBuf>,
        key: Option<PathBuf>,
    ) -> Result<Option<Trust>, Error> {
        let read = |path: PathBuf| {
            fs::read(&path).map_err(|error| Error::Trust(format!("{}: {error}", path.display())))
        };
        let identity = match (cert, key) {
            (Some(cert), Some(key)) => Some((read(cert)?, read(key)?)),
            (None, None) => None,
            _ => {
                return Err(Error::Trust(
                    "a certificate and its key must be given together".to_owned(),
                ));
            }
        };
        match cacert {
            Some(cacert) => Ok(Some(Trust {
                authorities: read(cacert)?,
                identity,
            })),
            None if identity.is_some() => {
                let reason = "a client certificate requires the server's CA certificate";
                Err(Error::Trust(reason.to_owned()))
            }
            None => Ok(None),
        }
    }

    /// The TLS configuration, for gRPC and HTTP.
    pub fn config(&self) -> Result<ClientConfig, Error> {
        let identity = self.identity.as_ref();
        let identity = identity.map(|(cert, key)| (&cert[..], &key[..]));
        network::tls::client_config(&self.authorities, identity)
            .map_err(|error| Error::Trust(error.to_string()))
    }
}
