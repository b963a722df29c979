//! Client options.

use crate::client::Client;
use crate::credential_files::{FILE_BYTES_MAX, Paths, Pem, TlsFiles, lasting, read};
use crate::endpoint::Address;
use crate::login::Login;
use crate::members::{Member, Members};
use crate::{Error, random};
use network::Connector;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Default request deadline. Covers a leader election with time to spare.
const DEADLINE: Duration = Duration::from_secs(10);
/// Connect timeout, excluding name resolution. A host that is down does not even refuse the connection.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);
/// HTTP/2 ping interval. Detects a hung member behind an idle stream.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// HTTP/2 ping timeout.
const PING_TIME_MAX: Duration = Duration::from_secs(4);
/// HTTP/2 flow control window per stream, sized for a page of large values.
const WINDOW_BYTES: u32 = 4 << 20;

/// How to reach the placement center.
///
/// ```no_run
/// # async fn example() -> Result<(), placement_client::Error> {
/// use placement_client::{Options, Tls};
/// use std::time::Duration;
///
/// let authority = std::fs::read("ca.pem").expect("a file");
/// let client = Options::new(["center1:8871", "center2:8871", "center3:8871"])
///     .tls(Tls::new(authority))
///     .user("orders", "a secret")
///     .deadline(Duration::from_secs(3))
///     .client()?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Options {
    endpoints: Vec<String>,
    deadline: Duration,
    tls: Option<Tls>,
    login: Option<Login>,
}

/// Trusted CAs and an optional client certificate, all in PEM. `Debug` hides the contents.
#[derive(Clone)]
pub struct Tls {
    pem: Pem,
    paths: Paths,
    server_name: Option<String>,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tls(hidden)")
    }
}

impl Tls {
    /// Trusts members whose certificates are signed by these CAs.
    pub fn new(authorities: impl Into<Vec<u8>>) -> Tls {
        Tls {
            pem: Pem {
                authorities: authorities.into(),
                identity: None,
            },
            paths: Paths::default(),
            server_name: None,
        }
    }

    /// Reads the CAs and, optionally, a client certificate and its key. The files are read again for each connection,
    /// so they can be renewed while the client runs. While they are unusable, their last usable contents stay in
    /// effect.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn from_files(authorities: &Path, identity: Option<(&Path, &Path)>) -> io::Result<Tls> {
        let mut tls = Tls::new(read(authorities)?);
        tls.paths.authorities = lasting(authorities);
        if let Some((certificate, key)) = identity {
            tls = tls.identity(read(certificate)?, read(key)?);
            tls.paths.identity = lasting(certificate).zip(lasting(key));
        }
        Ok(tls)
    }

    /// Presents a client certificate. With authentication enabled, its name can identify the user.
    pub fn identity(mut self, certificate: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Tls {
        self.pem.identity = Some((certificate.into(), key.into()));
        self.paths.identity = None;
        self
    }

    /// Expects this name in members' certificates instead of the host of their address.
    pub fn server_name(self, name: impl Into<String>) -> Tls {
        Tls {
            server_name: Some(name.into()),
            ..self
        }
    }
}

/// The TLS configuration of a connection.
pub fn tls_config(tls: &Tls) -> io::Result<network::ClientConfig> {
    tls.pem.config()
}

/// Connects to `host:port` within `time`.
pub fn connector(address: &str, tls: Option<&Tls>, time: Duration) -> io::Result<Connector> {
    let connector = Connector::new(address, time);
    let Some(tls) = tls else {
        return Ok(connector);
    };
    let connector = connector.tls(tls_config(tls)?, tls.server_name.as_deref())?;
    Ok(match &tls.paths {
        Paths {
            authorities: None,
            identity: None,
        } => connector,
        paths => connector.renewed_by(Arc::new(TlsFiles::new(paths.clone(), tls.pem.clone()))),
    })
}

impl Options {
    /// The members of the center, as `host:port` or URLs. One is enough to connect; list all of them for failover.
    pub fn new<E: Into<String>>(endpoints: impl IntoIterator<Item = E>) -> Options {
        Options {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            deadline: DEADLINE,
            tls: None,
            login: None,
        }
    }

    /// The deadline of a request, including all retries. 10 seconds by default.
    pub fn deadline(self, deadline: Duration) -> Options {
        Options { deadline, ..self }
    }

    /// Enables TLS.
    pub fn tls(self, tls: Tls) -> Options {
        Options {
            tls: Some(tls),
            ..self
        }
    }

    /// Sets the credentials. The client logs in when required, and again when its token expires.
    pub fn user(self, name: impl Into<String>, password: impl Into<String>) -> Options {
        Options {
            login: Some(Login::new(name.into(), password.into())),
            ..self
        }
    }

    /// Like [`Options::user`], with the password in the first line of a file that is read again for each login. If the
    /// center refuses a new password, the client tries the last one, so the file can be replaced before the password is
    /// changed.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn user_from_file(
        self,
        name: impl Into<String>,
        password_file: &Path,
    ) -> io::Result<Options> {
        let password = host::encoding::first_line(password_file, FILE_BYTES_MAX)?;
        Ok(Options {
            login: Some(Login::new(name.into(), password).renewed_from(password_file)),
            ..self
        })
    }

    /// Creates the client. It connects on the first request.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid address, certificate or deadline.
    pub fn client(self) -> Result<Client, Error> {
        if self.endpoints.is_empty() {
            return Err(Error::Invalid(
                "no endpoints: specify at least one member as host:port".to_owned(),
            ));
        }
        if self.deadline.is_zero() {
            return Err(Error::Invalid(
                "the deadline must be greater than zero".to_owned(),
            ));
        }
        let member = |text: &String| {
            let address = Address::parse(text, self.tls.is_some())?;
            member(&address, self.tls.as_ref())
                .map_err(|error| Error::Invalid(format!("{}: {error}", address.url())))
        };
        let members: Vec<Member> = self
            .endpoints
            .iter()
            .map(member)
            .collect::<Result<_, Error>>()?;
        let start = usize::try_from(random::number()? >> 33).unwrap_or(0);
        Ok(Client::with(
            Members::new(members, start),
            self.login,
            self.deadline,
        ))
    }
}

pub(crate) fn member(address: &Address, tls: Option<&Tls>) -> io::Result<Member> {
    let connector = connector(address.host_and_port(), tls, CONNECT_TIME_MAX)?;
    let endpoint = connector
        .endpoint()?
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIME_MAX)
        .initial_stream_window_size(WINDOW_BYTES);
    Ok(Member::new(address.clone(), endpoint, connector))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_invalid_options() {
        let error = |options: Options| options.client().expect_err("refused").to_string();
        let none: [&str; 0] = [];
        assert!(error(Options::new(none)).contains("no endpoints"));
        assert!(error(Options::new(["a:1"]).deadline(Duration::ZERO)).contains("deadline"));
        assert!(error(Options::new(["a:1", "b"])).contains("no port"));
        let tls = Tls::new("no certificate").identity("a", "b");
        let refused = error(Options::new(["a:1"]).tls(tls));
        assert!(refused.starts_with("https://a:1: "), "{refused}");
    }

    #[test]
    fn secrets_do_not_print() {
        let tls = Tls::new("canary").identity("canary", "canary");
        let options = Options::new(["a:1"]).user("ann", "canary").tls(tls);
        let printed = format!("{options:?}");
        assert!(
            printed.contains("ann") && !printed.contains("canary"),
            "{printed}"
        );
    }
}
