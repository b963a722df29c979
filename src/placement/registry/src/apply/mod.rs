//! Applies commands, the only way the registry changes. Every decision is made here, against the state at the command's
//! position in the log.

mod broadcast;
mod claim;
mod owner;
mod restart;
mod service;

pub use broadcast::TIMEOUT_MAX;
pub(crate) use service::FLAPS_MAX;

use crate::command::Command;
use crate::entity::*;
use crate::reply::{Event, Outcome, Rejection, Reply};
use crate::state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum length of an address, in bytes.
const ADDRESS_MAX: usize = 256;
/// Maximum length of a name, in bytes.
const NAME_MAX: usize = 256;
/// Quota for the entries of one cluster, in bytes.
const QUOTA: usize = 64 * 1024 * 1024;
/// Maximum expirations per command. The leader proposes `Expire` again while more are due.
const DUE_MAX: usize = 1_000;

type ApplyResult = Result<Reply, Rejection>;

/// The log position and time of a command, and the external state that it depends on.
#[derive(Clone, Copy)]
pub struct CommandContext<'a> {
    /// Log index of the command.
    pub index: u64,
    /// Timestamp set by the Raft leader. If it goes backwards, registry time stands still.
    pub time: Millis,
    /// Whether a lease is alive.
    pub lease_lives: &'a dyn Fn(i64) -> bool,
}

impl State {
    /// Expires everything that is due, then applies the command.
    pub fn apply(&mut self, context: &CommandContext<'_>, command: Command) -> Outcome {
        // Expiry gets its own revision, so a claim that changes holder twice gets two tokens.
        let ((), mut events) = self.edit(context, |edit| edit.expire());
        let run = |edit: &mut Edit<'_>| {
            if let Some(owner) = command.owner() {
                edit.check_owner(command.cluster(), owner, context)?;
            }
            edit.run(command)
        };
        let (result, own) = self.edit(context, run);
        events.extend(own);
        Outcome {
            reply: result.unwrap_or_else(Reply::Refused),
            events,
        }
    }

    /// Records that a broker registered, started serving, was fenced or was removed. Call it while applying the log
    /// entry that caused the change.
    pub fn update_presence(
        &mut self,
        context: &CommandContext<'_>,
        cluster: ClusterId,
        node: BrokerId,
        presence: Option<Presence>,
    ) -> Vec<Event> {
        self.edit(context, |edit| {
            edit.update_presence(cluster, node, presence)
        })
        .1
    }

    /// Records that an ephemeral worker has stopped serving, before [`State::update_presence`] does. Pools shrink at
    /// any time, so a rolling restart goes on without it, and no broadcast waits for it.
    pub fn retire_worker(
        &mut self,
        context: &CommandContext<'_>,
        cluster: ClusterId,
        node: BrokerId,
    ) -> Vec<Event> {
        self.edit(context, |edit| edit.retire_worker(cluster, node))
            .1
    }

    /// Releases what the given leases owned, in order. Call it while applying the log entry that ended them.
    pub fn end_leases(&mut self, context: &CommandContext<'_>, leases: &[i64]) -> Vec<Event> {
        let owners = leases.iter().copied().map(Owner::Lease);
        self.edit(context, |edit| edit.end_owners(None, owners)).1
    }

    /// Removes all entries of a deleted cluster. Call it while applying the log entry that deleted it.
    pub fn remove_cluster(
        &mut self,
        context: &CommandContext<'_>,
        cluster: ClusterId,
    ) -> Vec<Event> {
        let entries = self.entries_from(cluster, std::ops::Bound::Unbounded);
        let entry_keys: Vec<EntryKey> = entries.map(|(entry_key, _)| entry_key.clone()).collect();
        self.edit(context, |edit| {
            entry_keys.iter().for_each(|it| edit.remove(it))
        })
        .1
    }

    fn edit<T>(
        &mut self,
        context: &CommandContext<'_>,
        work: impl FnOnce(&mut Edit<'_>) -> T,
    ) -> (T, Vec<Event>) {
        let mut edit = Edit {
            revision: context.index.max(self.counters.revision + 1),
            now: context.time.max(self.counters.time),
            state: self,
            touched: BTreeMap::new(),
        };
        let done = work(&mut edit);
        (done, edit.finish())
    }
}

/// The registry during one command, with the previous values of the entries changed so far.
struct Edit<'a> {
    state: &'a mut State,
    /// Revision that the changes get, if there are any.
    revision: u64,
    now: Millis,
    touched: BTreeMap<EntryKey, Option<Arc<Entry>>>,
}

