//! Changes on their way into the center: as few transactions as possible, none of them too large, and each revision
//! of etcd whole in one of them if it fits at all.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use tonic::Code;

use super::Import;
use super::mark::{self, Mark};
use crate::ctl::Error;
use crate::ctl::output::escaped;
use crate::ctl::session::Effect;

/// Operations of one transaction: what every center takes, less one for the mark.
const OPERATIONS_MAX: usize = 127;
/// Bytes of one transaction, unless a single value has more.
const BYTES_MAX: usize = 1 << 20;
/// Tries of a transaction that nobody could take, or of which nobody knows what became. It does no harm twice.
const ATTEMPTS_MAX: usize = 30;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Bytes of a key that an error message shows.
const KEY_BYTES_SHOWN: usize = 512;

/// A change of one key.
#[derive(Clone)]
pub enum Change {
    /// It is to be this.
    Put(PutRequest),
    /// It is to be gone.
    Delete(Bytes),
}

impl Change {
    fn key(&self) -> &Bytes {
        match self {
            Change::Put(put) => &put.key,
            Change::Delete(key) => key,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Change::Put(put) => put.key.len() + put.value.len(),
            Change::Delete(key) => key.len(),
        }
    }

    fn operation(self) -> RequestOp {
        let request = match self {
            Change::Put(put) => Request::RequestPut(put),
            Change::Delete(key) => Request::RequestDeleteRange(DeleteRangeRequest {
                key,
                ..DeleteRangeRequest::default()
            }),
        };
        RequestOp {
            request: Some(request),
        }
    }
}

/// Collects changes and writes them in order.
pub struct Writer<'a> {
    import: &'a mut Import,
    waiting: Vec<Change>,
    keys: BTreeSet<Bytes>,
    bytes: usize,
}

impl<'a> Writer<'a> {
    pub fn new(import: &'a mut Import) -> Writer<'a> {
        Writer {
            import,
            waiting: Vec::new(),
            keys: BTreeSet::new(),
            bytes: 0,
        }
    }

    /// Adds changes that belong together. They are written with others, or alone if they are many.
    pub async fn add(&mut self, changes: Vec<Change>) -> Result<(), Error> {
        let bytes: usize = changes.iter().map(Change::bytes).sum();
        // A transaction changes a key once.
        let is_again = changes
            .iter()
            .any(|change| self.keys.contains(change.key()));
        let is_full =
            self.waiting.len() + changes.len() > OPERATIONS_MAX || self.bytes + bytes > BYTES_MAX;
        if is_again || is_full {
            self.write().await?;
        }
        for change in changes {
            if self.waiting.len() == OPERATIONS_MAX || self.bytes > BYTES_MAX {
                self.write().await?;
            }
            self.bytes += change.bytes();
            self.keys.insert(change.key().clone());
            self.waiting.push(change);
        }
        Ok(())
    }

    /// Writes what waits.
    pub async fn write(&mut self) -> Result<(), Error> {
        self.send(None).await
    }

    /// Writes what waits, and that the center has everything up to `revision`.
    pub async fn reached(&mut self, revision: i64) -> Result<(), Error> {
        let mark = self.import.mark.clone().at(revision);
        self.send(Some(&mark)).await?;
        self.import.mark = mark;
        Ok(())
    }

    async fn send(&mut self, mark: Option<&Mark>) -> Result<(), Error> {
        let mut changes = std::mem::take(&mut self.waiting);
        self.keys.clear();
        self.bytes = 0;
        if changes.is_empty() && mark.is_none() {
            return Ok(());
        }
        let puts = changes
            .iter()
            .filter(|change| matches!(change, Change::Put(_)));
        let puts = puts.count() as u64;
        let deletes = changes.len() as u64 - puts;
        changes.extend(mark.map(|mark| Change::Put(mark.put())));
        match self.import.transact(&changes).await {
            // Each may fit by itself. The mark stays last.
            Err(error) if is_too_large(&error) => {
                for change in &changes {
                    self.import.transact_one(change).await?;
                }
            }
            written => written?,
        }
        self.import.written += puts;
        self.import.deleted += deletes;
        Ok(())
    }
}

impl Import {
    async fn transact_one(&self, change: &Change) -> Result<(), Error> {
        match self.transact(std::slice::from_ref(change)).await {
            Err(error) if is_too_large(&error) => Err(Error::ImportTooLarge {
                key: escaped(&change.key()[..change.key().len().min(KEY_BYTES_SHOWN)]),
                bytes: change.bytes(),
            }),
            written => written,
        }
    }

    async fn transact(&self, changes: &[Change]) -> Result<(), Error> {
        let request = TxnRequest {
            success: changes.iter().cloned().map(Change::operation).collect(),
            ..TxnRequest::default()
        };
        let target = &self.target;
        let mut attempt = 1;
        loop {
            let writing = async || target.etcd().txn(target.request(request.clone())).await;
            match target.call(Effect::Write, writing).await {
                Ok(_) => return Ok(()),
                Err(error) if attempt < ATTEMPTS_MAX && is_passing(&error) => {
                    attempt += 1;
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Whether the center refused a transaction for its size or its number of operations.
fn is_too_large(error: &Error) -> bool {
    let texts = ["too large", "larger than max", "too many operations"];
    matches!(error, Error::Refused { message, .. } if texts.iter().any(|text| message.contains(text)))
}

/// Whether trying again may help.
fn is_passing(error: &Error) -> bool {
    match error {
        Error::Timeout { .. } | Error::Unreachable { .. } => true,
        Error::Refused { code, message, .. } => {
            let is_full = message.contains("space exceeded");
            matches!(
                code,
                Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded
            ) && !is_full
                && !is_too_large(error)
        }
        _ => false,
    }
}

/// Whether a key is the mark, which is in the center and not in etcd.
pub fn is_mark(key: &[u8]) -> bool {
    key == mark::KEY.as_bytes()
}
