//! The task of one shard: runs its hooks, one at a time, until the program is in the state that the center wants.

use crate::assignment::Assignment;
use crate::backoff::Backoff;
use crate::error::Failure;
use crate::guard::Guarded;
use crate::hook::{self, HookError, Kind};
use crate::isr::Isr;
use crate::records::Record;
use crate::reports;
use crate::session::{Session, TICK};
use crate::slot::{Role, Slot};
use crate::values::Values;
use placement_client::cluster::ShardLogEnd;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval between questions whether a replica that is no longer assigned may be dropped.
const STRAY_INTERVAL: Duration = Duration::from_secs(1);

/// A state of the program, and the values of the hook that establishes it.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Goal {
    /// With the followers to wait for.
    Lead(Values, BTreeSet<u32>),
    /// With the leader's address.
    Follow(Values, String),
    Stop,
}

/// When to take the next step.
enum Next {
    Now,
    After(Duration),
    OnChange,
}

struct Driver<'a> {
    session: &'a Session,
    slot: &'a Slot,
    isr: &'a RefCell<Isr>,
    /// The shard that the program holds under this name.
    record: Option<Record>,
    /// The program's state; `None` after a failed hook.
    reached: Option<Goal>,
    /// Status samples from before this time are outdated, or were already used.
    observed_until: Instant,
    failing: Option<Failing>,
    /// For the shard's own process, and when that was started.
    restarts: Backoff,
    started: Instant,
}

/// Consecutive failures to reach one role.
struct Failing {
    role: Role,
    since: Instant,
    retry_at: Instant,
    backoff: Backoff,
}

/// Drives a shard until the program holds nothing under its name. `record` is what it holds from an earlier run.
pub async fn run(
    session: Rc<Session>,
    slot: Rc<Slot>,
    record: Option<Record>,
) -> Result<(), Failure> {
    let isr = RefCell::new(Isr::new(session.broker.member(), session.config.timing.lag));
    let driver = Driver {
        session: &session,
        slot: &slot,
        isr: &isr,
        record,
        reached: Some(Goal::Stop),
        observed_until: Instant::now(),
        failing: None,
        restarts: Backoff::long(),
        started: Instant::now(),
    };
    // Side by side, so that a center that does not answer never delays a hook.
    tokio::select! {
        result = driver.run() => result,
        never = reports::run(&session, &slot, &isr) => match never {},
    }
}

