//! The command-line flags that every broker needs, and what follows from them.

mod variables;

use std::fmt::Display;
use std::fs::File;
use std::path::{Path, PathBuf};

use placement_client::broker::Registration;
use placement_client::cluster::ClusterName;
use placement_client::{self as client, Client, Tls};

use self::variables::Checking;
use crate::{Error, Options};

/// The flags for a broker's id, directory, addresses and rack, and for the center with its TLS and login. Each can also
/// come from an environment variable, which `--help` names. A variable that begins with `PLACEMENT_BROKER_` and
/// belongs to no flag of the command is refused. This type needs the crate's feature `flags`.
///
/// ```no_run
/// use clap::Parser;
/// use placement_broker::client::cluster::cluster;
/// use placement_broker::{Broker, FileLog, Flags};
///
/// /// My broker.
/// #[derive(Parser)]
/// struct Arguments {
///     #[command(flatten)]
///     flags: Flags,
/// }
///
/// # async fn example() -> Result<(), placement_broker::Error> {
/// let Arguments { flags } = Arguments::parse();
/// let options = flags.options(flags.registration(cluster("log", "main"))?);
/// let (broker, running) = Broker::start(flags.client()?, options, FileLog::open).await?;
/// # Ok(())
/// # }
/// ```
///
/// To change a flag, pass its name with underscores to clap's `mut_arg`. If you make `replication` optional, a broker
/// without that flag has a [shared port](Options::shared_port).
#[derive(Clone, clap::Args)]
#[command(about = None, long_about = None)]
#[group(skip)]
pub struct Flags {
    /// Broker id, from 1, or a pod name that ends in it, such as broker-1; stays with the data directory.
    #[arg(long, value_name = "ID", env = variable("PLACEMENT_BROKER_NODE"), value_parser = Checking(node))]
    node: u32,
    /// Data directory.
    #[arg(long, value_name = "DIR", env = variable("PLACEMENT_BROKER_DATA"))]
    data: PathBuf,
    /// Address to listen on for clients.
    #[arg(long, value_name = "HOST:PORT", env = variable("PLACEMENT_BROKER_LISTEN"))]
    listen: String,
    /// Address at which clients reach this broker, if that is not the one of --listen.
    #[arg(long, value_name = "HOST:PORT", env = variable("PLACEMENT_BROKER_ADVERTISE"), value_parser = host_and_port)]
    advertise: Option<String>,
    /// Address at which the other brokers reach this one.
    #[arg(long, value_name = "HOST:PORT", env = variable("PLACEMENT_BROKER_REPLICATION"), required = true)]
    replication: Option<String>,
    /// Address to listen on for the other brokers, if that is not the one of --replication.
    #[arg(long, value_name = "HOST:PORT", env = variable("PLACEMENT_BROKER_BIND_REPLICATION"))]
    #[arg(requires = "replication")]
    bind_replication: Option<String>,
    /// Rack (failure domain).
    #[arg(long, env = variable("PLACEMENT_BROKER_RACK"), default_value = "", hide_default_value = true)]
    rack: String,
    /// Members of the placement center, separated by commas.
    #[arg(long, value_name = "HOST:PORT", env = variable("PLACEMENT_BROKER_CENTER"))]
    #[arg(value_delimiter = ',', default_value = "127.0.0.1:8871")]
    center: Vec<String>,
    /// Use TLS to the center and between brokers, and trust the certificate authorities in this PEM file.
    #[arg(long, value_name = "FILE", env = variable("PLACEMENT_BROKER_CACERT"))]
    cacert: Option<PathBuf>,
    /// Client certificate for the center (PEM).
    #[arg(long, value_name = "FILE", env = variable("PLACEMENT_BROKER_CERT"), requires_all = ["cacert", "key"])]
    cert: Option<PathBuf>,
    /// Private key of --cert (PEM).
    #[arg(long, value_name = "FILE", env = variable("PLACEMENT_BROKER_KEY"), hide_env_values = true, requires = "cert")]
    key: Option<PathBuf>,
    /// Log in to the center as this user, which needs `broker` access.
    #[arg(long, value_name = "NAME", env = variable("PLACEMENT_BROKER_USER"), requires = "password_file")]
    user: Option<String>,
    /// File whose first line is the password of --user.
    #[arg(long, value_name = "FILE", env = variable("PLACEMENT_BROKER_PASSWORD_FILE"))]
    #[arg(hide_env_values = true, requires = "user")]
    password_file: Option<PathBuf>,
}

impl Flags {
    /// The broker's id.
    pub fn node(&self) -> u32 {
        self.node
    }

