//! `placement-ctl cert`: minimal CAs for trying out TLS. Their keys are stored next to the certificates, so they are
//! not for production.

mod authority;
mod files;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use config::TlsConfig;

use super::Error;
use super::output::Output;
use authority::{Authority, Subject};

/// Default certificate directory.
const DIRECTORY: &str = "certs";

/// File names of the two CAs: one for client connections, one for peer connections.
const CLIENTS: &str = "client-ca";
const PEERS: &str = "peer-ca";

/// Subcommands of `cert`.
#[derive(Debug, Subcommand)]
pub enum CertCommand {
    /// Create a client CA and a peer CA
    #[command(after_help = "Example:\n  placement-ctl cert init")]
    Init(CertOptions),
    /// Issue a certificate
    #[command(after_help = "Example:\n  placement-ctl cert issue client alice")]
    Issue {
        /// Directory and validity
        #[command(flatten)]
        options: CertOptions,
        /// Subject
        #[command(subcommand)]
        subject: SubjectCommand,
    },
    /// Revoke certificates by adding them to the CA's revocation list
    #[command(after_help = "Example:\n  placement-ctl cert revoke certs/client-alice.crt")]
    Revoke {
        /// Directory and validity
        #[command(flatten)]
        options: CertOptions,
        /// Certificates created by `cert issue`
        #[arg(required = true, value_name = "FILE")]
        certificates: Vec<PathBuf>,
    },
}

/// The ids in a set change with the data directories. This name fits `tls.peer_name = "node-{id}.set.internal"`.
const SET_PEER_NAME: &str = "*.set.internal";

/// Flags shared by all `cert` commands.
#[derive(Debug, Args)]
pub struct CertOptions {
    /// Certificate directory
    #[arg(long, global = true, value_name = "DIR", default_value = DIRECTORY)]
    dir: PathBuf,
    /// Validity period in days
    #[arg(long, global = true, value_name = "N", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: u32,
}

/// The subject of a new certificate.
#[derive(Debug, Subcommand)]
pub enum SubjectCommand {
    /// Issue a member's server certificate and peer certificate
    #[command(
        after_help = "Example:\n  placement-ctl cert issue member 1 --host node-1.example.com,10.0.0.1"
    )]
    Member {
        /// The member's node_id
        #[arg(value_parser = clap::value_parser!(u64).range(1..=i64::MAX as u64))]
        id: u64,
        /// Host names and IP addresses that clients connect to
        #[arg(long = "host", value_name = "HOST", value_delimiter = ',')]
        #[arg(default_values = ["localhost", "127.0.0.1", "::1"])]
        hosts: Vec<String>,
    },
    /// Issue the server certificate and peer certificate that all servers of a set share
    #[command(
        after_help = "Example:\n  placement-ctl cert issue set --host 10.0.0.1,10.0.0.2,10.0.0.3"
    )]
    Set {
        /// Host names and IP addresses that clients connect to
        #[arg(
            long = "host",
            value_name = "HOST",
            value_delimiter = ',',
            required = true
        )]
        hosts: Vec<String>,
    },
    /// Issue a client certificate
    #[command(after_help = "Example:\n  placement-ctl cert issue client alice")]
    Client {
        /// Client name, used as the common name
        #[arg(value_parser = name)]
        name: String,
    },
}

/// Validates a client name, which becomes part of a file name.
fn name(text: &str) -> Result<String, String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.@".contains(c);
    if text.is_empty() || text.len() > 64 || text.starts_with('.') || !text.chars().all(is_plain) {
        return Err("expected 1 to 64 letters, digits, or any of - _ . @".to_owned());
    }
    Ok(text.to_owned())
}

/// Runs a `cert` subcommand. Only revocation lists are ever overwritten.
pub fn run(output: &Output, command: &CertCommand) -> Result<(), Error> {
    let made = match command {
        CertCommand::Init(options) => init(options)?,
        CertCommand::Issue { options, subject } => issue(options, subject)?,
        CertCommand::Revoke {
            options,
            certificates,
        } => revoke(options, certificates)?,
    };
    output.print(&made, |made| {
        let lines: Vec<String> = made.iter().map(|path| path.display().to_string()).collect();
        lines.join("\n")
    })?;
    Ok(())
}

fn init(options: &CertOptions) -> Result<Vec<PathBuf>, Error> {
    let mut batch = files::Batch::default();
    for (file, name) in [
        (CLIENTS, "placement-center clients"),
        (PEERS, "placement-center members"),
    ] {
        let (authority, cert) = Authority::create(name, options.days)?;
        let path = |kind: &str| options.dir.join(format!("{file}.{kind}"));
        batch.public(path("crt"), cert);
        batch.secret(path("key"), authority.key_pem());
        batch.public(path("crl"), authority.sign_crl(Vec::new(), options.days)?);
    }
    files::make_directory(&options.dir)?;
    batch.write()
}

fn issue(options: &CertOptions, subject: &SubjectCommand) -> Result<Vec<PathBuf>, Error> {
    let mut batch = files::Batch::default();
    let mut add = |authority: &str, file: String, subject: &Subject<'_>| {
        let issued = Authority::open(&options.dir, authority)?.issue(subject, options.days)?;
        batch.public(options.dir.join(format!("{file}.crt")), issued.cert);
        batch.secret(options.dir.join(format!("{file}.key")), issued.key);
        Ok::<(), Error>(())
    };
    match subject {
        SubjectCommand::Member { id, hosts } => {
            let name = TlsConfig::default()
                .peer_name
                .replace("{id}", &id.to_string());
            let member = [name.clone()];
            add(CLIENTS, name.clone(), &Subject::server(&name, hosts))?;
            add(
                PEERS,
                format!("{name}-peer"),
                &Subject::member(&name, &member),
            )?;
        }
        SubjectCommand::Set { hosts } => {
            add(CLIENTS, "set".to_owned(), &Subject::server("set", hosts))?;
            add(
                PEERS,
                "set-peer".to_owned(),
                &Subject::member("set", &[SET_PEER_NAME.to_owned()]),
            )?;
        }
        SubjectCommand::Client { name } => {
            add(CLIENTS, format!("client-{name}"), &Subject::client(name))?;
        }
    }
    batch.write()
}

fn revoke(options: &CertOptions, certificates: &[PathBuf]) -> Result<Vec<PathBuf>, Error> {
    let mut lists = Vec::new();
    for file in [CLIENTS, PEERS] {
        let authority = Authority::open(&options.dir, file)?;
        let path = options.dir.join(format!("{file}.crl"));
        let mut revoked = authority::revoked(&path)?;
        let before = revoked.len();
        for certificate in certificates {
            revoked.extend(authority.revocation(certificate)?);
        }
        if revoked.len() > before {
            files::replace(&path, &authority.sign_crl(revoked, options.days)?)?;
            lists.push(path);
        }
    }
    if lists.is_empty() {
        Err(Error::Certificate(format!(
            "none of the certificates was issued by a CA in {}",
            display_path(&options.dir)
        )))
    } else {
        crate::output::notify(
            "copy the list to every member: one with the old list still accepts the certificate",
        );
        Ok(lists)
    }
}

fn display_path(path: &Path) -> String {
    path.display().to_string()
}

#[cfg(test)]
mod tests;
