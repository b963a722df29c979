//! Certificates in files, which are read again for each connection so that they can be renewed.

use host::encoding;
use network::{ClientConfig, Renewal};
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};

/// Bounds a read, in case of a path such as /dev/zero.
pub(crate) const FILE_BYTES_MAX: u64 = 16 << 20;

/// The PEM of the trusted CAs, and of a certificate with its key.
#[derive(Clone)]
pub(crate) struct Pem {
    pub(crate) authorities: Vec<u8>,
    pub(crate) identity: Option<(Vec<u8>, Vec<u8>)>,
}

impl Pem {
    pub(crate) fn config(&self) -> io::Result<ClientConfig> {
        let identity = self
            .identity
            .as_ref()
            .map(|(certificate, key)| (&certificate[..], &key[..]));
        network::tls::client_config(&self.authorities, identity)
    }
}

/// Where the parts of a [`Pem`] come from. A pipe can be read only once, and has no path here.
#[derive(Clone, Debug, Default)]
pub(crate) struct Paths {
    pub(crate) authorities: Option<PathBuf>,
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
}

/// The path under which a file can be read again, whatever the working directory is then.
pub(crate) fn lasting(path: &Path) -> Option<PathBuf> {
    std::path::absolute(path).ok().filter(|path| path.is_file())
}

pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    encoding::read_lossy(path, FILE_BYTES_MAX)
        .map(String::into_bytes)
        .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}

pub(crate) struct TlsFiles {
    paths: Paths,
    /// The last usable contents, and the last problem that was logged.
    last: Mutex<(Pem, String)>,
}

impl TlsFiles {
    pub(crate) fn new(paths: Paths, first: Pem) -> TlsFiles {
        TlsFiles {
            paths,
            last: Mutex::new((first, String::new())),
        }
    }

    fn reread(&self, mut pem: Pem) -> io::Result<(ClientConfig, Pem)> {
        if let Some(path) = &self.paths.authorities {
            pem.authorities = read(path)?;
        }
        if let Some((certificate, key)) = &self.paths.identity {
            pem.identity = Some((read(certificate)?, read(key)?));
        }
        Ok((pem.config()?, pem))
    }
}

impl Renewal for TlsFiles {
    fn current(&self) -> io::Result<ClientConfig> {
        let (usable, logged) = &mut *self.last.lock();
        match self.reread(usable.clone()) {
            Ok((config, pem)) => {
                *usable = pem;
                logged.clear();
                Ok(config)
            }
            // A certificate and its key are rarely replaced at the same instant.
            Err(error) => {
                if std::mem::replace(logged, error.to_string()) != *logged {
                    log::warn!("the previous TLS certificates stay in use: {error}");
                }
                usable.config()
            }
        }
    }
}

impl std::fmt::Debug for TlsFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.paths.fmt(f)
    }
}
