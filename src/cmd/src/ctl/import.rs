//! `import etcd`: copies the keys and leases of a running etcd, and follows its changes until told to stop.
//!
//! The copy is made in pages of one revision, then changes are taken from a watch from that revision on. A mark in
//! the center says how far it is, in the same transaction as what it speaks of, so that the command goes on where it
//! was interrupted. The copy writes only what differs, so it is made again whenever something may be missing.

pub mod arguments;
mod batch;
mod copy;
mod follow;
mod leases;
mod mark;
mod revision;

use placement_center::backup::Bump;
use protocol::etcdserverpb::{RangeRequest, ResponseHeader};
use serde::Serialize;
use tokio::signal::unix::{SignalKind, signal};
use tonic::Code;

use super::Error;
use super::arguments::bytes;
use super::login::{Login, LoginArguments};
use super::output::{Output, table};
use super::session::{Effect, Session};
use super::trust::Trust;
use arguments::ImportEtcd;
use batch::Writer;
use leases::Leases;
use mark::Mark;

/// Copies made from the beginning because history was compacted, or leases ended, under the last one. The next is
/// faster each time, because it writes only what differs; whoever compacts faster than that must be told.
const COPIES_MAX: usize = 10;

/// Why keys may be missing when a lease was not renewed in time.
const LOST: &str = "a lease has ended here that lives at etcd";

/// The keys that are imported.
#[derive(Clone, Debug)]
struct Span(RangeRequest);

impl Span {
    /// All keys with a prefix.
    fn new(prefix: bytes::Bytes) -> Span {
        let mut end = prefix.to_vec();
        // The first key behind all that begin with the prefix; without one the span has no end.
        while end.last() == Some(&u8::MAX) {
            end.pop();
        }
        match end.last_mut() {
            Some(last) => *last += 1,
            None => end.push(0),
        }
        Span(RangeRequest {
            key: if prefix.is_empty() {
                bytes::Bytes::from_static(&[0])
            } else {
                prefix
            },
            range_end: end.into(),
            ..RangeRequest::default()
        })
    }

    /// Whether a key is one of them.
    fn holds(&self, key: &[u8]) -> bool {
        let (start, end) = (&self.0.key[..], &self.0.range_end[..]);
        start <= key && (end == [0] || key < end)
    }
}

/// What was done.
#[derive(Debug, Default, Serialize)]
struct Summary {
    revision: i64,
    written: u64,
    deleted: u64,
    leases: usize,
}

/// The two stores, and what is known of the way between them.
struct Import {
    source: Session,
    target: Session,
    span: Span,
    mark: Mark,
    bump: Bump,
    leases: Leases,
    written: u64,
    deleted: u64,
}

