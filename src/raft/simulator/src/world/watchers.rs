//! Scheduling and response handling for watchers and lease owners.

use super::{Event, World};
use crate::counters::Count;
use crate::model::Change;
use crate::ops::{OpId, OpResult, Requester};
use crate::queue::{MILLI, SECOND};
use crate::trace::digest;
use crate::watcher::NoticeKind;
use crate::watches::Broken;
use crate::workload::Request;
use crate::world::WatchCommand;
use state_machine::watch::{Cause, Notice};

/// Mean time between two polls of a watcher.
const POLL_MEAN: u64 = 300 * MILLI;
/// Request timeout of an owner.
const REQUEST_TIMEOUT: u64 = 5 * SECOND;

impl World {
    /// Lets a watcher check its connection and possibly send a request.
    pub(super) fn poll_watcher(&mut self, at: usize) {
        let delay = 1 + self.watchers[at].rng.exponential(POLL_MEAN);
        self.env.after(delay, Event::PollWatcher { watcher: at });
        let watcher = &mut self.watchers[at];
        let Some(run) = watcher.at else {
            return self.connect(at);
        };
        let node = &self.nodes[run.node];
        let is_up = node
            .running
            .as_ref()
            .is_some_and(|running| running.run == run);
        // In the end a member must deliver everything, however small its catch-up steps are, so the watcher stays.
        let is_served = self.restored_at.is_some() && self.env.check.members().contains(node.id);
        let leaves = !self.env.healed && watcher.rng.chance(50);
        if !is_up || leaves || watcher.is_idle_too_long() && !is_served {
            self.send_watch_request(at, WatchCommand::Leave);
            return self.leave(at);
        }
        match (watcher.rng.below(100), watcher.watch_id) {
            (0..=4, Some(watch_id)) if !self.env.healed => {
                self.send_watch_request(at, WatchCommand::Cancel(watch_id))
            }
            (5..=39, Some(_)) => self.send_watch_request(at, WatchCommand::Progress),
            (_, Some(_)) if self.env.healed => self.send_watch_request(at, WatchCommand::Progress),
            _ => {}
        }
    }

    /// Sends a request to the connected member.
    fn send_watch_request(&mut self, at: usize, command: WatchCommand) {
        let watcher = &mut self.watchers[at];
        let Some(run) = watcher.at else { return };
        let session = watcher.session;
        let delay = self.env.options.network.delay_min + watcher.rng.below(MILLI);
        let handle_watch_request = Event::WatchRequest {
            run,
            from: (at, session),
            command,
        };
        self.env.after(delay, handle_watch_request);
    }

    /// Connects to a random running node and resumes the watch.
    fn connect(&mut self, at: usize) {
        let revision = self.env.check.revision();
        let watcher = &mut self.watchers[at];
        let node = watcher.rng.below(self.nodes.len() as u64);
        let node = &self.nodes[usize::try_from(node).unwrap_or(0)];
        let Some(running) = node.running.as_ref() else {
            return;
        };
        if watcher.is_new() {
            watcher.draw_options(revision);
        }
        if let Some(cache) = self.caches.get_mut(&at)
            && !cache.fill(watcher, running, &mut self.env)
        {
            return;
        }
        match watcher.connect(running.run) {
            Ok(spec) => self.send_watch_request(at, WatchCommand::Create(Box::new(spec))),
            Err(rejection) => self
                .env
                .check
                .fail("a valid watch is accepted", || rejection.to_string()),
        }
    }

    /// Closes the connection and checks what was received on it.
    fn leave(&mut self, at: usize) {
        let broken = self.watchers[at].disconnect(self.env.check.past());
        self.report_violations(at, &broken);
    }

    /// Delivers a notice to a watcher.
    pub(super) fn deliver_notice(&mut self, at: usize, session: u64, notice: &Notice) {
        let watcher = &mut self.watchers[at];
        if watcher.session != session {
            return;
        }
        let is_resumed = watcher.has_received();
        let kind = watcher.handle_notice(notice);
        if let Some(cache) = self.caches.get_mut(&at) {
            cache.update(notice, watcher.revision(), &mut self.env);
        }
        let (now, name) = (self.env.now, digest(format!("{kind:?}").as_bytes()));
        self.env.trace.event(now, "told", &[at as u64, name]);
        match kind {
            Err(broken) => self.report_violations(at, &[broken]),
            Ok(NoticeKind::Created) if is_resumed => self.env.count(Count::WatchesResumed),
            Ok(NoticeKind::Created) => self.env.count(Count::WatchesStarted),
            Ok(NoticeKind::Events(count)) => {
                (0..count).for_each(|_| self.env.count(Count::WatchEvents));
            }
            Ok(NoticeKind::Progress) => self.env.count(Count::WatchProgress),
            Ok(NoticeKind::Compacted) => {
                self.env.count(Count::WatchesCompacted);
                self.finish_watch(at);
                if let Notice::Canceled {
                    cause: Cause::Compacted { revision },
                    ..
                } = notice
                {
                    self.watchers[at].restart_at(*revision);
                }
            }
            Ok(NoticeKind::Canceled) => {
                self.env.count(Count::WatchesCanceled);
                self.finish_watch(at);
                let revision = self.env.check.revision();
                self.watchers[at].draw_options(revision);
            }
        }
    }

    /// Ends a watch and checks everything it received.
    pub(super) fn finish_watch(&mut self, at: usize) {
        self.leave(at);
        let broken = self.watchers[at].check_history(self.env.check.past());
        self.report_violations(at, &broken);
    }

    fn report_violations(&mut self, at: usize, broken: &[Broken]) {
        let Some(first) = broken.first() else { return };
        let rules: Vec<&str> = broken.iter().map(|broken| broken.rule).collect();
        let watcher = &self.watchers[at];
        self.env.check.fail(first.rule, || {
            format!("broken {rules:?}; {}; {watcher:?}", first.how)
        });
    }

    /// An owner makes its next request.
    pub(super) fn own(&mut self, at: usize) {
        if self.env.healed {
            return;
        }
        let unique = self.env.ops.len() as u64;
        let owner = &mut self.owners[at];
        let request = owner.request(unique);
        if let Request::Write(Change::Revoke(revoke)) = &request {
            self.env.check.lease_revoked(revoke.id);
        }
        let node = owner.rng().below(self.nodes.len() as u64);
        let node = usize::try_from(node).unwrap_or(0);
        let op = self.env.invoke(Requester::Owner(at), request, 0);
        let delay = self.env.options.network.delay_min;
        self.env.after(delay, Event::Arrive { op, node });
        self.env.after(REQUEST_TIMEOUT, Event::Expire { op });
    }

    /// Handles an owner's result.
    pub(super) fn owner_result(&mut self, at: usize, id: OpId, result: &OpResult) {
        let op = &self.env.ops[id];
        let (owner, requested) = (&mut self.owners[at], op.invoked);
        if let Some(promise) = owner.learn(&op.request, result) {
            self.env.check.promised(promise, requested);
        }
        let pause = 1 + owner.pause();
        self.env.after(pause, Event::OwnerRequest { owner: at });
    }
}
