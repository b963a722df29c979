//! One core, with models of its session, its guard and its program.

use super::*;
use crate::model::hook::{Cause, Excerpt, HookError};
use crate::model::sample::{ShardStatus, Status};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    CutOff,
    /// It still reaches the other brokers.
    LosesCenter,
    AgentPaused,
    /// The program does nothing, and then acts on a `lead` that it got meanwhile.
    Hangs,
    /// The program works, but every hook fails.
    Refuses,
    StatusFails,
    /// After it has taken effect.
    LeadFails,
    StopFails,
    /// A leader's `stop` asks for the `offline` hook.
    StopsOffline,
}

impl Fault {
    pub(super) const ALL: [Fault; 9] = [
        Fault::LosesCenter,
        Fault::CutOff,
        Fault::AgentPaused,
        Fault::Hangs,
        Fault::Refuses,
        Fault::StatusFails,
        Fault::LeadFails,
        Fault::StopFails,
        Fault::StopsOffline,
    ];
}

pub(super) struct Host {
    node: u32,
    pub(super) settings: Settings,
    /// With its end.
    pub(super) fault: Option<(Fault, Time)>,
    pub(super) log: Vec<String>,
    pub(super) calls: Vec<Kind>,
    /// `None` between two registrations.
    core: Option<Core>,
    lease_end: Time,
    guard_deadline: Time,
    events: Vec<Event>,
    /// With its start.
    task: Option<(Task, Time)>,
    status_at: Time,
    pub(super) leads: bool,
    /// 0 if it is empty.
    pub(super) position: u64,
    /// It replicates nothing until the `offline` hook has run.
    pub(super) needs_repair: bool,
    source: String,
    followers: Vec<(String, u64)>,
    has_late_lead: bool,
    is_frozen: bool,
}

/// The leader writes, and its followers take its state, even if that is empty.
pub(super) fn replicate(hosts: &mut [Host]) {
    let Some(leader) = hosts.iter().position(Host::acts_as_leader) else {
        return;
    };
    let position = hosts[leader].position + u64::from(hosts[leader].position > 0);
    let address = hosts[leader].node.to_string();
    let is_connected = |host: &Host| !host.has(Fault::CutOff) && host.responds();
    let is_reachable = is_connected(&hosts[leader]);
    let followers = hosts.iter_mut().filter(|host| {
        is_reachable && host.source == address && is_connected(host) && !host.needs_repair
    });
    let followers = followers.map(|host| {
        host.position = position;
        (host.node.to_string(), position)
    });
    hosts[leader].followers = followers.collect();
    hosts[leader].position = position;
}

impl Host {
    pub(super) fn new(node: u32, settings: Settings, now: Time) -> Host {
        let mut host = Host {
            node,
            settings,
            fault: None,
            log: Vec::new(),
            calls: Vec::new(),
            core: None,
            lease_end: now,
            guard_deadline: now,
            events: Vec::new(),
            task: None,
            status_at: now,
            leads: false,
            position: 1,
            needs_repair: false,
            source: String::new(),
            followers: Vec::new(),
            has_late_lead: false,
            is_frozen: false,
        };
        host.register(1, now);
        host
    }

    fn has(&self, fault: Fault) -> bool {
        self.fault.is_some_and(|(own, _)| own == fault)
    }

    fn responds(&self) -> bool {
        !self.is_frozen && !self.has(Fault::Hangs)
    }

    pub(super) fn acts_as_leader(&self) -> bool {
        self.leads && self.responds()
    }

    pub(super) fn condition(&self) -> (Condition, String) {
        let condition = self
            .core
            .as_ref()
            .and_then(|core| Some(core.condition(core.shard(&name())?, "")));
        condition.unwrap_or((Condition::Starting, String::new()))
    }

    fn sample(&self, started: Time) -> Sample {
        let shard = ShardStatus {
            leading: Some(self.leads),
            position: Some(self.position),
            followers: self.followers.iter().cloned().collect(),
            ..ShardStatus::default()
        };
        Sample {
            started,
            took: STEP,
            status: Status {
                shards: [(name().to_string(), shard)].into(),
                ..Status::default()
            },
        }
    }

    fn register(&mut self, epoch: u64, now: Time) {
        let held = vec![Held {
            record: center::record(),
            is_stopped: true,
        }];
        self.core = Some(Core::new(
            self.settings.clone(),
            IsrMember {
                node: self.node,
                epoch,
            },
            self.sample(now),
            held,
            now,
        ));
        self.source.clear();
        self.events.clear();
        self.task = None;
        self.lease_end = now;
        self.status_at = now;
    }

    fn exit(&mut self) {
        self.leads = false;
        self.has_late_lead = false;
        self.is_frozen = false;
        self.source.clear();
    }

    fn end(&mut self, fate: Fate) {
        self.core = None;
        if fate == Fate::Kill {
            self.exit();
            self.position *= u64::from(self.settings.is_durable);
        }
    }

