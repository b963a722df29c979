//! Decides which data is a shard's. Only that is ever overwritten by `follow` or deleted by `drop`.

use super::{Driver, Goal, Next};
use crate::assignment::Assignment;
use crate::error::Failure;
use crate::hook::Kind;
use crate::isr::Isr;
use crate::readiness::Condition;
use crate::records::Record;
use crate::redis;
use crate::status::{Sample, ShardStatus};
use placement_client::cluster::ShardLogEnd;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

/// Interval between questions whether a replica that is no longer assigned may be dropped.
const STRAY_INTERVAL: Duration = Duration::from_secs(1);

impl Driver<'_> {
    /// Records a shard before the program hears of it. `None` if its record is up to date.
    pub(super) async fn hold(&mut self, assignment: &Assignment) -> Result<Option<Next>, Failure> {
        let (session, shard) = (self.session, &assignment.shard);
        let (mut record, config) = (assignment.record.clone(), &session.config);
        self.lacks_group = false;
        if let Some(own) = &self.record {
            let is_copied = shard.isr.iter().any(|node| *node != config.node);
            if !(own.is_only_copy && is_copied) {
                return Ok(None);
            }
        } else if record.is_replicated {
            // A program with one data set would lose this shard's data to the other's `drop`.
            if config.max_replicas == Some(1)
                && session.any_other(self.slot, |it| {
                    it.id.get().is_some() && it.assignment.borrow().is_none()
                })
            {
                self.slot
                    .set_error("waits until the program's last shard is dropped");
                return Ok(Some(Next::After(STRAY_INTERVAL)));
            }
            let Some(sample) = self.fresh_sample() else {
                return Ok(Some(Next::OnChange));
            };
            let unreported = ShardStatus::default();
            let status = sample.status.shard(&record.name).unwrap_or(&unreported);
            record.is_only_copy = self.has_data(status).await;
            // Leading is no safer than following: the other replicas count as complete, and one could be elected.
            if record.is_only_copy && shard.replicas != [config.node] {
                self.slot.set_condition(Condition::Blocked);
                self.slot.set_error(self.unknown_data_error(status));
                return Ok(Some(Next::OnChange));
            }
            // One replica needs no follow hook, but it never fails over, which a program without data would expect.
            let is_mistake = shard.replicas.len() > 1 || config.shard_command().is_some();
            if is_mistake && config.hook(Kind::Follow).is_none() {
                log::warn!(
                    "{}: the group is replicated, but there is no follow hook; create it with `--mode assignment`",
                    record.name
                );
            }
            self.slot.error.take();
            self.slot.set_condition(Condition::Starting);
            // A program that has had no hook yet may well report that it leads.
            self.reached = None;
        }
        session.records.add(&record).await?;
        self.record = Some(record);
        Ok(Some(Next::Now))
    }

    /// A status from after the shard's last hook. If there is none yet, asks for one.
    fn fresh_sample(&self) -> Option<Rc<Sample>> {
        let sample = self.session.status.borrow().clone();
        let is_fresh = sample.started >= self.observed_until
            || self.session.config.hook(Kind::Status).is_none();
        if !is_fresh {
            self.session.wants_status.notify_one();
        }
        is_fresh.then_some(sample)
    }

    async fn has_data(&self, status: &ShardStatus) -> bool {
        let config = &self.session.config;
        match (status.has_data, status.position) {
            (Some(has_data), _) => has_data,
            (None, None | Some(0)) => false,
            (None, Some(position)) if self.session.records.is_marked_empty(position) => false,
            (None, Some(_)) => {
                !(config.max_replicas == Some(1) && redis::is_empty(&config.data).await)
            }
        }
    }

    fn unknown_data_error(&self, status: &ShardStatus) -> String {
        let mut error = format!(
            "the program has data that the center does not know, so it neither leads nor follows. To keep that \
             data, delete the group, WHICH DROPS ITS DATA ON THE OTHER BROKERS, and create it with `--adopt-from \
             {}`. To discard it, empty the program",
            self.session.config.node
        );
        if let (None, Some(position)) = (status.has_data, status.position) {
            let mark = self.session.records.empty_mark(position);
            error += &format!(
                ". If it is empty already, create the file {}",
                mark.display()
            );
        }
        error
    }

    /// Forgets a stopped shard that is no longer assigned. Its replica is dropped only if the center has removed it.
    pub(super) async fn release(&mut self) -> Result<Next, Failure> {
        let Some(record) = self.record.clone() else {
            return Ok(Next::Now);
        };
        if record.is_replicated
            && let Some(next) = self.drop_replica(&record).await?
        {
            return Ok(next);
        }
        self.session.records.remove(&record).await?;
        (self.record, self.failing) = (None, None);
        self.slot.epoch.set(0);
        self.isr.replace(Isr::new(
            self.session.broker.member(),
            self.session.config.timing.lag,
        ));
        Ok(Next::Now)
    }

    /// `None` once the record can go.
    async fn drop_replica(&mut self, record: &Record) -> Result<Option<Next>, Failure> {
        if let Some(pause) = self.retry_pause(Kind::Drop) {
            return Ok(Some(Next::After(pause)));
        }
        let Some(turn) = self.turn.take() else {
            return Ok(Some(Next::Turn(Kind::Drop)));
        };
        if !self.is_removed(record).await {
            return Ok(Some(Next::After(STRAY_INTERVAL)));
        }
        let (name, started) = (&record.name, Instant::now());
        // While the agent was down, other data may have been put in the place of a deleted group's.
        let has_data = self
            .session
            .status
            .borrow()
            .status
            .shard(name)
            .and_then(|it| it.has_data);
        if record.is_only_copy || self.lacks_group && has_data == Some(true) {
            log::warn!(
                "{name}: not dropped, because this may be the only copy of data from outside the group"
            );
            return Ok(None);
        }
        if let Err(error) = turn.run(self.run_hook(Kind::Drop, &Goal::Stop)).await? {
            self.failed(Kind::Drop, started);
            self.slot.set_error(error);
            return Ok(Some(Next::Now));
        }
        log::info!("{name}: dropped");
        self.observed_until = Instant::now();
        let mut samples = self.session.status.subscribe();
        while self.fresh_sample().is_none() && samples.changed().await.is_ok() {}
        // Some programs keep their position when they are emptied.
        let kept = samples
            .borrow()
            .status
            .shard(name)
            .filter(|it| it.has_data.is_none())
            .and_then(|it| it.position);
        if let Some(position @ 1..) = kept {
            self.session.records.mark_empty(position).await?;
        }
        Ok(None)
    }

    async fn is_removed(&self, record: &Record) -> bool {
        let stray = ShardLogEnd {
            shard: Some(record.id()),
            leader_epoch: self.slot.epoch.get(),
            ..ShardLogEnd::default()
        };
        let removed = self.session.broker.removed_replicas(&[stray]).await;
        removed.is_ok_and(|it| !it.is_empty()) && self.assignment().is_none()
    }
}