    /// The broker's rack, which is empty unless it was given.
    pub fn rack(&self) -> &str {
        &self.rack
    }

    /// The address on which your server listens for clients.
    pub fn listen(&self) -> &str {
        &self.listen
    }

    /// The registration in `cluster`, with the broker's id, its rack and the address for clients.
    ///
    /// # Errors
    /// [`Error::Fatal`], with the flag's name, for the id 0 or an address that is not `host:port`.
    pub fn registration(&self, cluster: ClusterName) -> Result<Registration, Error> {
        for (flag, address) in [
            ("--listen", Some(&self.listen)),
            ("--replication", self.replication.as_ref()),
            ("--bind-replication", self.bind_replication.as_ref()),
        ] {
            let checked = address.map(|address| host_and_port(address));
            checked.transpose().map_err(invalid(flag))?;
        }
        if self.node == 0 {
            return Err(invalid("--node")(
                "brokers are numbered from 1; give a StatefulSet `ordinals: {start: 1}`",
            ));
        }
        let registration = Registration::new(cluster, self.node).map_err(invalid("--node"))?;
        let address = self.advertise.as_ref().unwrap_or(&self.listen);
        Ok(registration.address(address).rack(&self.rack))
    }

    /// The options for a [registration](Flags::registration), with the directory and the addresses for replication.
    pub fn options(&self, registration: Registration) -> Options {
        let options = Options::new(registration, &self.data);
        match &self.replication {
            Some(address) => options
                .replication(address)
                .bind(self.bind_replication.as_ref().unwrap_or(address)),
            None => options.shared_port(),
        }
    }

    /// A client of the center, with the TLS and the login. It connects on its first request.
    ///
    /// # Errors
    /// [`Error::Fatal`], with the flag's name, if an address or a file is unusable.
    pub fn client(&self) -> Result<Client, Error> {
        self.client_with(|options| options)
    }

    /// Like [`Flags::client`], with further options, such as a deadline. The errors are the same.
    pub fn client_with(
        &self,
        configure: impl FnOnce(client::Options) -> client::Options,
    ) -> Result<Client, Error> {
        let mut options = client::Options::new(&self.center);
        let mut flags = "--center";
        if let Some(authorities) = &self.cacert {
            let identity = self.cert.as_deref().zip(self.key.as_deref());
            check_readable("--cacert", authorities)?;
            flags = "--center or --cacert";
            if let Some((certificate, key)) = identity {
                check_readable("--cert", certificate)?;
                check_readable("--key", key)?;
                flags = "--center, --cacert, --cert or --key";
            }
            options = options.tls(Tls::from_files(authorities, identity).map_err(invalid(flags))?);
        }
        if let Some((user, file)) = self.user.as_ref().zip(self.password_file.as_deref()) {
            let with_login = options.user_from_file(user, file);
            options = with_login.map_err(|error| unreadable("--password-file", &error))?;
        }
        configure(options).client().map_err(invalid(flags))
    }
}

/// The name of a flag's environment variable, unless that is empty: as in `placement-ctl`, it then counts as unset.
fn variable(name: &'static str) -> Option<&'static str> {
    let is_empty = std::env::var_os(name).is_some_and(|value| value.is_empty());
    (!is_empty).then_some(name)
}

fn node(text: &str) -> Result<u32, &'static str> {
    let is_name = |name: &str| name.starts_with(|first: char| first.is_ascii_alphabetic());
    let id = match text.rsplit_once('-') {
        Some((name, ordinal)) if is_name(name) => ordinal,
        _ => text,
    };
    id.parse()
        .map_err(|_| "expected a number, or a name that ends in one, such as broker-1")
}

fn host_and_port(text: &str) -> Result<String, &'static str> {
    match text.rsplit_once(':') {
        Some((host, port))
            if !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok() =>
        {
            Ok(text.to_owned())
        }
        _ => Err("expected HOST:PORT"),
    }
}

fn check_readable(flag: &str, path: &Path) -> Result<(), Error> {
    let opened = File::open(path).map(drop);
    opened.map_err(|error| unreadable(flag, &error))
}

/// The error names neither the path nor a text that may contain it, because a secret may stand in the path's place.
fn unreadable(flag: &str, error: &std::io::Error) -> Error {
    invalid(flag)(format!("cannot read the file: {}", error.kind()))
}

/// Returns a function for `map_err` that names the flag.
fn invalid<E: Display>(flag: &str) -> impl FnOnce(E) -> Error {
    move |cause| Error::Fatal(format!("{flag}: {cause}"))
}
