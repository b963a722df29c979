//! Decides how each operation of a pipeline runs: as a read of one key, as a command that is proposed at once, or as a
//! call that waits for its turn.

use super::queue::{Answer, Slot, WriteKind, answer, result};
use super::{Pipeline, Waiting};
use crate::error::ServiceError;
use crate::kv::native::translate;
use crate::kv::native::writes::{self, Write};
use crate::kv::service::KvService;
use crate::raft::{Deadline, fence};
use bytes::Bytes;
use protocol::etcdserverpb::request_op::Request;
use protocol::placement::v1::operation::Operation as Kind;
use state_machine::kv::{self, Touched};
use state_machine::machine;
use std::sync::Arc;

impl Pipeline {
    pub(super) fn admit(&mut self, kind: Kind) {
        if self.must_wait(&kind) {
            self.waiting = Some(Waiting::Read(kind));
        } else if let Err(failure) = self.start(kind) {
            self.reject(failure);
        }
    }

    /// Whether it is a write that would overtake an earlier operation.
    fn must_wait(&self, kind: &Kind) -> bool {
        let is_read_before = match kind {
            Kind::Set(set) => self.reads.has_pending(&set.key),
            Kind::Put(put) => self.reads.has_pending(&put.key),
            Kind::SetDeadline(set) => self.reads.has_pending(&set.key),
            Kind::Delete(delete) => self.reads.has_pending(&delete.key),
            Kind::Txn(_) => self.reads.has_any_pending(),
            Kind::Get(_) | Kind::Exists(_) | Kind::Search(_) | Kind::Count(_) => return false,
        };
        is_read_before || self.queue.has_call()
    }

    fn start(&mut self, kind: Kind) -> Result<(), ServiceError> {
        match kind {
            Kind::Set(set) => self.write(writes::put(writes::put_of(set))?, WriteKind::Set)?,
            Kind::Put(put) => self.write(writes::put(put)?, WriteKind::Set)?,
            Kind::SetDeadline(set) => self.write(writes::set_deadline(set)?, WriteKind::Set)?,
            Kind::Txn(txn) => self.write(Write::Txn(writes::txn(txn)?), WriteKind::Txn)?,
            Kind::Delete(delete) => {
                self.propose(writes::encode_delete(delete)?, WriteKind::Delete)?
            }
            Kind::Get(get) => {
                let read = self.reads.admit_get(translate::get_range(get)?);
                self.queue.push(self.deadline, Slot::Read(read));
            }
            Kind::Exists(exists) => {
                let read = self.reads.admit_exists(translate::exists_range(exists)?);
                self.queue.push(self.deadline, Slot::Read(read));
            }
            Kind::Search(search) => self.call_in_turn(|service, deadline| async move {
                service
                    .search_keys(search, deadline)
                    .await
                    .map(Answer::Search)
            }),
            Kind::Count(count) => self.call_in_turn(|service, deadline| async move {
                service.count_keys(count, deadline).await.map(Answer::Count)
            }),
        }
        Ok(())
    }

    fn write(&mut self, write: Write, kind: WriteKind) -> Result<(), ServiceError> {
        if !self.may_propose(&write)? {
            self.call_in_turn(move |service, deadline| async move {
                answer(service.run(write, deadline).await?, kind)
            });
            return Ok(());
        }
        let command = match write {
            Write::Put(put) => machine::encode_put(put),
            Write::Txn(txn) => machine::encode_txn(txn),
        };
        self.propose(command, kind)
    }

    /// Checks a write, and returns whether it need not wait for memory, the data format or the clock.
    fn may_propose(&self, write: &Write) -> Result<bool, ServiceError> {
        let service = &self.service;
        let (touched, is_extended) = match write {
            Write::Put(put) => {
                service.check_put(put)?;
                let mut touched = Touched::default();
                if put.lease != 0 {
                    touched = touched.with(&Request::RequestPut(put.clone()));
                }
                (touched, put.options.is_some())
            }
            Write::Txn(txn) => {
                service.check_txn(txn)?;
                if kv::is_read_only(txn) {
                    return Ok(false);
                }
                (Touched::default().with_txn(txn), kv::has_extensions(txn))
            }
        };
        let is_ready =
            || service.gate.is_open_for(kv::ATTRIBUTES_FORMAT) && self.raft.handle.is_time_known();
        Ok((!is_extended || is_ready()) && service.is_negligible(&touched)?)
    }

    fn propose(&mut self, command: Bytes, kind: WriteKind) -> Result<(), ServiceError> {
        let command = fence::on_keys(command)?;
        self.raft.check_size(&command)?;
        self.submit(command, kind);
        Ok(())
    }

    /// Queues a call. It begins, with its own deadline, once all earlier operations have their results.
    fn call_in_turn<F>(&mut self, call: impl FnOnce(Arc<KvService>, Deadline) -> F + Send + 'static)
    where
        F: Future<Output = Result<Answer, ServiceError>> + Send + 'static,
    {
        let service = Arc::clone(&self.service);
        let calling = async move {
            let deadline = Deadline::after(service.raft.limits.request_timeout);
            result(match service.raft.check_integrity() {
                Ok(()) => call(service, deadline).await,
                Err(failure) => Err(failure),
            })
        };
        self.queue
            .push(self.deadline, Slot::Call(Box::pin(calling)));
    }
}
