//! Decides which data is a shard's. Only that is ever overwritten by `follow` or deleted by `drop`.

use super::*;
use crate::model::backoff::SHORT_BACKOFF;
use crate::model::sample::ShardStatus;
use std::time::Duration;

/// Interval between looks at a replica that is no longer assigned, until it may be dropped.
const STRAY_INTERVAL: Duration = Duration::from_secs(1);

impl Step<'_> {
    /// Records a shard before the program hears of it. Returns whether its hooks may run.
    pub(super) fn hold(&mut self, assignment: &Rc<Assignment>) -> bool {
        self.shard.lacks_group = false;
        if let Some(own) = &self.shard.record {
            let is_copied = own.is_only_copy
                && assignment
                    .shard
                    .isr
                    .iter()
                    .any(|node| *node != self.core.me.node);
            // A full disk must not keep the shard from its role.
            let is_due =
                is_copied && self.shard.reached == Some(self.goal()) && self.may_retry(None);
            if is_due {
                self.store(assignment.record.clone());
            }
            return !is_due;
        }
        if self.may_retry(None) {
            if assignment.record.is_replicated {
                self.inspect(assignment)
            } else {
                self.store(assignment.record.clone())
            }
        }
        false
    }

    /// Finds out whether the program has data for a new replica.
    fn inspect(&mut self, assignment: &Rc<Assignment>) {
        // A program with one data set would lose this shard's data to the other's `drop`.
        if self.core.settings.is_single
            && self
                .core
                .shards()
                .any(|other| other.record.is_some() && other.assignment.is_none())
        {
            self.set_error("waits until the program's last shard is dropped");
            self.shard.wake_at = Some(self.core.now + STRAY_INTERVAL);
            return;
        }
        let Some(sample) = self.fresh_sample() else {
            return;
        };
        match sample
            .status
            .shard(&self.shard.name)
            .map(|status| (status.has_data, status.position))
        {
            Some((Some(true), _)) if self.core.settings.has_driver => {
                let remedy = ": stop its agent, and move its snapshot and append-only files away";
                self.admit(assignment, Err(remedy.to_owned()));
            }
            Some((Some(true), _)) => self.admit(assignment, Err(String::new())),
            Some((None, Some(position @ 1..))) => self.start(
                Phase::CheckingEmpty(assignment.clone()),
                Task::CheckEmpty(position),
            ),
            _ => self.admit(assignment, Ok(())),
        }
    }

    /// A status from after the shard's last hook. If there is none yet, asks for one.
    fn fresh_sample(&mut self) -> Option<Rc<Sample>> {
        let is_fresh = self.core.sample.started > self.shard.observed_until
            || !self.core.has_hook(Kind::Status);
        if !is_fresh && self.shard.condition != Condition::Blocked {
            self.core.actions.push(Action::WantStatus);
        }
        is_fresh.then(|| self.core.sample.clone())
    }

    /// `emptiness` is an error if the program has data, with a further remedy.
    pub(super) fn admit(&mut self, assignment: &Assignment, emptiness: Result<(), String>) {
        let me = self.core.me.node;
        let is_alone = assignment.shard.replicas == [me];
        let refusal = match &emptiness {
            // Leading is no safer than following: the other replicas count as complete, and one could be elected.
            Err(remedy) if !is_alone => Some(format!(
                "the program has data that the center does not know, so it neither leads nor follows. To keep that \
                 data, delete the group, WHICH DROPS ITS DATA ON THE OTHER BROKERS, and create it with `--adopt-from \
                 {me}`. To discard it, empty the program{remedy}"
            )),
            Ok(()) if is_alone && assignment.replicas_wanted > 1 && self.is_group_empty() => {
                Some(format!(
                    "the group adopts the data of broker {me}, but its program reports none. Copy its data files before \
                 you stop it, as it may overwrite them. Then delete the group, and create it again once the program \
                 has loaded its data, or without `--adopt-from`"
                ))
            }
            _ => None,
        };
        if let Some(refusal) = refusal {
            self.shard.condition = Condition::Blocked;
            self.shard.observed_until = self.core.sample.started;
            return self.set_error(refusal);
        }
        // One replica needs no follow hook, but it never fails over, which a program without data would expect.
        let is_mistake = assignment.shard.replicas.len() > 1
            || self.core.settings.supervision == Supervision::PerShard;
        if is_mistake && !self.core.has_hook(Kind::Follow) {
            self.log(
                Level::Warn,
                "the group is replicated, but there is no follow hook; create it with `--mode \
                 assignment`",
            );
        }
        // A program that has had no hook yet may well report that it leads.
        self.shard.reached = None;
        self.store(Record {
            is_only_copy: emptiness.is_err(),
            ..assignment.record.clone()
        });
    }

    /// Whether the status speaks of this shard's data, and shows none in the other shards of its group.
    fn is_group_empty(&self) -> bool {
        let has_data = |shard: &Shard| {
            self.core
                .sample
                .status
                .shard(&shard.name)
                .and_then(ShardStatus::claims_data)
        };
        let mut others = self
            .core
            .shards()
            .filter(|other| other.name.group == self.shard.name.group);
        has_data(self.shard).is_some() && others.all(|other| has_data(other) != Some(true))
    }

    fn store(&mut self, record: Record) {
        self.start(Phase::Storing(record.clone()), Task::Store(record));
    }

    pub(super) fn stored(&mut self, record: Option<Record>, result: Result<(), String>) {
        if let Err(error) = result {
            self.failed(None, self.core.now);
            return self.set_error(error);
        }
        if record.is_none() {
            self.shard.epoch = 0;
            self.shard.has_usurped = false;
            self.shard.isr = Isr::new(self.core.me, self.core.settings.timing.lag);
        }
        self.shard.record = record;
        self.shard.failing = None;
        self.shard.error = None;
        self.shard.condition = Condition::Starting;
    }

    /// Forgets a stopped shard that is no longer assigned. Its replica is dropped only if the center has removed it.
    pub(super) fn release(&mut self) {
        let Some(record) = self.shard.record.clone().filter(|_| self.may_retry(None)) else {
            return;
        };
        if !record.is_replicated {
            self.forget(None);
        } else if self.may_retry(Some(Kind::Drop)) && self.take_turn(Kind::Drop) {
            self.start(Phase::CheckingRemoval, Task::CheckRemoved(record));
        }
    }

    pub(super) fn removal_checked(&mut self, is_removed: bool) {
        if !is_removed || self.shard.current().is_some() || self.core.is_halted() {
            let since = self.core.now + STRAY_INTERVAL;
            self.shard.failing = Some(Failing {
                kind: Some(Kind::Drop),
                since,
                retry_at: since,
                backoff: SHORT_BACKOFF,
            });
            return;
        }
        // While the agent was down, other data may have been put in the place of a deleted group's.
        let has_data = self
            .core
            .sample
            .status
            .shard(&self.shard.name)
            .and_then(|status| status.has_data);
        if self
            .shard
            .record
            .as_ref()
            .is_some_and(|record| record.is_only_copy)
            || self.shard.lacks_group && has_data == Some(true)
        {
            self.log(
                Level::Warn,
                "not dropped, because this may be the only copy of data from outside the group",
            );
            return self.forget(None);
        }
        self.run_drop_hook();
    }

    pub(super) fn dropped(&mut self) {
        self.log(Level::Info, "dropped");
        self.shard.observed_until = self.core.now;
        self.shard.phase = Phase::Dropped;
    }

    pub(super) fn forget_dropped(&mut self) {
        if let Some(sample) = self.fresh_sample() {
            // Some programs keep their position when they are emptied.
            let status = sample
                .status
                .shard(&self.shard.name)
                .filter(|status| status.has_data.is_none());
            self.forget(
                status
                    .and_then(|status| status.position)
                    .filter(|position| *position > 0),
            );
        }
    }

    fn forget(&mut self, position: Option<u64>) {
        if let Some(record) = self.shard.record.clone() {
            self.start(Phase::Forgetting, Task::Forget(record, position));
        }
    }
}
