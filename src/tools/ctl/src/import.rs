//! `import etcd`: copies the keys and leases of a running etcd, then follows its changes until stopped.
//!
//! Keys are copied in pages at one revision, and a watch continues from there. A checkpoint in the center, written in
//! the same transaction as the data it covers, lets an interrupted import resume. A copy writes only differences, so it
//! is simply repeated whenever something may be missing. Once a client has changed an imported key, the import refuses
//! to go on.

pub mod arguments;
mod batch;
mod checkpoint;
mod copy;
mod follow;
mod leases;
mod ownership;
mod revision;

use protocol::etcdserverpb::{AuthStatusRequest, RangeRequest, ResponseHeader};
use serde::Serialize;
use state_machine::bump::Bump;
use tokio::signal::unix::{SignalKind, signal};
use tonic::Code;

use super::Error;
use super::login::LoginArguments;
use super::output::{Output, table};
use super::session::{Effect, Session};
use super::trust;
use crate::flags::bytes;
use arguments::ImportEtcd;
use batch::Writer;
use checkpoint::Checkpoint;
use leases::Leases;
use ownership::Comparison;

/// Maximum number of full copies after a compaction or an expired lease. Each is faster than the last, as it writes
/// only differences; if that is still too slow, the import fails.
const COPIES_MAX: usize = 10;

/// The reason for a new copy when a lease was not renewed in time.
const LOST: &str = "a lease that is live in etcd expired in the center";

/// The keys that are imported.
#[derive(Clone, Debug)]
struct KeyRange(RangeRequest);

impl KeyRange {
    /// All keys with a prefix.
    fn new(prefix: bytes::Bytes) -> KeyRange {
        let mut end = prefix.to_vec();
        // The range end is the first key after the prefix; `[0]` means unbounded.
        while end.last() == Some(&u8::MAX) {
            end.pop();
        }
        match end.last_mut() {
            Some(last) => *last += 1,
            None => end.push(0),
        }
        KeyRange(RangeRequest {
            key: if prefix.is_empty() {
                bytes::Bytes::from_static(&[0])
            } else {
                prefix
            },
            range_end: end.into(),
            ..RangeRequest::default()
        })
    }

    /// Whether the range contains a key.
    fn contains(&self, key: &[u8]) -> bool {
        let (start, end) = (&self.0.key[..], &self.0.range_end[..]);
        start <= key && (end == [0] || key < end)
    }
}

/// The printed result.
#[derive(Debug, Default, Serialize)]
struct Summary {
    revision: i64,
    written: u64,
    deleted: u64,
    leases: usize,
}

/// The source, the target and the import's progress.
struct Import {
    source: Session,
    target: Session,
    key_range: KeyRange,
    checkpoint: Checkpoint,
    /// The center's revision at the import's last write, if that is known.
    last_write: Option<i64>,
    /// The full comparison that is under way.
    comparison: Option<Comparison>,
    bump: Bump,
    leases: Leases,
    written: u64,
    deleted: u64,
}

