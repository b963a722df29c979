//! One core, with models of its session and its guard.

use super::*;

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// The part of a failsafe lease that is left for stopping.
const STOP_TIME: Duration = Duration::from_millis(400);

pub(super) struct Host {
    at: usize,
    core: Core,
    events: Vec<Event>,
    /// `None` once the center has revoked the lease.
    lease_end: Option<Time>,
    guard_deadline: Time,
    heartbeat_at: Time,
    status_at: Time,
    /// The revision in the last heartbeat.
    applied: u64,
    /// It is between two registrations.
    has_ended: bool,
}

impl Host {
    pub(super) fn new(at: usize, mode: Mode, center: &Center) -> Host {
        let mut timing = Timing::default();
        timing.lag = crate::redis::LAG_DEFAULT;
        let settings = Settings {
            timing,
            hooks: [
                Kind::Lead,
                Kind::Follow,
                Kind::Stop,
                Kind::Status,
                Kind::Drop,
            ]
            .into(),
            supervision: Supervision::Server,
            is_durable: false,
            is_synchronous: Some(false),
            is_failsafe: mode == Mode::Failsafe,
            is_single: true,
            has_driver: true,
        };
        let sample = Server::default().sample(Time::ZERO);
        Host {
            at,
            core: Core::new(settings, center.member(at), sample, Vec::new(), Time::ZERO),
            events: Vec::new(),
            lease_end: None,
            guard_deadline: Time::ZERO,
            heartbeat_at: Time::ZERO,
            status_at: Time::ZERO,
            applied: 0,
            has_ended: false,
        }
    }

    /// Whether the center's last grant has yet to run out.
    pub(super) fn has_lease(&self, now: Time) -> bool {
        self.lease_end.is_some_and(|end| now + LEASE / 5 < end)
    }

    pub(super) fn step(
        &mut self,
        server: &mut Server,
        center: &mut Center,
        cuts: &BTreeSet<Link>,
        now: Time,
    ) {
        let is_heard = !cuts.contains(&Link::Requests(self.at));
        let hears = !cuts.contains(&Link::Responses(self.at));
        if self.has_ended {
            if is_heard && hears {
                self.register(server, center, now);
            }
            return;
        }
        let applied = self.core.applied_revision();
        if is_heard && (now >= self.heartbeat_at || applied != self.applied) {
            self.heartbeat_at = now + HEARTBEAT_INTERVAL;
            self.applied = applied;
            let granted = center.heartbeat(self.at, applied);
            if hears {
                self.lease_end = granted.map(|length| now + length);
            }
        }
        if hears && !cuts.contains(&Link::Watch(self.at)) {
            self.events
                .extend(center.news(self.at, self.core.revision()));
        }
        let is_granted = self.has_lease(now);
        let is_late = self.lease_end.is_some_and(|end| end < now + LEASE * 2 / 5);
        let has_status = now >= self.status_at || is_late && self.core.may_lead();
        if has_status {
            self.status_at = now + self.core.settings.timing.status;
            self.events.push(Event::Status(server.sample(now)));
        }
        self.events.push(Event::Tick);
        // Hooks take far less than a step.
        while !self.events.is_empty() {
            let failsafe_end = self.core.failsafe_until().filter(|_| is_late);
            let end = self.lease_end.max(failsafe_end).unwrap_or_default();
            self.guard_deadline = self.guard_deadline.max(end);
            let lease = LeaseState {
                allows_leading: is_granted || failsafe_end.is_some_and(|end| now + STOP_TIME < end),
                is_exclusive: is_granted,
                length: LEASE,
                renewed: self.lease_end.unwrap_or_default().saturating_sub(LEASE),
            };
            self.core.handle(self.events.remove(0), now, lease);
            for action in self.core.take_actions() {
                self.act(action, server, center);
            }
        }
        assert!(
            !server.is_writable() || now < self.guard_deadline,
            "the guard would freeze the primary"
        );
        let logs = self.core.log_ends();
        if has_status && is_heard {
            center.report(self.at, &logs, self.core.leader_report(&name()));
        }
    }

    fn act(&mut self, action: Action, server: &mut Server, center: &mut Center) {
        match action {
            Action::Shard(name, ShardAction::Queue(kind)) => {
                self.events.push(Event::Shard(name, ShardEvent::Turn(kind)));
            }
            Action::Shard(name, ShardAction::Start(task)) => {
                match task {
                    Task::Hook {
                        kind: Kind::Drop, ..
                    } => *server = Server::default(),
                    Task::Hook { goal, .. } => server.take_role(&goal),
                    _ => {}
                }
                self.events
                    .push(Event::Shard(name, ShardEvent::Done(Outcome::Succeeded)));
            }
            Action::WantStatus => self.status_at = Time::ZERO,
            Action::Log(_, text) => center.note(format!("host {}: {text}", self.at)),
            Action::End(Fate::Keep, _) => {
                server.take_role(&Goal::Stop);
                self.has_ended = true;
            }
            Action::Shard(..) => {}
            other => panic!("{other:?} for a program without faults"),
        }
    }

    /// Starts over with the data that the server has, if the center accepts that yet.
    fn register(&mut self, server: &Server, center: &mut Center, now: Time) {
        if center.register(self.at) {
            let records = self.core.shards().filter_map(|shard| shard.record.clone());
            let held = records
                .map(|record| Held {
                    record,
                    is_stopped: true,
                })
                .collect();
            let settings = self.core.settings.clone();
            self.core = Core::new(
                settings,
                center.member(self.at),
                server.sample(now),
                held,
                now,
            );
            self.lease_end = None;
            self.has_ended = false;
        }
    }
}