/// How a stage ended.
enum Ended {
    /// Everything up to this revision of etcd is in the center.
    At(i64),
    /// Something may be missing, for this reason: everything has to be compared.
    Again(&'static str),
}

/// Imports until told to stop, or until caught up.
pub async fn run(target: Session, output: &Output, arguments: &ImportEtcd) -> Result<(), Error> {
    let trust = Trust::of(
        arguments.etcd_cacert.clone(),
        arguments.etcd_cert.clone(),
        arguments.etcd_key.clone(),
    )?;
    let login = Login::of(&LoginArguments {
        login: arguments.etcd_user.clone(),
        password_file: arguments.etcd_password_file.clone(),
    });
    let login = login.map_err(|error| match error {
        Error::NoPassword => Error::ImportLogin("--etcd-user has no password".to_owned()),
        error => error,
    })?;
    let mut source = Session::open(&arguments.endpoints, trust.as_ref(), target.time()).await?;
    if let Some(login) = login {
        source.log_in(login).await.map_err(explain_denial)?;
    }
    let mut interrupted = signal(SignalKind::interrupt()).map_err(Error::Runtime)?;
    let mut terminated = signal(SignalKind::terminate()).map_err(Error::Runtime)?;
    let mut import = Import::begin(source, target, arguments).await?;
    let leases = import.leases.clone();
    let result = tokio::select! {
        ended = import.run(arguments.once) => ended,
        failed = leases.keep() => Err(failed),
        _ = interrupted.recv() => Ok(()),
        _ = terminated.recv() => Ok(()),
    };
    result?;
    import.stay_ahead(import.mark.revision).await?;
    let summary = Summary {
        revision: import.mark.revision,
        written: import.written,
        deleted: import.deleted,
        leases: leases.len(),
    };
    output.print(&summary, |summary| {
        let row = vec![
            summary.revision.to_string(),
            summary.written.to_string(),
            summary.deleted.to_string(),
            summary.leases.to_string(),
        ];
        table(&["ETCD REVISION", "WRITTEN", "DELETED", "LEASES"], [row])
    })?;
    Ok(())
}

impl Import {
    /// Makes sure that the center is empty where the keys go, or that they came from the same etcd.
    async fn begin(
        source: Session,
        target: Session,
        arguments: &ImportEtcd,
    ) -> Result<Import, Error> {
        let prefix = bytes(&arguments.prefix);
        let span = Span::new(prefix.clone());
        let (header, is_marked) = look(&source).await.map_err(explain_denial)?;
        if is_marked {
            return Err(Error::ImportMarked);
        }
        let stored = mark::read(&target).await?;
        let is_resumed = stored.is_some();
        let mark = match stored {
            Some(mark) => mark.of_same(header.cluster_id, &prefix)?,
            None => {
                let count = RangeRequest {
                    count_only: true,
                    ..span.0.clone()
                };
                let count = range(&target, count).await?.count;
                if count > 0 {
                    return Err(Error::ImportOccupied(count));
                }
                Mark::new(header.cluster_id, &prefix)
            }
        };
        let leases = Leases::new(source.clone(), target.clone());
        if mark.revision > 0 {
            leases.find().await?;
        }
        let import = Import {
            source,
            target,
            span,
            mark,
            bump: arguments.bump.into(),
            leases,
            written: 0,
            deleted: 0,
        };
        match is_resumed {
            true => import.stay_ahead(header.revision).await?,
            false => import.bump_first(header.revision).await?,
        }
        Ok(import)
    }

    async fn run(&mut self, once: bool) -> Result<(), Error> {
        for _ in 0..COPIES_MAX {
            let ended = match self.pass(once).await {
                // A key was to go with it.
                Err(Error::Refused {
                    code: Code::NotFound,
                    ..
                }) => Ended::Again(LOST),
                // The watch would deliver the same change again, even after the key is deleted in etcd.
                Err(error @ Error::ImportTooLarge { .. }) => {
                    self.writer().reached(0).await?;
                    return Err(error);
                }
                ended => ended?,
            };
            let reason = match (ended, self.leases.settle().await?) {
                (Ended::At(_), true) => return Ok(()),
                (Ended::At(_), false) => LOST,
                (Ended::Again(reason), _) => reason,
            };
            say(&format!("{reason}; comparing everything again"));
            self.mark.revision = 0;
        }
        Err(Error::ImportCompacted)
    }

    /// Copies everything unless that was done, then takes over what has changed since.
    async fn pass(&mut self, once: bool) -> Result<Ended, Error> {
        if self.mark.revision == 0 {
            match self.copy().await? {
                Ended::At(revision) => say(&format!("copied as of revision {revision}")),
                again => return Ok(again),
            }
        }
        self.follow(once).await
    }

    fn writer(&mut self) -> Writer<'_> {
        Writer::new(self)
    }
}

/// Adds the remedy to an authentication error of the source.
fn explain_denial(error: Error) -> Error {
    match error {
        Error::Refused {
            code: Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated,
            message,
            ..
        } => Error::ImportLogin(message),
        error => error,
    }
}

/// For people; the result alone goes to the standard output.
fn say(text: &str) {
    super::output::notify(&super::output::printable(text));
}

/// Where the source stands, after everything that was acknowledged before, and whether it holds the mark of an import
/// itself.
async fn look(source: &Session) -> Result<(ResponseHeader, bool), Error> {
    let mark = RangeRequest {
        key: mark::KEY.into(),
        ..RangeRequest::default()
    };
    let reply = range(source, mark).await?;
    let header = reply.header.ok_or_else(|| Error::Strange {
        endpoint: source.endpoint().to_string(),
        reason: "an answer without a header".to_owned(),
    })?;
    Ok((header, !reply.kvs.is_empty()))
}

async fn range(
    session: &Session,
    request: RangeRequest,
) -> Result<protocol::etcdserverpb::RangeResponse, Error> {
    let send = async || session.etcd().range(session.request(request.clone())).await;
    session.call(Effect::Read, send).await
}