    /// A task that has run for `delay` ends, and the center's news arrives only without one.
    pub(super) fn step(&mut self, center: &mut Center, now: Time, delay: Duration) {
        self.fault.take_if(|(_, end)| now >= *end);
        self.guard(now);
        if self.responds() && delay.is_zero() && std::mem::take(&mut self.has_late_lead) {
            self.leads = true;
        }
        if self.has(Fault::AgentPaused) {
            return;
        }
        let Some(core) = &self.core else {
            if self.fault.is_none() {
                self.register(center.register(self.node, self.settings.is_durable), now);
            }
            return;
        };
        let has_center = !self.has(Fault::CutOff) && !self.has(Fault::LosesCenter);
        let failsafe_end = core.failsafe_until().filter(|_| !has_center);
        if has_center {
            center.hear(self.node, core, now);
            if center.brokers[&self.node].is_live {
                self.lease_end = now + LEASE;
            }
            if delay.is_zero() && center.revision > core.revision() {
                let assignments = [(name(), center.assignment(self.node))].into();
                self.events.push(Event::Assigned {
                    revision: center.revision,
                    assignments,
                    groups: [1].into(),
                });
            }
        }
        self.run_status(now);
        if let Some((task, started)) = self.task.take_if(|(_, started)| now >= *started + delay) {
            match self.run_task(&task, now - started) {
                Some(outcome) => self
                    .events
                    .push(Event::Shard(name(), ShardEvent::Done(outcome))),
                None => self.task = Some((task, started)),
            }
        }
        self.events.push(Event::Tick);
        let end = self.lease_end.max(failsafe_end.unwrap_or_default());
        self.guard_deadline = self.guard_deadline.max(end);
        let allows_leading = now + LEASE / 5 < end;
        for event in std::mem::take(&mut self.events) {
            let Some(core) = &mut self.core else { break };
            core.handle(
                event,
                now,
                LeaseState {
                    allows_leading,
                    is_exclusive: now + LEASE / 5 < self.lease_end,
                    length: LEASE,
                    renewed: self.lease_end.saturating_sub(LEASE),
                },
            );
            core.take_actions()
                .into_iter()
                .for_each(|action| self.act(action, now));
        }
        // An agent that ends its registration hands its shards over.
        if self.core.is_none() && has_center {
            center.fence(self.node);
        }
    }

    fn guard(&mut self, now: Time) {
        match self
            .core
            .as_ref()
            .filter(|core| core.may_lead() && now >= self.guard_deadline && !self.is_frozen)
        {
            Some(core) if core.is_volatile() => {
                self.is_frozen = true;
                self.events.push(Event::Program(ProgramEvent::LeaseEnded));
            }
            Some(_) => self.end(Fate::Kill),
            None => {}
        }
    }

    fn run_status(&mut self, now: Time) {
        let started = self.status_at;
        let limit = self.settings.timing.failure;
        let failure = |cause| Event::NoStatus {
            started,
            error: HookError {
                kind: Kind::Status,
                cause,
            },
        };
        self.events.push(match self.responds() {
            false if now >= started + limit => failure(Cause::Timeout(limit, Excerpt::default())),
            true if now < started => return,
            true if self.has(Fault::Refuses) || self.has(Fault::StatusFails) => {
                failure(Cause::Driver("refused".to_owned()))
            }
            true => Event::Status(self.sample(started)),
            false => return,
        });
        self.status_at = now + self.settings.timing.status;
    }

    /// `None` while it runs.
    fn run_task(&mut self, task: &Task, elapsed: Duration) -> Option<Outcome> {
        match task {
            Task::Hook { kind, goal, limit } => {
                let cause = match kind {
                    _ if !self.responds() => {
                        self.has_late_lead |= *kind == Kind::Lead;
                        (elapsed >= *limit).then(|| Cause::Timeout(*limit, Excerpt::default()))?
                    }
                    Kind::Stop if self.leads && self.has(Fault::StopsOffline) => {
                        Cause::WantsOffline
                    }
                    _ if self.run_hook(goal) => return Some(Outcome::Succeeded),
                    _ => Cause::Driver("refused".to_owned()),
                };
                return Some(Outcome::HookFailed(HookError { kind: *kind, cause }));
            }
            Task::StopProgram { limit, .. } if !self.responds() && elapsed < *limit => return None,
            Task::StopProgram { .. } => {
                self.position *= u64::from(self.responds() || self.settings.is_durable);
                self.exit();
            }
            Task::Offline { .. } => {
                self.calls.push(Kind::Offline);
                self.needs_repair = false;
            }
            Task::StartProgram { .. } => {}
            other => panic!("{other:?} for a replica that stays assigned"),
        }
        Some(Outcome::Succeeded)
    }

    /// Returns whether it succeeds.
    fn run_hook(&mut self, goal: &Goal) -> bool {
        self.calls.push(goal.kind());
        if self.has(Fault::Refuses) || self.has(Fault::StopFails) && *goal == Goal::Stop {
            return false;
        }
        self.leads = goal.kind() == Kind::Lead;
        self.has_late_lead &= !self.leads;
        self.source = goal.leader().to_owned();
        !(self.leads && self.has(Fault::LeadFails))
    }

    fn act(&mut self, action: Action, now: Time) {
        match action {
            Action::Shard(name, ShardAction::Queue(kind)) => {
                self.events.push(Event::Shard(name, ShardEvent::Turn(kind)))
            }
            Action::Shard(_, ShardAction::Start(task)) => assert!(
                self.task.replace((task, now)).is_none(),
                "two tasks at once"
            ),
            Action::Shard(name, ShardAction::CutOff) => {
                if let Some((Task::Hook { kind, .. } | Task::Offline { step: kind, .. }, _)) =
                    self.task.take()
                {
                    let error = HookError {
                        kind,
                        cause: Cause::Obsolete,
                    };
                    self.events.push(Event::Shard(
                        name,
                        ShardEvent::Done(Outcome::HookFailed(error)),
                    ));
                }
            }
            Action::Freeze => {
                self.is_frozen = true;
                self.events.push(Event::Program(ProgramEvent::Frozen));
            }
            Action::Thaw => self.is_frozen = false,
            Action::End(fate, failure) => {
                self.log
                    .push(format!("{} {now:?} {fate:?}: {failure}\n", self.node));
                self.end(fate);
            }
            Action::Log(_, text) => self.log.push(format!("{} {now:?} {text}\n", self.node)),
            Action::Shard(..) | Action::WantStatus | Action::Terminate => {}
        }
    }
}
