//! Flags for connecting to the placement center.

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Args;
use placement_client::{Client, Options, Tls};

/// Timeout of a call to the center.
pub const CALL_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

/// The members that `placement-ctl local start` starts.
pub const LOCAL_CENTER: &str = "127.0.0.1:8871,127.0.0.1:8881,127.0.0.1:8891";

/// Addresses, TLS and login. `serve` has the library's flags of the same names, to which clap passes these values on.
#[derive(Args)]
pub struct Connect {
    /// Members of the placement center, host:port,host:port,...
    #[arg(long, global = true, value_delimiter = ',', default_value = LOCAL_CENTER)]
    center: Vec<String>,
    /// Log in as this user, which needs the role `broker`.
    #[arg(long, global = true, requires = "password_file")]
    user: Option<String>,
    /// File whose first line is the user's password.
    #[arg(long, global = true, requires = "user")]
    password_file: Option<PathBuf>,
    /// Use TLS, and trust the certificate authorities in this PEM file.
    #[arg(long, global = true)]
    cacert: Option<PathBuf>,
    /// Client certificate, PEM.
    #[arg(long, global = true, requires_all = ["cacert", "key"])]
    cert: Option<PathBuf>,
    /// Private key of the client certificate, PEM.
    #[arg(long, global = true, requires = "cert")]
    key: Option<PathBuf>,
}

impl Connect {
    /// A client of the center.
    pub fn client(self) -> Result<Client> {
        let mut options = Options::new(self.center).deadline(CALL_TIMEOUT);
        if let Some((user, file)) = self.user.zip(self.password_file) {
            options = options
                .user_from_file(user, &file)
                .with_context(|| format!("read {}", file.display()))?;
        }
        if let Some(ca_file) = self.cacert {
            options = options.tls(Tls::from_files(
                &ca_file,
                self.cert.as_deref().zip(self.key.as_deref()),
            )?);
        }
        Ok(options.client()?)
    }
}
