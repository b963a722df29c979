//! Batches changes into transactions of bounded size, keeping each etcd revision in one transaction if it fits.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use conventions::refusal::Refusal;
use protocol::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use tonic::Code;

use super::checkpoint::{self, Checkpoint};
use super::{Import, range};
use crate::Error;
use crate::output::escaped;
use crate::session::Effect;

/// Operations per transaction: the limit that every center accepts, minus one for the checkpoint.
const OPERATIONS_MAX: usize = 127;
/// Bytes per transaction, unless a single value is larger.
const BYTES_MAX: usize = 1 << 20;
/// Attempts per transaction after transient errors. The transactions are idempotent.
const ATTEMPTS_MAX: usize = 30;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Bytes of a key that an error message shows.
const KEY_BYTES_SHOWN: usize = 512;

/// A change to one key.
#[derive(Clone)]
pub enum Change {
    /// Set the key.
    Put(PutRequest),
    /// Delete the key.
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
    pending: Vec<Change>,
    keys: BTreeSet<Bytes>,
    bytes: usize,
}

impl<'a> Writer<'a> {
    pub fn new(import: &'a mut Import) -> Writer<'a> {
        Writer {
            import,
            pending: Vec::new(),
            keys: BTreeSet::new(),
            bytes: 0,
        }
    }

    /// Adds a group of changes. A group is split only if it exceeds one transaction.
    pub async fn add(&mut self, changes: Vec<Change>) -> Result<(), Error> {
        let bytes: usize = changes.iter().map(Change::bytes).sum();
        // A transaction may change each key only once.
        let is_again = changes
            .iter()
            .any(|change| self.keys.contains(change.key()));
        let is_full =
            self.pending.len() + changes.len() > OPERATIONS_MAX || self.bytes + bytes > BYTES_MAX;
        if is_again || is_full {
            self.write().await?;
        }
        for change in changes {
            if self.pending.len() == OPERATIONS_MAX || self.bytes > BYTES_MAX {
                self.write().await?;
            }
            self.bytes += change.bytes();
            self.keys.insert(change.key().clone());
            self.pending.push(change);
        }
        Ok(())
    }

    /// Writes the pending changes.
    pub async fn write(&mut self) -> Result<(), Error> {
        self.send(None).await
    }

    /// Writes the pending changes and advances the checkpoint to `revision`.
    pub async fn reached(&mut self, revision: i64) -> Result<(), Error> {
        let checkpoint = self.import.checkpoint.clone().at(revision);
        self.send(Some(&checkpoint)).await?;
        self.import.checkpoint = checkpoint;
        Ok(())
    }

    async fn send(&mut self, checkpoint: Option<&Checkpoint>) -> Result<(), Error> {
        let mut changes = std::mem::take(&mut self.pending);
        self.keys.clear();
        self.bytes = 0;
        if changes.is_empty() && checkpoint.is_none() {
            return Ok(());
        }
        let puts = changes
            .iter()
            .filter(|change| matches!(change, Change::Put(_)));
        let puts = puts.count() as u64;
        let deletes = changes.len() as u64 - puts;
        let checkpoint = checkpoint.unwrap_or(&self.import.checkpoint);
        changes.push(Change::Put(checkpoint.put()));
        match self.import.transact(&changes).await {
            // The changes may fit individually. The checkpoint stays last.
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
    async fn transact_one(&mut self, change: &Change) -> Result<(), Error> {
        match self.transact(std::slice::from_ref(change)).await {
            Err(error) if is_too_large(&error) => Err(Error::ImportTooLarge {
                key: escaped(&change.key()[..change.key().len().min(KEY_BYTES_SHOWN)]),
                bytes: change.bytes(),
            }),
            written => written,
        }
    }

    /// Writes the changes, unless a client has written an imported key.
    async fn transact(&mut self, changes: &[Change]) -> Result<(), Error> {
        if let Some(start) = self.comparison.as_ref().map(|comparison| comparison.start) {
            return self.transact_unless_newer(start, changes).await;
        }
        let Some(previous) = self.last_write else {
            self.last_write = Some(self.send_until_written(changes).await?);
            return Ok(());
        };
        let checked = self.target_revision().await?;
        if let Some(key) = self.written_between(previous, checked + 1).await? {
            return Err(Error::ImportSwitched(escaped(&key)));
        }
        let revision = self.send_until_written(changes).await?;
        self.last_write = Some(revision);
        match self.written_between(checked, revision).await? {
            Some(key) => self.give_up(&key).await,
            None => Ok(()),
        }
    }

    /// Writes the changes, unless a client has written one of their keys after the revision `start`.
    async fn transact_unless_newer(&mut self, start: i64, changes: &[Change]) -> Result<(), Error> {
        let imported = || changes.iter().filter(|change| !is_checkpoint(change.key()));
        let is_older = |change: &Change| Compare {
            key: change.key().clone(),
            target: CompareTarget::Mod.into(),
            result: CompareResult::Less.into(),
            target_union: Some(TargetUnion::ModRevision(start + 1)),
            ..Compare::default()
        };
        let response = self
            .send_if(imported().map(is_older).collect(), changes)
            .await?;
        let mut revision = response.header.unwrap_or_default().revision;
        // The condition also fails for a transaction that is repeated after it was applied.
        for change in imported().filter(|_| !response.succeeded) {
            let request = RangeRequest {
                key: change.key().clone(),
                ..RangeRequest::default()
            };
            let stored = range(&self.target, request).await?.kvs.pop();
            let Some(stored) = stored.filter(|stored| stored.mod_revision > start) else {
                continue;
            };
            let is_as_wanted = matches!(change, Change::Put(put) if put.value == stored.value);
            let checkpoint = checkpoint::read(&self.target).await?;
            let is_with_checkpoint = checkpoint.is_some_and(|(_, own)| own == stored.mod_revision);
            if !(is_with_checkpoint || is_as_wanted && changes.len() == 1) {
                return self.give_up(&stored.key).await;
            }
            self.note_write(stored.mod_revision);
            return Ok(());
        }
        if !response.succeeded {
            // The client has deleted its key again.
            revision = self.send_until_written(changes).await?;
        }
        self.note_write(revision);
        Ok(())
    }

    fn note_write(&mut self, revision: i64) {
        self.last_write = Some(revision);
        if let Some(comparison) = &mut self.comparison {
            comparison.own.insert(revision);
        }
    }

    /// Returns the center's revision after the changes.
    pub(super) async fn send_until_written(&self, changes: &[Change]) -> Result<i64, Error> {
        Ok(self
            .send_if(Vec::new(), changes)
            .await?
            .header
            .unwrap_or_default()
            .revision)
    }

    async fn send_if(
        &self,
        compare: Vec<Compare>,
        changes: &[Change],
    ) -> Result<TxnResponse, Error> {
        let request = TxnRequest {
            compare,
            success: changes.iter().cloned().map(Change::operation).collect(),
            ..TxnRequest::default()
        };
        let target = &self.target;
        let mut attempt = 1;
        loop {
            let writing = async || target.etcd().txn(target.request(request.clone())).await;
            match target.call(Effect::Write, writing).await {
                Ok(response) => return Ok(response),
                Err(error) if attempt < ATTEMPTS_MAX && is_transient(&error) => {
                    attempt += 1;
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Whether the center rejected a transaction for its size or number of operations.
fn is_too_large(error: &Error) -> bool {
    matches!(
        error.refusal(),
        Some(Refusal::MessageTooLarge | Refusal::RequestTooLarge)
    )
}

/// Whether a retry may succeed.
fn is_transient(error: &Error) -> bool {
    match error {
        Error::Timeout { .. } | Error::Unreachable { .. } => true,
        Error::Refused { code, .. } => {
            let is_full = error.refusal() == Some(Refusal::NoSpace);
            matches!(
                code,
                Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded
            ) && !is_full
                && !is_too_large(error)
        }
        _ => false,
    }
}

/// Whether a key is the import checkpoint, which exists only in the center.
pub fn is_checkpoint(key: &[u8]) -> bool {
    key == checkpoint::KEY.as_bytes()
}
