//! The task of one shard: brings the program to the state that the center wants, one step at a time.

mod data;
mod hooks;
mod worker;

use crate::assignment::Assignment;
use crate::backoff::Backoff;
use crate::error::Failure;
use crate::hook::Kind;
use crate::isr::Isr;
use crate::pacing::Turn;
use crate::readiness::{self, Condition};
use crate::records::Record;
use crate::reports;
use crate::session::Session;
use crate::slot::{Role, Slot};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A shard that the program has from an earlier run.
pub struct Held {
    pub record: Record,
    /// Whether its `stop` hook has succeeded.
    pub is_stopped: bool,
}

/// A state of the program, with the values of the hook that establishes it.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Goal {
    Lead {
        epoch: u64,
        /// The followers to wait for, and their addresses.
        awaited: BTreeSet<u32>,
        in_sync: Vec<String>,
        may_commit: bool,
    },
    Follow {
        epoch: u64,
        leader: String,
    },
    Stop,
}

/// When to take the next step, unless something changes before.
enum Next {
    Now,
    After(Duration),
    /// When a hook of this kind may start.
    Turn(Kind),
    OnChange,
}

struct Driver<'a> {
    session: &'a Session,
    slot: &'a Slot,
    isr: &'a RefCell<Isr>,
    /// The shard that the program holds under this name.
    record: Option<Record>,
    /// The record's group was gone when this registration began.
    lacks_group: bool,
    /// The program's state; `None` after a failed hook.
    reached: Option<Goal>,
    /// The latest assignment that had a leader.
    last_led: Option<Rc<Assignment>>,
    /// Status samples from before this time are outdated, or were already used.
    observed_until: Instant,
    failing: Option<Failing>,
    /// The turn that the last step has asked for.
    turn: Option<Turn<'a>>,
    runs: worker::Runs,
}

/// Consecutive failures of one kind of hook.
struct Failing {
    kind: Kind,
    since: Instant,
    retry_at: Instant,
    backoff: Backoff,
}

/// Drives a shard until the program holds nothing under its name.
pub async fn run(
    session: Rc<Session>,
    slot: Rc<Slot>,
    held: Option<Held>,
    lacks_group: bool,
) -> Result<(), Failure> {
    let isr = RefCell::new(Isr::new(session.broker.member(), session.config.timing.lag));
    let driver = Driver {
        session: &session,
        slot: &slot,
        isr: &isr,
        reached: held
            .as_ref()
            .is_none_or(|it| it.is_stopped)
            .then_some(Goal::Stop),
        record: held.map(|it| it.record),
        lacks_group,
        last_led: None,
        observed_until: Instant::now(),
        failing: None,
        turn: None,
        runs: worker::Runs::new(),
    };
    // Side by side, so that a center that does not answer never delays a hook.
    tokio::select! {
        result = driver.run() => result.map_err(|it| it.of(&slot.name)),
        never = reports::run(&session, &slot, &isr) => match never {},
        never = readiness::probe(&session, &slot) => match never {},
    }
}