/// How a stage ended.
enum StageResult {
    /// Everything up to this revision of etcd is in the center.
    At(i64),
    /// Something may be missing for this reason, so a full copy is needed.
    Recopy(&'static str),
}

/// Imports until stopped or, with `--once`, until caught up.
pub async fn run(target: Session, output: &Output, arguments: &ImportEtcd) -> Result<(), Error> {
    let trust = trust::read_files(
        arguments.etcd_cacert.clone(),
        arguments.etcd_cert.clone(),
        arguments.etcd_key.clone(),
    )?;
    let login = LoginArguments::resolve(&LoginArguments {
        login: arguments.etcd_user.clone(),
        password_file: arguments.etcd_password_file.clone(),
    });
    let login = login.map_err(|error| match error {
        Error::NoPassword => Error::ImportLogin("--etcd-user has no password".to_owned()),
        error => error,
    })?;
    let source = Session::open(&arguments.endpoints, trust.as_ref(), target.time(), login);
    let source = source.await.map_err(explain_denial)?;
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
    import.end_comparison().await?;
    import.stay_ahead(import.checkpoint.revision).await?;
    let summary = Summary {
        revision: import.checkpoint.revision,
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
    /// Checks that the target range is empty or was imported from the same etcd.
    async fn begin(
        source: Session,
        target: Session,
        arguments: &ImportEtcd,
    ) -> Result<Import, Error> {
        let prefix = bytes(&arguments.prefix);
        let key_range = KeyRange::new(prefix.clone());
        let (header, has_checkpoint) = inspect_source(&source).await.map_err(explain_denial)?;
        if has_checkpoint {
            return Err(Error::ImportMarked);
        }
        let has_user = arguments.etcd_user.is_some();
        if !arguments.allow_open
            && requires_login(&source).await?.unwrap_or(has_user)
            && requires_login(&target).await? == Some(false)
        {
            return Err(Error::ImportOpen);
        }
        let stored = checkpoint::read(&target).await?;
        let is_resumed = stored.is_some();
        let covered = stored
            .as_ref()
            .filter(|(checkpoint, _)| checkpoint.is_in_every_write || checkpoint.revision > 0);
        let last_write = covered.map(|(_, revision)| *revision);
        let checkpoint = match stored {
            Some((checkpoint, _)) => checkpoint.verify_source(header.cluster_id, &prefix)?,
            None => {
                let count = RangeRequest {
                    count_only: true,
                    ..key_range.0.clone()
                };
                let count = range(&target, count).await?.count;
                if count > 0 {
                    return Err(Error::ImportOccupied(count));
                }
                Checkpoint::new(header.cluster_id, &prefix)
            }
        };
        let leases = Leases::new(source.clone(), target.clone());
        let import = Import {
            source,
            target,
            key_range,
            checkpoint,
            last_write,
            comparison: None,
            bump: arguments.bump.into(),
            leases,
            written: 0,
            deleted: 0,
        };
        import.check_ownership().await?;
        if import.checkpoint.revision > 0 {
            import.leases.find().await?;
        }
        if is_resumed {
            import.stay_ahead(header.revision).await?
        } else {
            import.bump_first(header.revision).await?
        }
        Ok(import)
    }

    async fn run(&mut self, once: bool) -> Result<(), Error> {
        for _ in 0..COPIES_MAX {
            let ended = match self.pass(once).await {
                // A key referred to a lease that has expired.
                Err(Error::Refused {
                    code: Code::NotFound,
                    ..
                }) => StageResult::Recopy(LOST),
                // The watch would deliver the same change again, even after the key is deleted in etcd.
                Err(error @ Error::ImportTooLarge { .. }) => {
                    self.writer().reached(0).await?;
                    return Err(error);
                }
                ended => ended?,
            };
            let reason = match (ended, self.leases.settle().await?) {
                (StageResult::At(_), true) => return Ok(()),
                (StageResult::At(_), false) => LOST,
                (StageResult::Recopy(reason), _) => reason,
            };
            self.check_ownership().await?;
            report(&format!("{reason}; comparing everything again"));
            self.checkpoint.revision = 0;
        }
        Err(Error::ImportCompacted)
    }

    /// Does the full copy if it is still needed, then follows changes.
    async fn pass(&mut self, once: bool) -> Result<StageResult, Error> {
        if self.checkpoint.revision == 0 {
            let copied = self.copy().await;
            self.end_comparison().await?;
            match copied? {
                StageResult::At(revision) => report(&format!("copied as of revision {revision}")),
                again => return Ok(again),
            }
        }
        let source = self.source.clone();
        source.retrying(async || self.follow(once).await).await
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

/// Whether authentication is enabled; `None` for an etcd before 3.5, which cannot say.
async fn requires_login(session: &Session) -> Result<Option<bool>, Error> {
    let send = async || {
        session
            .auth()
            .auth_status(session.request(AuthStatusRequest {}))
            .await
    };
    match session.call(Effect::Read, send).await {
        Ok(status) => Ok(Some(status.enabled)),
        Err(Error::Refused {
            code: Code::Unimplemented,
            ..
        }) => Ok(None),
        Err(Error::Refused {
            code: Code::PermissionDenied,
            ..
        }) => Ok(Some(true)),
        Err(error) => Err(error),
    }
}

/// Prints progress to stderr; stdout carries only the result.
fn report(text: &str) {
    super::output::notify(&super::output::printable(text));
}

/// Reads the source's current revision linearizably, and whether it holds an import checkpoint itself.
async fn inspect_source(source: &Session) -> Result<(ResponseHeader, bool), Error> {
    let checkpoint = RangeRequest {
        key: checkpoint::KEY.into(),
        ..RangeRequest::default()
    };
    let reply = range(source, checkpoint).await?;
    let header = reply.header.ok_or_else(|| Error::UnexpectedResponse {
        endpoint: source.endpoint().to_string(),
        reason: "the response has no header".to_owned(),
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
