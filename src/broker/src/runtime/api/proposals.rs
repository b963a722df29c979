//! The calls with which an application changes and reads the state of a shard.

use std::any::{Any, type_name};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use bytes::Bytes;
use tokio::sync::oneshot;

use super::Broker;
use crate::batch::Content;
use crate::cause::{NO_ANSWER, NO_MACHINE, Unavailable, Unknown};
use crate::core::Payload;
use crate::pool::Offloaded;
use crate::runtime::driver::machines::STUCK_TIME;
use crate::runtime::driver::meters::Gauge;
use crate::runtime::driver::state::State;
use crate::state_machine::{Applier, Binding};
use crate::{Appended, Error, NewBatch, Sequence, ShardId, StateMachine};

/// The version and the state machines of the broker's program, from the application's options.
pub(crate) struct Program {
    pub(crate) version: u32,
    pub(crate) machines: Vec<Binding>,
}

impl Broker {
    /// Appends a command for the shard's [`StateMachine`], and returns what `apply` has returned. With a `sequence`, a
    /// repeat is not applied again and returns the same result. Order, failure and cancellation are as for
    /// [`Broker::append_batch`].
    ///
    /// # Errors
    /// Besides the errors of a batch: [`Error::Invalid`] if the group has no state machine, and [`Error::Unavailable`]
    /// while the state machine is failing or far behind. [`Error::OutcomeUnknown`] if the command is committed but has
    /// no result after ten seconds, and [`Error::Forgotten`] if the result of a repeat is no longer kept.
    /// [`Error::Outdated`] if a replica lacks the [version](StateMachine::version_of) that the command needs.
    pub async fn propose(
        &self,
        shard: ShardId,
        command: impl AsRef<[u8]>,
        sequence: Option<Sequence>,
    ) -> Result<Bytes, Error> {
        let batch = NewBatch::of(Content::Command, command.as_ref()).sequence(sequence);
        let batch = self.with_version(shard, batch)?;
        match self.propose_batch(shard, batch).await? {
            Some(result) => Ok(result),
            None if sequence.is_some() => Err(Error::Forgotten),
            None => Err(Unknown::NoResult.error()),
        }
    }

    /// Marks a command with the version that it needs.
    pub(super) fn with_version(
        &self,
        shard: ShardId,
        command: NewBatch,
    ) -> Result<NewBatch, Error> {
        let Program { version, machines } = &self.0.program;
        let needs_none = |binding: &Binding| (binding.version_of)(command.single_value()) == 0;
        // The group is not looked up for a program without versions, and the leader refuses what is too new for it.
        if *version == 0 && machines.iter().all(needs_none) || command.header.version > *version {
            return Ok(command);
        }
        let Some(group) = self.group_name(shard) else {
            return Err(self.missing_group(shard, &self.0.view.layout()));
        };
        let binding = Binding::find(machines, &group);
        let needed = binding.map_or(0, |binding| (binding.version_of)(command.single_value()));
        if needed > *version {
            return Err(Error::Invalid(format!(
                "the command needs version {needed}, and `Options::version` of broker {} is {version}",
                self.0.member.node
            )));
        }
        Ok(command.needing(needed))
    }

    pub(crate) fn group_name(&self, shard: ShardId) -> Option<String> {
        let layout = self.0.view.layout();
        Some(layout.groups.get(&shard.group)?.name.clone())
    }

    /// Adds the broker and the group to the error that a state machine is missing.
    fn name_missing_machine(&self, shard: ShardId, error: Error) -> Error {
        if !matches!(&error, Error::Invalid(text) if text == NO_MACHINE) {
            return error;
        }
        let (node, group) = (self.0.member.node, self.group_name(shard));
        Error::Invalid(format!(
            "{NO_MACHINE}: on broker {node}, no call of `Options::state_machine` matches {:?}",
            group.unwrap_or_default()
        ))
    }