impl Driver<'_> {
    async fn run(mut self) -> Result<(), Failure> {
        let (session, slot) = (self.session, self.slot);
        let mut assignments = slot.assignment.subscribe();
        let mut samples = session.status.subscribe();
        let mut lease = session.lease.subscribe();
        loop {
            slot.id.set(self.record.as_ref().map(Record::id));
            let assignment = assignments.borrow_and_update().clone();
            if assignment.is_none() && self.record.is_none() {
                session.slots.borrow_mut().remove(&slot.name);
                return Ok(());
            }
            let epoch = assignment.map_or(0, |it| it.shard.leader_epoch);
            if slot.condition.get().1 != epoch {
                slot.condition.set((Condition::Starting, epoch));
            }
            let next = Box::pin(self.step()).await?;
            self.turn = None;
            let (pause, wanted) = match next {
                Next::Now => continue,
                Next::After(pause) => (pause, None),
                Next::Turn(kind) => (Duration::MAX, Some(kind)),
                Next::OnChange => (Duration::MAX, None),
            };
            let process = slot.process.borrow().clone();
            tokio::select! {
                _ = assignments.changed() => {}
                _ = samples.changed(), if wanted.is_none() => {}
                _ = lease.changed() => {}
                () = sleep(pause) => {}
                Some(turn) = async { Some(session.pacer(wanted?).turn().await) } => self.turn = Some(turn),
                Some(ending) = async { Some(process?.ended().await) } => self.process_ended(&ending),
            }
        }
    }

    /// The assignment, unless the program still holds another shard of the same name.
    fn assignment(&self) -> Option<Rc<Assignment>> {
        let assignment = self.slot.assignment.borrow().clone();
        assignment.filter(|it| {
            self.record
                .as_ref()
                .is_none_or(|own| own.id() == it.record.id())
        })
    }

    /// Does at most one thing that takes time, because the assignment may change meanwhile.
    async fn step(&mut self) -> Result<Next, Failure> {
        let assignment = self.assignment();
        if let Some(assignment) = &assignment {
            if let Some(next) = self.hold(assignment).await? {
                return Ok(next);
            }
            self.isr.borrow_mut().update(assignment);
            if assignment.shard.leader != 0 {
                self.last_led = Some(assignment.clone());
            }
        }
        self.observe(assignment.as_deref()).await?;
        let (assignment, goal) = (self.assignment(), self.goal());
        if self.reached.as_ref() == Some(&goal) {
            return match assignment {
                Some(assignment) => Ok(self.settle(&assignment, &goal)),
                None => self.release().await,
            };
        }
        let has_process = self.slot.process.borrow().is_some();
        let must_stop =
            self.slot.may_lead.get().is_some() && (has_process || goal.kind() != Kind::Lead);
        if let Some(pause) = self.retry_pause(if must_stop { Kind::Stop } else { goal.kind() }) {
            return Ok(Next::After(pause));
        }
        if must_stop {
            return self.step_down().await.map(|()| Next::Now);
        }
        let Some(turn) = self.turn.take() else {
            // Followers that stop must not hold up leaders that do.
            return Ok(Next::Turn(if goal == Goal::Stop {
                Kind::Follow
            } else {
                goal.kind()
            }));
        };
        if let Some(assignment) = &assignment {
            self.slot.epoch.set(assignment.shard.leader_epoch);
        }
        turn.run(self.pursue(goal)).await?;
        Ok(Next::Now)
    }

    fn goal(&self) -> Goal {
        let Some(assignment) = self.assignment() else {
            return Goal::Stop;
        };
        let (config, epoch) = (&self.session.config, assignment.shard.leader_epoch);
        if assignment.leads && self.session.lease.allows_leading() {
            if config.shard_command().is_some() {
                return Goal::Lead {
                    epoch,
                    awaited: BTreeSet::new(),
                    in_sync: Vec::new(),
                    may_commit: true,
                };
            }
            let awaited = self.isr.borrow().required(&assignment);
            let peers = awaited.iter().filter_map(|node| assignment.peers.get(node));
            let in_sync: Vec<String> = peers.map(|peer| peer.address.clone()).collect();
            let is_complete = in_sync.len() == awaited.len() && !in_sync.contains(&String::new());
            return Goal::Lead {
                epoch,
                awaited,
                in_sync,
                may_commit: assignment.may_commit() && is_complete,
            };
        }
        // The old leader may have acknowledged records that are still on their way.
        let catching_up = self
            .last_led
            .as_ref()
            .filter(|led| !config.synchronous && assignment.is_handover_from(led));
        let source = catching_up.unwrap_or(&assignment);
        match source.leader_to_follow() {
            Some(leader) if config.hook(Kind::Follow).is_some() => Goal::Follow {
                epoch: source.shard.leader_epoch,
                leader: leader.address.clone(),
            },
            _ => Goal::Stop,
        }
    }

    /// Marks a shard that has reached its goal as ready, unless its process has yet to show that it stays up.
    fn settle(&self, assignment: &Assignment, goal: &Goal) -> Next {
        if assignment.leads && *goal == Goal::Stop {
            self.slot.set_condition(Condition::Starting);
        } else if let Some(time) = self.runs.probation() {
            return Next::After(time);
        } else {
            self.slot.error.take();
            self.slot.set_condition(Condition::Ready);
        }
        Next::OnChange
    }

    /// Compares the latest status with the role that the program was given, and tracks the followers.
    async fn observe(&mut self, assignment: Option<&Assignment>) -> Result<(), Failure> {
        let (session, slot) = (self.session, self.slot);
        let sample = session.status.borrow().clone();
        let status = sample
            .status
            .shard(&slot.name)
            .filter(|_| sample.started > self.observed_until);
        let Some((status, reached)) = status.zip(self.reached.as_ref()) else {
            return Ok(());
        };
        self.observed_until = sample.started;
        // A replica that has changed its role may have changed its data, and only a new registration takes it out of
        // the ISR. Other shards are put right alone.
        let is_replicated = self.record.as_ref().is_some_and(|it| it.is_replicated);
        let check = |problem: &str| {
            slot.set_error(problem);
            let is_contained = !is_replicated && session.leads_other_than(slot);
            is_contained
                .then_some(())
                .ok_or_else(|| Failure(problem.to_owned()))
        };
        match (reached, status.leading) {
            (Goal::Lead { .. }, Some(false)) if slot.process.borrow().is_none() => {
                check("the program has stopped leading")?;
                self.reached = None;
                self.crashed();
            }
            (Goal::Follow { .. } | Goal::Stop, Some(true)) => {
                // No group has id 0, so this is a leadership that the center never assigned.
                slot.may_lead.set(Some(0));
                check("the program leads, and must not")?;
                slot.step_down(session).await?;
                self.succeeded(Goal::Stop);
            }
            (Goal::Lead { awaited, .. }, _) => {
                if let Some(it) = assignment.filter(|it| it.leads && is_replicated) {
                    self.isr
                        .borrow_mut()
                        .observe(it, status, awaited, sample.started);
                }
            }
            (Goal::Follow { .. }, _) if status.position.is_some() => {
                session.is_asynchronous.set(!session.config.synchronous);
            }
            _ => {}
        }
        Ok(())
    }

    fn succeeded(&mut self, goal: Goal) {
        let (role, description) = match &goal {
            Goal::Lead { epoch, awaited, .. } if awaited.is_empty() => {
                (Role::Leader, format!("leading in epoch {epoch}"))
            }
            Goal::Lead { epoch, awaited, .. } => (
                Role::Leader,
                format!("leading in epoch {epoch}, in sync: {awaited:?}"),
            ),
            Goal::Follow { epoch, leader } => (
                Role::Follower,
                format!("following {leader} in epoch {epoch}"),
            ),
            Goal::Stop => (Role::Stopped, "stopped".to_owned()),
        };
        let error = self.slot.error.borrow().clone();
        self.slot.set_role(role, description);
        if role == Role::Leader && self.slot.leading_since.borrow().is_none() {
            self.slot.probed.take();
            self.slot.leading_since.send_replace(Some(Instant::now()));
            self.runs.begin(&self.session.config);
            // The cause of the last crash is shown until this run has lasted.
            self.slot.error.replace(error);
        }
        self.reached = Some(goal);
        self.observed_until = Instant::now();
        self.failing = None;
    }

    /// Schedules a retry of the attempt that began at `started`. Returns for how long the attempts have failed.
    fn failed(&mut self, kind: Kind, started: Instant) -> Duration {
        let config = &self.session.config;
        self.failing.take_if(|failing| failing.kind != kind);
        let failing = self.failing.get_or_insert_with(|| Failing {
            kind,
            since: started,
            retry_at: started,
            backoff: Backoff::short(),
        });
        failing.retry_at = Instant::now() + failing.backoff.next_delay();
        if failing.since.elapsed() >= config.timing.failure {
            self.slot.set_condition(Condition::Failing);
        }
        failing.since.elapsed()
    }

    fn retry_pause(&self, kind: Kind) -> Option<Duration> {
        let failing = self
            .failing
            .as_ref()
            .filter(|it| it.kind == kind)
            .map(|it| it.retry_at);
        let restart = (kind == Kind::Lead).then_some(self.runs.restart_at);
        Some(failing.max(restart)? - Instant::now()).filter(|pause| !pause.is_zero())
    }
}

impl Goal {
    fn kind(&self) -> Kind {
        match self {
            Goal::Lead { .. } => Kind::Lead,
            Goal::Follow { .. } => Kind::Follow,
            Goal::Stop => Kind::Stop,
        }
    }

    /// The address to replicate from, or nothing.
    fn leader(&self) -> &str {
        match self {
            Goal::Follow { leader, .. } => leader,
            Goal::Lead { .. } | Goal::Stop => "",
        }
    }
}
