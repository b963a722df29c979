//! The command line of `import etcd`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;

use crate::endpoint::Endpoints;
use crate::login::User;
use config::bump::BumpArguments;

/// `import etcd`
#[derive(Debug, Args)]
pub struct ImportEtcd {
    /// Members of etcd 3.4 or later; the first reachable one is used
    #[arg(long, value_name = "HOST:PORT,...")]
    pub endpoints: Endpoints,
    /// CA certificates for etcd (PEM); enables TLS
    #[arg(long, value_name = "FILE")]
    pub etcd_cacert: Option<PathBuf>,
    /// Client certificate for etcd (PEM)
    #[arg(long, value_name = "FILE")]
    pub etcd_cert: Option<PathBuf>,
    /// Private key of --etcd-cert
    #[arg(long, value_name = "FILE")]
    pub etcd_key: Option<PathBuf>,
    /// etcd user, if authentication is enabled; prompts if no password or password file is given
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    pub etcd_user: Option<User>,
    /// Read the password of --etcd-user from the first line of this file; - is standard input
    #[arg(long, value_name = "FILE", requires = "etcd_user")]
    pub etcd_password_file: Option<PathBuf>,
    /// Import only keys with this prefix
    #[arg(
        long,
        value_name = "PREFIX",
        default_value = "",
        hide_default_value = true
    )]
    pub prefix: OsString,
    /// Exit once caught up instead of following changes
    #[arg(long)]
    pub once: bool,
    /// Import although etcd requires a login and the center does not, so that anyone can read the keys
    #[arg(long)]
    pub allow_open: bool,
    #[command(flatten)]
    pub bump: BumpArguments,
}