impl Driver<'_> {
    async fn run(mut self) -> Result<(), Failure> {
        let mut assignments = self.slot.assignment.subscribe();
        let mut samples = self.session.status.subscribe();
        let mut lease = self.session.lease.subscribe();
        loop {
            self.slot.id.set(self.record.as_ref().map(Record::id));
            let assignment = assignments.borrow_and_update().clone();
            if assignment.is_none() && self.record.is_none() {
                self.session.slots.borrow_mut().remove(&self.slot.name);
                return Ok(());
            }
            let pause = match self.step(assignment).await? {
                Next::Now => continue,
                Next::After(pause) => pause,
                Next::OnChange => Duration::MAX,
            };
            let process = self.slot.process.borrow().clone();
            tokio::select! {
                _ = assignments.changed() => {}
                _ = samples.changed() => {}
                _ = lease.changed() => {}
                () = sleep(pause) => {}
                Some(reason) = async { Some(process?.ended().await) } => self.process_ended(&reason),
            }
        }
    }

    /// Does at most one thing that takes time, because the assignment may change meanwhile.
    async fn step(&mut self, assignment: Option<Assignment>) -> Result<Next, Failure> {
        let is_held = |it: &Assignment| self.record.as_ref().is_none_or(|own| *own == it.record);
        let assignment = assignment.filter(is_held);
        if let Some(assignment) = &assignment {
            self.isr.borrow_mut().update(assignment);
        }
        self.observe(assignment.as_ref())?;
        let goal = assignment.as_ref().map_or(Goal::Stop, |it| self.goal(it));
        if self.reached.as_ref() == Some(&goal) {
            return match assignment {
                Some(_) => Ok(Next::OnChange),
                None => self.release().await,
            };
        }
        let has_process = self.slot.process.borrow().is_some();
        if self.slot.may_lead.get().is_some() && (has_process || goal.role() != Role::Leader) {
            self.slot.step_down(&self.session.config).await?;
            self.succeeded(Goal::Stop);
            return Ok(Next::Now);
        }
        if let Some(pause) = self.retry_pause(goal.role()) {
            return Ok(Next::After(pause));
        }
        if let Some(assignment) = &assignment {
            if self.record.is_none() {
                self.hold(assignment).await?;
                return Ok(Next::Now);
            }
            self.slot.epoch.set(assignment.shard.leader_epoch);
        }
        let Ok(_permit) = self.session.hook_permits.try_acquire() else {
            return Ok(Next::After(TICK));
        };
        self.pursue(goal).await?;
        Ok(Next::Now)
    }

    /// Records a shard before the program hears of it.
    async fn hold(&mut self, assignment: &Assignment) -> Result<(), Failure> {
        let (record, config) = (&assignment.record, &self.session.config);
        // One replica needs no follow hook, but it never fails over, which a program without data would expect.
        let is_mistake = assignment.shard.replicas.len() > 1 || config.shard_command().is_some();
        if record.is_replicated && is_mistake && config.hook(Kind::Follow).is_none() {
            log::warn!(
                "{}: the group is replicated, but there is no follow hook; create it with `--mode assignment`",
                record.name
            );
        }
        self.session.records.add(record).await?;
        self.record = Some(record.clone());
        Ok(())
    }

    fn goal(&self, assignment: &Assignment) -> Goal {
        let config = &self.session.config;
        let values = self.slot.values(config, assignment.shard.leader_epoch);
        if assignment.leads && self.session.lease.allows_leading() {
            if config.shard_command().is_some() {
                return Goal::Lead(values, BTreeSet::new());
            }
            let required = self.isr.borrow().required(assignment);
            let peers = required
                .iter()
                .filter_map(|node| assignment.peers.get(node));
            let in_sync: Vec<&str> = peers.map(|peer| peer.address.as_str()).collect();
            let is_complete = in_sync.len() == required.len() && !in_sync.contains(&"");
            let values = values
                .with("may_commit", assignment.may_commit() && is_complete)
                .with("in_sync", in_sync);
            return Goal::Lead(values, required);
        }
        match assignment.leader_to_follow() {
            Some(leader) if config.hook(Kind::Follow).is_some() => {
                let address = leader.address.clone();
                Goal::Follow(values.with("leader", address.as_str()), address)
            }
            _ => Goal::Stop,
        }
    }

    /// Compares the latest status with what the program was told, and tracks the followers.
    fn observe(&mut self, assignment: Option<&Assignment>) -> Result<(), Failure> {
        let sample = self.session.status.borrow().clone();
        let is_new = sample.started > self.observed_until;
        let status = sample.status.shard(&self.slot.name).filter(|_| is_new);
        let Some((status, reached)) = status.zip(self.reached.as_ref()) else {
            return Ok(());
        };
        self.observed_until = sample.started;
        let name = &self.slot.name;
        match (reached, status.leading) {
            (Goal::Lead(..), Some(false)) if self.slot.process.borrow().is_none() => {
                Err(Failure(format!("{name}: the program has stopped leading")))
            }
            (Goal::Follow(..) | Goal::Stop, Some(true)) => {
                // No group has id 0, so this is a leadership that the center never assigned.
                self.slot.may_lead.set(Some(0));
                Err(Failure(format!("{name}: the program leads, and must not")))
            }
            (Goal::Lead(_, awaited), _) => {
                if let Some(it) = assignment.filter(|it| it.leads && it.record.is_replicated) {
                    let mut isr = self.isr.borrow_mut();
                    isr.observe(it, status, awaited, sample.started);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Makes one attempt to reach `goal`.
    async fn pursue(&mut self, goal: Goal) -> Result<(), Failure> {
        let (slot, config, started) = (self.slot, &self.session.config, Instant::now());
        self.reached = None;
        let result = match &goal {
            Goal::Lead(values, _) => {
                slot.may_lead
                    .set(self.record.as_ref().map(|it| it.group_id));
                if let Some(command) = config.shard_command() {
                    self.start_process(command, values, &goal);
                    return Ok(());
                }
                match self.lead(values).await {
                    Some(result) => result,
                    None => return Ok(()),
                }
            }
            Goal::Follow(values, _) => self.run_hook(Kind::Follow, values).await,
            Goal::Stop => self.run_hook(Kind::Stop, &self.last_values()).await,
        };
        let Err(error) = result else {
            self.succeeded(goal);
            return Ok(());
        };
        let since = self.failed(goal.role(), started);
        if goal.role() == Role::Leader && since.elapsed() >= config.timing.failure {
            return Err(Failure(format!("{}: {error}", slot.name)));
        }
        slot.set_error(error);
        Ok(())
    }

    /// Runs the `lead` hook. Returns `None` if the end of the lease has cut it off.
    async fn lead(&self, values: &Values) -> Option<Result<(), HookError>> {
        self.session.set_deadlines();
        let was_in_doubt = self.slot.is_in_doubt.replace(true);
        let mut lease = self.session.lease.subscribe();
        let result = tokio::select! {
            result = self.run_hook(Kind::Lead, values) => result,
            _ = lease.wait_for(|allows_leading| !allows_leading) => return None,
        };
        // A later attempt settles nothing: the program may handle requests in any order.
        let is_cut_off = result.as_ref().is_err_and(HookError::may_take_effect_later);
        self.slot.is_in_doubt.set(was_in_doubt || is_cut_off);
        Some(result)
    }

    fn start_process(&mut self, command: &[String], values: &Values, goal: &Goal) {
        let deadline = Some(self.session.lease.deadline());
        self.started = Instant::now();
        match Guarded::start(command, values, &self.session.config.directory, deadline) {
            Ok(process) => {
                self.slot.process.replace(Some(Rc::new(process)));
                self.succeeded(goal.clone());
            }
            Err(error) => self.process_ended(&format!("could not be started: {error}")),
        }
    }

    /// The shard keeps its owner, because a shard that crashes its process would do so on every broker.
    fn process_ended(&mut self, reason: &str) {
        self.slot.process.take();
        self.slot.may_lead.set(None);
        self.slot.role.set(Role::Stopped);
        self.slot.set_error(format!("the program {reason}"));
        self.reached = Some(Goal::Stop);
        let now = Instant::now();
        self.failing = Some(Failing {
            role: Role::Leader,
            since: now,
            retry_at: now + self.restarts.after_run(now - self.started),
            backoff: Backoff::short(),
        });
    }

    /// Forgets a stopped shard that is no longer assigned. Its replica is dropped only if the center has removed it.
    async fn release(&mut self) -> Result<Next, Failure> {
        let Some(record) = self.record.clone() else {
            return Ok(Next::Now);
        };
        if record.is_replicated {
            if let Some(pause) = self.retry_pause(Role::Stopped) {
                return Ok(Next::After(pause));
            }
            if !self.is_removed(&record).await {
                return Ok(Next::After(STRAY_INTERVAL));
            }
            if let Err(error) = self.run_hook(Kind::Drop, &self.last_values()).await {
                self.failed(Role::Stopped, Instant::now());
                self.slot.set_error(error);
                return Ok(Next::Now);
            }
            log::info!("{}: dropped", record.name);
        }
        self.session.records.remove(&record).await?;
        (self.record, self.failing) = (None, None);
        self.slot.epoch.set(0);
        let lag = self.session.config.timing.lag;
        self.isr
            .replace(Isr::new(self.session.broker.member(), lag));
        Ok(Next::Now)
    }

    async fn is_removed(&self, record: &Record) -> bool {
        let stray = ShardLogEnd {
            shard: Some(record.id()),
            leader_epoch: self.slot.epoch.get(),
            ..ShardLogEnd::default()
        };
        let removed = self.session.broker.removed_replicas(&[stray]).await;
        let assignment = self.slot.assignment.borrow();
        let is_back = assignment.as_ref().is_some_and(|it| it.record == *record);
        removed.is_ok_and(|it| !it.is_empty()) && !is_back
    }

    fn last_values(&self) -> Values {
        self.slot
            .values(&self.session.config, self.slot.epoch.get())
    }

    async fn run_hook(&self, kind: Kind, values: &Values) -> Result<(), HookError> {
        let config = &self.session.config;
        let output = hook::run(config, kind, values, config.timing.hook).await;
        output.map(drop)
    }

    fn succeeded(&mut self, goal: Goal) {
        let epoch = self.slot.epoch.get();
        let description = match &goal {
            Goal::Lead(_, awaited) if awaited.is_empty() => format!("leading in epoch {epoch}"),
            Goal::Lead(_, awaited) => format!("leading in epoch {epoch}, in sync: {awaited:?}"),
            Goal::Follow(_, leader) => format!("following {leader} in epoch {epoch}"),
            Goal::Stop => "stopped".to_owned(),
        };
        self.slot.set_role(goal.role(), description);
        self.reached = Some(goal);
        self.observed_until = Instant::now();
        self.failing = None;
    }

    /// Schedules a retry of the attempt that began at `started`. Returns since when the attempts have failed.
    fn failed(&mut self, role: Role, started: Instant) -> Instant {
        self.failing.take_if(|failing| failing.role != role);
        let failing = self.failing.get_or_insert_with(|| Failing {
            role,
            since: started,
            retry_at: started,
            backoff: Backoff::short(),
        });
        failing.retry_at = Instant::now() + failing.backoff.next_delay();
        failing.since
    }

    fn retry_pause(&self, role: Role) -> Option<Duration> {
        let failing = self.failing.as_ref().filter(|it| it.role == role)?;
        Some(failing.retry_at - Instant::now()).filter(|pause| !pause.is_zero())
    }
}

impl Goal {
    fn role(&self) -> Role {
        match self {
            Goal::Lead(..) => Role::Leader,
            Goal::Follow(..) => Role::Follower,
            Goal::Stop => Role::Stopped,
        }
    }
}
