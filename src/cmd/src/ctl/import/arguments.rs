//! The command line of `import etcd`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;

use crate::bump::BumpArguments;
use crate::ctl::endpoint::Endpoints;
use crate::ctl::login::User;

/// `import etcd`
#[derive(Debug, Args)]
pub struct ImportEtcd {
    /// Members of etcd, version 3.4 or later; the first that answers is read
    #[arg(long, value_name = "HOST:PORT,...")]
    pub endpoints: Endpoints,
    /// Authorities that sign for etcd, PEM; its endpoints are https then
    #[arg(long, value_name = "FILE")]
    pub etcd_cacert: Option<PathBuf>,
    /// Certificate to show to etcd, PEM
    #[arg(long, value_name = "FILE")]
    pub etcd_cert: Option<PathBuf>,
    /// Private key of --etcd-cert
    #[arg(long, value_name = "FILE")]
    pub etcd_key: Option<PathBuf>,
    /// User of etcd, if it has authentication enabled. Without a password or a password file, it is prompted for
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    pub etcd_user: Option<User>,
    /// The password of --etcd-user is the first line of this file; - is the standard input
    #[arg(long, value_name = "FILE", requires = "etcd_user")]
    pub etcd_password_file: Option<PathBuf>,
    /// Only keys that begin with this
    #[arg(
        long,
        value_name = "PREFIX",
        default_value = "",
        hide_default_value = true
    )]
    pub prefix: OsString,
    /// End when everything is here, instead of following
    #[arg(long)]
    pub once: bool,
    #[command(flatten)]
    pub bump: BumpArguments,
}
