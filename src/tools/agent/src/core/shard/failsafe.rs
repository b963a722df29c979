//! Failsafe mode: a lease that a leader gets from its followers while the center does not respond.
//!
//! * A follower that acknowledges more than the leader had at some time has heard from it since. If all followers
//!   have, the leader goes on until [`FAILSAFE_LEASE`] after that time.
//! * A follower does not lead until that long after it last heard from a leader, unless that one is known to have
//!   stopped.
//! * The center compares the logs of the ISR before it elects a successor (`controller`). So the mode needs
//!   all replicas to be there, and none about to leave. No policy lets the center elect any other broker.
//!
//! The position of an idle leader must keep moving, as it does in Redis.

use super::*;
use crate::model::assignment::Peer;
use crate::model::sample::ShardStatus;
use std::collections::VecDeque;
use std::time::Duration;

/// All agents must agree on it, whatever their version and settings. It covers a second until Redis pings and another
/// until the acknowledgement, and ends before the center's default lease lets a dead host's successor start.
const FAILSAFE_LEASE: Duration = Duration::from_secs(4);
/// Allowance for clocks that run at different rates.
const DRIFT: Duration = Duration::from_millis(40);
/// A follower that is not listed for this long has left, and is not just reconnecting. Its promise may still hold, but
/// further writes would probably be lost.
const ABSENCE_MAX: Duration = Duration::from_secs(1);

/// The leader's side.
#[derive(Debug, Default)]
pub(super) struct Support {
    /// The leader's recent positions, each with a time at which it had no more than that.
    marks: VecDeque<(Time, u64)>,
    /// By the follower's address.
    acknowledged: BTreeMap<String, Acknowledged>,
}

#[derive(Debug, Default)]
struct Acknowledged {
    /// The highest, since Redis starts each connection at 0.
    position: u64,
    listed_at: Time,
}

impl Support {
    fn observe(&mut self, status: &ShardStatus, started: Time) {
        self.marks
            .retain(|(time, _)| started < *time + FAILSAFE_LEASE);
        self.marks
            .extend(status.position.map(|position| (started, position)));
        for (address, position) in &status.followers {
            let known = self.acknowledged.entry(address.clone()).or_default();
            known.position = known.position.max(*position);
            known.listed_at = started;
        }
        self.acknowledged
            .retain(|_, known| started < known.listed_at + ABSENCE_MAX);
    }
}

/// The follower's side: a leader that may count on it.
#[derive(Debug)]
pub(super) struct Promise {
    /// `None`: any, because an earlier registration has made the promise.
    to: Option<(u32, Peer)>,
    until: Time,
    /// The follower may have received more from this leader since the last status.
    is_attached: bool,
    position: Option<u64>,
}

impl Promise {
    pub(super) fn inherited(now: Time) -> Promise {
        Promise {
            to: None,
            until: now + FAILSAFE_LEASE,
            is_attached: false,
            position: None,
        }
    }

    /// The center replaces a live leader only after it has stepped down, and a stopping one counts on no follower.
    fn binds(&self, assignment: &Assignment) -> bool {
        let Some((node, leader)) = &self.to else {
            return assignment.peers.values().any(Peer::is_fenced);
        };
        // The program reconnects to the address by itself, so it also supports a later registration there.
        let has_address = |peer: &Peer| peer.address == leader.address;
        let mut fenced = assignment.peers.values().filter(|peer| peer.is_fenced());
        !assignment.peers.get(node).is_some_and(has_address) || fenced.any(has_address)
    }
}

impl Shard {
    /// Whether a leader that the center has given up may still lead on this replica's word.
    pub(in crate::core) fn awaits_predecessor(&self) -> bool {
        self.current().is_some_and(|assignment| {
            self.promises
                .iter()
                .any(|promise| promise.binds(assignment))
        })
    }

    /// Whether it may still get records from such a leader, so that its position is not final.
    pub(in crate::core) fn follows_predecessor(&self) -> bool {
        let mut attached = self.promises.iter().filter(|promise| promise.is_attached);
        self.current()
            .is_some_and(|assignment| attached.any(|promise| promise.binds(assignment)))
    }

    fn supported_until(&self) -> Option<Time> {
        let assignment = self.current().filter(|assignment| assignment.leads)?;
        let support = &self.leadership.as_ref()?.support;
        let replicas = assignment.peers.len() + 1;
        let is_settled = assignment.shard.isr.len() == replicas
            && assignment.replicas_wanted as usize == replicas
            && self.isr.proposal().is_none();
        // The center would not ask a foreign replica for the writes that it has confirmed.
        let has_foreign_replica = support.acknowledged.len() > assignment.peers.len();
        if !is_settled || has_foreign_replica {
            return None;
        }
        let mut acknowledged = u64::MAX;
        for peer in assignment.peers.values() {
            let known = support
                .acknowledged
                .get(&peer.address)
                .filter(|_| peer.is_failsafe && peer.stays())?;
            acknowledged = acknowledged.min(known.position);
        }
        let (heard_after, _) = support
            .marks
            .iter()
            .rfind(|(_, position)| *position < acknowledged)?;
        Some(*heard_after + FAILSAFE_LEASE - DRIFT)
    }
}

impl Core {
    /// Until when no other broker starts to lead the program's shards, whatever the center decides.
    pub fn failsafe_until(&self) -> Option<Time> {
        if !self.settings.is_failsafe || self.program.is_exiting {
            return None;
        }
        let led = self.shards().filter(|shard| shard.may_lead.is_some());
        led.map(Shard::supported_until).min()?
    }
}

impl Step<'_> {
    /// Call it before the hook of `goal` starts.
    pub(super) fn promise(&mut self, goal: &Goal) {
        match goal {
            Goal::Lead { .. } => self.shard.promises.clear(),
            Goal::Follow { .. } if self.core.settings.is_failsafe => {
                let to = self
                    .shard
                    .last_led
                    .as_ref()
                    .and_then(|led| Some((led.shard.leader, led.leader_to_follow()?.clone())));
                self.shard.promises.retain(|promise| {
                    promise
                        .to
                        .as_ref()
                        .is_none_or(|(_, peer)| peer.address != goal.leader())
                });
                self.shard.promises.push(Promise {
                    to,
                    is_attached: true,
                    ..Promise::inherited(self.core.now)
                });
            }
            Goal::Follow { .. } | Goal::Stop => {}
        }
    }

    /// Takes in a status that began after the last hook.
    pub(super) fn observe_failsafe(&mut self, status: Option<&ShardStatus>) {
        let position = status.and_then(|status| status.position);
        let now = self.core.now;
        let source = self.shard.reached.as_ref().map(Goal::leader);
        for promise in self
            .shard
            .promises
            .iter_mut()
            .filter(|promise| promise.is_attached)
        {
            if std::mem::replace(&mut promise.position, position) != position || position.is_none()
            {
                promise.until = now + FAILSAFE_LEASE;
            }
            promise.is_attached =
                promise.to.as_ref().map(|(_, peer)| peer.address.as_str()) == source;
        }
        if let Some((leadership, status)) = self.shard.leadership.as_mut().zip(status) {
            leadership.support.observe(status, self.core.sample.started);
        }
    }

    pub(super) fn expire_promises(&mut self) {
        let mut promises = std::mem::take(&mut self.shard.promises);
        promises.retain(|promise| promise.is_attached || !self.has_passed(promise.until));
        let is_attached = promises.iter().any(|promise| promise.is_attached);
        self.shard.promises = promises;
        if is_attached && self.shard.reached == Some(Goal::Stop) {
            self.core.actions.push(Action::WantStatus);
        }
    }
}
