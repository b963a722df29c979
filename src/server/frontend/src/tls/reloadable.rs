//! A value built from TLS files and rebuilt when they change.

use super::Error;
use super::files::{Contents, Material};
use super::revocation::ClientVerifier;
use super::validity::Validity;
use config::TlsFiles;
use parking_lot::{Mutex, RwLock};
use std::fmt;
use std::sync::Arc;
use tokio::sync::watch;

/// Builds the value from the parsed files.
type Builder<T> = fn(&TlsFiles, Material) -> Result<T, Error>;

/// The latest valid `T`. A handshake keeps the version that it started with, so a reload drops no connection.
pub(super) struct Reloadable<T> {
    files: TlsFiles,
    make: Builder<T>,
    current: RwLock<(Arc<T>, Validity)>,
    /// The last contents read, valid or not. Unchanged files are not retried or reported again.
    tried: Mutex<Result<Contents, String>>,
    /// Publishes the current certificate verifier to open connections.
    verifier: watch::Sender<ClientVerifier>,
}

impl<T> Reloadable<T> {
    pub(super) fn open(files: &TlsFiles, make: Builder<T>) -> Result<Reloadable<T>, Error> {
        let contents = Contents::read(files)?;
        let (build, verifier) = build(files, &contents, make)?;
        Ok(Reloadable {
            files: files.clone(),
            make,
            current: RwLock::new(build),
            tried: Mutex::new(Ok(contents)),
            verifier: watch::Sender::new(verifier),
        })
    }

    /// The current value.
    pub(super) fn current(&self) -> Arc<T> {
        Arc::clone(&self.current.read().0)
    }

    /// Subscribes to the certificate verifier.
    pub(super) fn verifier(&self) -> watch::Receiver<ClientVerifier> {
        self.verifier.subscribe()
    }

    pub(super) fn validity(&self) -> Validity {
        self.current.read().1.clone()
    }

    /// Reloads the files; `None` if they are unchanged. Blocks briefly on the disk.
    ///
    /// # Errors
    /// If the new files are invalid. The old value stays in effect.
    pub(super) fn reload(&self) -> Option<Result<(), Error>> {
        let read = Contents::read(&self.files);
        let seen = match &read {
            Ok(contents) => Ok(contents.clone()),
            Err(error) => Err(error.to_string()),
        };
        {
            let mut tried = self.tried.lock();
            if *tried == seen {
                return None;
            }
            *tried = seen;
        }
        let new = read.and_then(|contents| build(&self.files, &contents, self.make));
        Some(new.map(|(new, verifier)| {
            *self.current.write() = new;
            self.verifier.send_replace(verifier);
        }))
    }
}

/// The value, its validity period, and the client certificate verifier.
type Built<T> = ((Arc<T>, Validity), ClientVerifier);

fn build<T>(files: &TlsFiles, contents: &Contents, make: Builder<T>) -> Result<Built<T>, Error> {
    let material = Material::parse(files, contents)?;
    let (validity, verifier) = (material.validity.clone(), material.verifier.clone());
    Ok(((Arc::new(make(files, material)?), validity), verifier))
}

impl<T> fmt::Debug for Reloadable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reloadable")
            .field("files", &self.files)
            .finish_non_exhaustive()
    }
}