impl Edit<'_> {
    fn run(&mut self, command: Command) -> ApplyResult {
        match command {
            Command::Acquire(bid) => self.acquire(bid),
            Command::Release {
                cluster,
                purpose,
                name,
                holder,
                token,
            } => {
                let key = Key::Claim(purpose, name);
                self.release(&EntryKey { cluster, key }, &holder, token)
            }
            Command::Register(registration) => self.register(registration),
            Command::Unregister {
                cluster,
                service,
                id,
                epoch,
            } => {
                let key = Key::Instance(service, id);
                self.unregister(&EntryKey { cluster, key }, epoch)
            }
            Command::SetService {
                cluster,
                name,
                check,
                protect,
            } => self.set_service(cluster, name, check, protect),
            Command::ReportHealth(finding) => self.report_health(finding),
            Command::Add {
                cluster,
                name,
                add,
                expected,
            } => self.add(cluster, name, add, expected),
            Command::Publish {
                cluster,
                subject,
                payload,
                timeout,
            } => self.publish(cluster, subject, payload, timeout),
            Command::Acknowledge {
                cluster,
                node,
                broadcast,
                ack,
                ..
            } => {
                let key = Key::Broadcast(broadcast);
                self.acknowledge(&EntryKey { cluster, key }, node, ack)
            }
            Command::StartRestart {
                cluster,
                nodes,
                timeout,
            } => self.start_restart(cluster, nodes, timeout),
            Command::QueueRestart {
                cluster,
                nodes,
                timeout,
                is_forced,
            } => {
                let mode = if is_forced {
                    RestartMode::Forced
                } else {
                    RestartMode::Watched
                };
                self.queue_restart(cluster, nodes, timeout, mode)
            }
            Command::QueueRestartWithSoak {
                cluster,
                nodes,
                timeout,
                soak,
            } => self.queue_restart(cluster, nodes, timeout, RestartMode::Soak(soak)),
            Command::Proceed {
                cluster,
                restart,
                node,
            } => self.proceed(cluster, restart, node, false),
            Command::ProceedReplaced {
                cluster,
                restart,
                node,
            } => self.proceed(cluster, restart, node, true),
            Command::StopRestart {
                cluster,
                restart,
                reason,
            } => self.stop_restart(cluster, restart, reason),
            Command::Expire => Ok(Reply::Done),
        }
    }

    /// Expires the claims, broadcasts and restarts whose deadline has passed.
    fn expire(&mut self) {
        for entry_key in self.state.due_by(self.now, DUE_MAX) {
            match self.entry(&entry_key) {
                Some(Entry::Claim(claim)) => self.pass_to_next(&entry_key, claim),
                Some(Entry::Broadcast(broadcast)) => self.close(&entry_key, broadcast),
                Some(Entry::Restart(restart)) => self.time_out(&entry_key, restart),
                _ => {}
            }
        }
    }

    /// Returns the events, and advances the revision if there are any.
    fn finish(self) -> Vec<Event> {
        let Edit {
            state,
            revision,
            now,
            touched,
        } = self;
        let changes = touched.into_iter().filter_map(|(entry_key, before)| {
            let after = state.get(&entry_key).cloned();
            (before != after).then_some(Event {
                revision,
                entry_key,
                before,
                after,
            })
        });
        let events: Vec<Event> = changes.collect();
        if !events.is_empty() {
            (state.counters.revision, state.counters.time) = (revision, now);
        }
        events
    }

    /// Clones an entry for modification.
    fn entry(&self, entry_key: &EntryKey) -> Option<Entry> {
        self.state.get(entry_key).map(|entry| Entry::clone(entry))
    }

    fn put(&mut self, entry_key: &EntryKey, entry: Entry) {
        self.replace(entry_key, Some(Arc::new(entry)));
    }

    fn remove(&mut self, entry_key: &EntryKey) {
        self.replace(entry_key, None);
    }

    fn replace(&mut self, entry_key: &EntryKey, entry: Option<Arc<Entry>>) {
        let before = self.state.replace(entry_key, entry);
        if !self.touched.contains_key(entry_key) {
            self.touched.insert(entry_key.clone(), before);
        }
    }

    /// Adds to a counter.
    fn add(
        &mut self,
        cluster: ClusterId,
        name: String,
        add: i64,
        expected: Option<i64>,
    ) -> ApplyResult {
        check_name(&name)?;
        let key = Key::Counter(name);
        let entry_key = EntryKey { cluster, key };
        let value = match self.entry(&entry_key) {
            Some(Entry::Counter(value)) => value,
            _ => 0,
        };
        if expected.is_some_and(|expected| expected != value) {
            return Err(Rejection::Unexpected(value));
        }
        let Some(sum) = value.checked_add(add) else {
            return Err(Rejection::Limit(
                "the counter would overflow 64 bits".to_owned(),
            ));
        };
        if sum == 0 {
            self.remove(&entry_key);
        } else if sum != value {
            self.check_quota(cluster, 0)?;
            self.put(&entry_key, Entry::Counter(sum));
        }
        Ok(Reply::Counter(sum))
    }

    /// Rejects the command if `bytes` more would exceed the cluster's quota.
    fn check_quota(&self, cluster: ClusterId, bytes: usize) -> Result<(), Rejection> {
        if self.state.size(cluster) + bytes <= QUOTA {
            return Ok(());
        }
        let limit = format!("{QUOTA} bytes in the registry of a cluster");
        Err(Rejection::Limit(limit))
    }

    /// Removes the oldest entries that match `is_one`, keeping the newest `kept`.
    fn evict_oldest(&mut self, cluster: ClusterId, kept: usize, is_one: fn(&Key) -> bool) {
        let first = std::ops::Bound::Included(Key::Broadcast(0));
        let entries = self.state.entries_from(cluster, first);
        let entry_keys = entries.filter(|(entry_key, _)| is_one(&entry_key.key));
        let entry_keys: Vec<EntryKey> =
            entry_keys.map(|(entry_key, _)| entry_key.clone()).collect();
        let surplus = entry_keys.len().saturating_sub(kept);
        for entry_key in &entry_keys[..surplus] {
            self.remove(entry_key);
        }
    }
}

/// Checks that a name is non-empty, short and printable.
fn check_name(name: &str) -> Result<(), Rejection> {
    let printable = name.chars().all(|character| !character.is_control());
    if name.is_empty() || name.len() > NAME_MAX || !printable {
        let message = format!("a name must be 1 to {NAME_MAX} bytes without control characters");
        return Err(Rejection::Invalid(message));
    }
    Ok(())
}

/// Rejects a text longer than `bytes_max`.
fn check_length(what: &str, text: &str, bytes_max: usize) -> Result<(), Rejection> {
    if text.len() <= bytes_max {
        return Ok(());
    }
    let message = format!("{what} must be at most {bytes_max} bytes");
    Err(Rejection::Invalid(message))
}