    /// Appends a command, and returns its result; `None` if it is committed, but the result is no longer kept.
    pub(super) async fn propose_batch(
        &self,
        shard: ShardId,
        batch: NewBatch,
    ) -> Result<Option<Bytes>, Error> {
        let (reply, result) = oneshot::channel();
        let on_commit = Box::new(move |state: &mut State, Appended { offset, .. }| {
            state.wait_for_machine(shard, offset + 1, move |applier| {
                drop(reply.send(applier.results.get(offset)))
            });
        });
        let submitted = self.submit(shard, Payload::Batch(batch.into(), None), Some(on_commit));
        let committed = self.outcome(submitted).await;
        committed.map_err(|error| self.name_missing_machine(shard, error))?;
        match self.0.requests.within(STUCK_TIME, result).await {
            Some(Ok(result)) => Ok(result),
            _ => Err(Unknown::NoResult.error()),
        }
    }

    /// Reads the state of a shard that this broker leads, with every command that was acknowledged before the call. The
    /// shard's commands wait for `read`. Cancel-safe.
    ///
    /// # Errors
    /// Those of [`Broker::committed`]. [`Error::Invalid`] if the group has no state machine of the type `M`, and
    /// [`Error::Unavailable`] if the state machine is failing, is far behind, or has not caught up within ten seconds.
    ///
    /// # Panics
    /// If `read` panics. The state machine goes on.
    pub async fn query<M: StateMachine, T: Send + 'static>(
        &self,
        shard: ShardId,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let downcast = |machine: &dyn StateMachine| (machine as &dyn Any).downcast_ref().map(read);
        self.query_machine(shard, downcast).await?.ok_or_else(|| {
            let name = type_name::<M>();
            Error::Invalid(format!("the group's state machine is no {name}"))
        })
    }

    /// Like [`Broker::query`], for a state machine of any type.
    pub(super) async fn query_machine<T: Send + 'static>(
        &self,
        shard: ShardId,
        read: impl FnOnce(&dyn StateMachine) -> T + Send + 'static,
    ) -> Result<T, Error> {
        self.query_applier(shard, |applier| read(&*applier.machine))
            .await
    }

    /// Lets a question wait on a shard that this broker leads, until the state machine answers it.
    pub(super) async fn wait_on_machine(
        &self,
        shard: ShardId,
        question: Bytes,
    ) -> Result<Bytes, Error> {
        let (caller, answer) = oneshot::channel();
        self.query_applier(shard, move |applier| applier.waits.add(&question, caller))
            .await?;
        let _waiting = Gauge::raise(&self.0.meters, |meters| &mut meters.waiting_callers);
        let answer = answer
            .await
            .map_err(|_| Unavailable::WaitInterrupted.error())?;
        answer.ok_or_else(|| Error::Invalid(NO_ANSWER.to_owned()))
    }

    /// Runs `read` once the shard's applier has every command that was acknowledged before the call.
    async fn query_applier<T: Send + 'static>(
        &self,
        shard: ShardId,
        read: impl FnOnce(&mut Applier) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (reply, result) = oneshot::channel();
        let read = Offloaded::new(read, &self.0.requests.runtime, None);
        let callback = move |applier: &mut Applier| {
            let read = read.into_inner();
            if !reply.is_closed() {
                let _ = reply.send(catch_unwind(AssertUnwindSafe(|| read(applier))));
            }
        };
        let queued = self.0.requests.reads.request(move |state| {
            let barrier =
                state.answer(shard, |core, authority| core.read_barrier(shard, authority));
            if let Some(&end) = barrier.peek() {
                state.wait_for_machine(shard, end, callback);
            }
            barrier
        });
        let confirmed = queued.await?.confirmed().await;
        let confirmed = confirmed.map_err(|error| self.name_missing_machine(shard, error));
        self.with_leader(shard, confirmed).await?;
        match self.0.requests.within(STUCK_TIME, result).await {
            Some(Ok(Ok(value))) => Ok(value),
            Some(Ok(Err(panic))) => resume_unwind(panic),
            Some(Err(_)) | None => Err(Unavailable::QueryTimedOut.error()),
        }
    }
}
