//! Broker failure detection. It runs in memory on the Raft leader and does no I/O: callers pass in monotonic time in
//! milliseconds. Its conclusions take effect only once they are committed to the log.
//!
//! From a heartbeat to a failover:
//!
//! 1. [`Sessions::record_heartbeat`] records a heartbeat and renews the broker's lease.
//! 2. [`super::Core::pass`] calls [`Sessions::check`]. A broker that has missed heartbeats for half a lease is
//!    probed; a broker whose lease has expired is reported for fencing.
//! 3. [`scheduler::checkers()`] turns the report into `FenceBroker`, and on later passes into `ElectBatch` and
//!    `ShrinkBatch` commands, which elect new leaders and shrink the ISRs when they are applied.
//!
//! A broker counts its lease from the moment it sent a heartbeat. The center counts from the moment the heartbeat
//! arrived and adds the clock drift allowance, so the old leader has stopped before a new one starts.

mod disconnections;
mod expiry;
mod handovers;
mod isolation;
mod probes;
mod snapshot;

use crate::crashes::silence::SILENT_HEARTBEATS;
pub use disconnections::Disconnection;
use disconnections::Stream;
use handovers::PendingHandovers;
use mutants::mutant;
use placement_model::entity::{BrokerKey, BrokerLifecycle, ClusterId, Liveness, Millis};
use placement_model::unlogged::liveness::{Heartbeat, HeartbeatAck, LastHeartbeat};
use placement_model::unlogged::settings::LivenessConfig;
use placement_model::{Session, State};
use probes::Probe;
pub use probes::ProbeOutcome;
use snapshot::BrokerInfo;
pub use snapshot::BrokerSnapshot;
use std::collections::{BTreeMap, BTreeSet};

/// A gap between calls of [`Sessions::tick`] longer than this, in milliseconds, means that this member stalled.
pub const STALL_MS: u64 = 300;

/// Result of one liveness check: brokers to fence, probe or return to service.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct LivenessReport {
    /// Brokers to fence. Each is reported again until the placement state shows it as fenced.
    pub expired: Vec<Session>,
    /// Brokers ready to serve: they send heartbeats and have applied their registration or, if fenced, every change
    /// that took a leadership or ISR membership from them.
    pub caught_up: Vec<Session>,
    /// Brokers to probe for connectivity, because they have sent no heartbeat for half a lease.
    pub probes: Vec<Session>,
    /// Serving brokers that have sent no heartbeat for half a lease, including the expired brokers.
    pub silent: BTreeSet<BrokerKey>,
    /// The silent brokers, and the serving ones that have sent no heartbeat in this term, each with the milliseconds
    /// since its last heartbeat; `u64::MAX` if that was in an earlier term.
    pub unheard: BTreeMap<BrokerKey, u64>,
    /// Deposed leaders, each with the revision up to which it is known to have stepped down.
    pub stepped_down: Vec<(Session, u64)>,
    /// How long each registered or fenced broker has been out of service, in milliseconds.
    pub away: BTreeMap<BrokerKey, u64>,
    /// Brokers that are not fenced, and have sent no heartbeat since their stream has closed.
    pub disconnected: Vec<Disconnection>,
}

/// Heartbeat sessions of all brokers.
#[derive(Debug)]
pub struct Sessions {
    config: LivenessConfig,
    /// Raft term in which this member leads; `None` while it does not.
    term: Option<u64>,
    /// Placement revision of the last snapshot passed to `update`.
    revision: u64,
    /// Time of the last call of `tick`; `None` if stall detection is not in use.
    last_tick: Option<u64>,
    brokers: BTreeMap<BrokerKey, BrokerSession>,
    handovers: PendingHandovers,
}

/// The lease and the last heartbeat of one registration of a broker.
#[derive(Clone, Copy, Debug)]
struct BrokerSession {
    info: BrokerInfo,
    /// Placement revision at which the current `info` was first observed.
    info_revision: u64,
    /// When the current liveness was first observed.
    state_since: u64,
    /// How long the broker had already had its liveness at `state_since`. Only this offset comes from log time, which
    /// runs slow while it is ahead of the clock.
    state_offset: u64,
    /// Time of the last heartbeat that renewed the session, or of the session's start.
    renewed_at: u64,
    /// Last heartbeat received in this term.
    heartbeat: Option<Heartbeat>,
    /// When the last lease that the broker may hold expires, including drift.
    leased_until: u64,
    /// When the last lease of any earlier incarnation expires.
    earlier_until: u64,
    probe: Probe,
    /// When the last probe began.
    probed_at: u64,
    /// Until when the broker is not fenced, because the center has heard no broker; see [`isolation`].
    spared_until: u64,
    /// Whether the broker was reported for fencing. Heartbeats then no longer renew the lease, so a late heartbeat
    /// cannot race with the fence.
    pending_fence: bool,
    /// Whether a new process of the broker has tried to register since the last heartbeat.
    restarted: bool,
    stream: Stream,
}

impl Sessions {
    /// Creates an empty tracker for a member that is not the leader yet.
    pub fn new(config: LivenessConfig) -> Sessions {
        Sessions {
            config,
            term: None,
            revision: 0,
            last_tick: None,
            brokers: BTreeMap::new(),
            handovers: PendingHandovers::default(),
        }
    }

    /// Detects stalls of this member; call it more often than every [`STALL_MS`]. A longer gap means that this process
    /// was paused or starved and could not receive heartbeats, so the gap does not count against any broker.
    pub fn tick(&mut self, now: u64) {
        let stalled = now.saturating_sub(self.last_tick.replace(now).unwrap_or(now));
        if stalled > STALL_MS {
            for broker in self.brokers.values_mut() {
                broker.renewed_at = now.min(broker.renewed_at + stalled);
            }
        }
    }

    /// The Raft term in which this member tracks sessions; `None` if it is not the leader.
    pub fn term(&self) -> Option<u64> {
        self.term
    }

    /// Whether no broker is tracked.
    pub fn is_empty(&self) -> bool {
        self.brokers.is_empty()
    }

    /// Starts tracking when this member becomes the Raft leader. Every broker gets a full lease, because the previous
    /// leader may have just renewed it. `stamp` is the current log time.
    pub fn promote(&mut self, term: u64, state: &State, now: u64, stamp: Millis) {
        self.term = Some(term);
        self.revision = 0;
        self.handovers = PendingHandovers::default();
        self.brokers.clear();
        self.update(BrokerSnapshot::take(state), now);
        for broker in self.brokers.values_mut() {
            broker.state_offset = stamp.saturating_sub(broker.info.since);
        }
    }

    /// Stops tracking when this member loses leadership.
    pub fn demote(&mut self) {
        self.term = None;
        self.brokers.clear();
    }

    /// Whether the placement state is unchanged since the last snapshot.
    pub fn is_current(&self, state: &State) -> bool {
        self.revision == state.revision() && self.revision > 0
    }

    /// Updates the sessions from a snapshot of the placement state. New and re-registered brokers get a full lease.
    pub fn update(&mut self, snapshot: BrokerSnapshot, now: u64) {
        if snapshot.revision < self.revision {
            return;
        }
        let revision = snapshot.revision;
        self.revision = revision;
        self.handovers.update(snapshot.deposed, now);
        let known = self.brokers.keys();
        if known.eq(snapshot.brokers.iter().map(|(key, _)| key)) {
            for (broker, (_, info)) in self.brokers.values_mut().zip(snapshot.brokers) {
                *broker = broker.updated(info, revision, now, &self.config);
            }
            return;
        }
        let old = std::mem::take(&mut self.brokers);
        let brokers = snapshot.brokers.into_iter().map(|(key, info)| {
            let broker = match old.get(&key) {
                Some(broker) => broker.updated(info, revision, now, &self.config),
                None => BrokerSession::new(info, revision, now, &self.config),
            };
            (key, broker)
        });
        self.brokers = brokers.collect();
    }

    /// Updates the session of one broker, which may have just registered. When thousands start together, a full
    /// snapshot for each would block all heartbeats. An older snapshot must not be applied afterwards.
    pub fn update_broker(&mut self, state: &State, key: BrokerKey, now: u64) {
        let Some(node) = state.broker(key) else {
            return;
        };
        let (info, revision) = (BrokerInfo::of(state, key, node), state.revision());
        let broker = match self.brokers.get(&key) {
            Some(broker) => broker.updated(info, revision, now, &self.config),
            None => BrokerSession::new(info, revision, now, &self.config),
        };
        self.brokers.insert(key, broker);
    }

    /// Records a heartbeat and renews the lease. Returns `None` if the broker is removed or not tracked under this
    /// epoch; the placement state may be newer than the sessions.
    pub fn record_heartbeat(&mut self, heartbeat: Heartbeat, now: u64) -> Option<HeartbeatAck> {
        let renews = self.handovers.may_renew(&heartbeat, now, &self.config);
        let broker = self.brokers.get_mut(&heartbeat.session.node)?;
        if broker.info.epoch != heartbeat.session.epoch
            || broker.info.liveness == Liveness::Removed
            || broker.info.is_evicted
        {
            return None;
        }
        broker.heartbeat = Some(heartbeat);
        broker.stream = Stream::default();
        if renews {
            broker.renewed_at = now;
            broker.probe = Probe::NotStarted;
            broker.restarted = false;
        }
        let BrokerInfo {
            liveness,
            state,
            leaders,
            config_version,
            ..
        } = broker.info;
        let may_lead = liveness == Liveness::Serving && !broker.pending_fence;
        let drift = self.config.drift_ms;
        if may_lead && renews {
            broker.leased_until = now + self.config.lease_ms + drift;
        }
        let left = broker.leased_until.saturating_sub(now + drift);
        Some(HeartbeatAck {
            lease_ms: if may_lead { left } else { 0 },
            state: if broker.pending_fence {
                BrokerLifecycle::Fenced
            } else {
                state
            },
            leaders,
            config_version,
        })
    }

    /// Checks every session against its timeout, based on the last snapshot.
    pub fn check(&mut self, now: u64) -> LivenessReport {
        let mut report = LivenessReport {
            stepped_down: self.stepped_down_leaders(now),
            ..LivenessReport::default()
        };
        // After a stall, heartbeats may still be queued, so nothing times out yet.
        let is_stalled = self
            .last_tick
            .is_some_and(|last_tick| now.saturating_sub(last_tick) > STALL_MS);
        self.delay_fences(now);
        for (key, broker) in &mut self.brokers {
            let session = Session {
                node: *key,
                epoch: broker.info.epoch,
            };
            let elapsed = now.saturating_sub(broker.renewed_at);
            let liveness = broker.info.liveness;
            let may_return = matches!(liveness, Liveness::Registered | Liveness::Fenced);
            if may_return {
                report.away.insert(*key, broker.time_in_state(now));
            }
            if !broker.info.is_alive() {
                if broker.has_caught_up() && elapsed < self.config.lease_ms && !is_stalled {
                    report.caught_up.push(session);
                }
                continue;
            }
            report
                .disconnected
                .extend(broker.disconnection(session).filter(|_| !is_stalled));
            let is_unresponsive = broker.pending_fence || elapsed > self.config.lease_ms / 2;
            if liveness == Liveness::Serving && !mutant!(ElectsSilent) {
                report.silent.extend(is_unresponsive.then_some(*key));
                match broker.heartbeat {
                    None => _ = report.unheard.insert(*key, u64::MAX),
                    Some(_) if is_unresponsive => _ = report.unheard.insert(*key, elapsed),
                    Some(_) => {}
                }
            }
            if broker.pending_fence {
                report.expired.push(session);
                continue;
            }
            if broker.info.liveness == Liveness::Registered && broker.has_caught_up() {
                report.caught_up.push(session);
            }
            if is_stalled {
                continue;
            }
            let needs_probe = self.config.probe_ms > 0 && broker.probe == Probe::NotStarted;
            if needs_probe && elapsed >= self.config.lease_ms / 2 {
                broker.probe = Probe::Pending;
                broker.probed_at = now;
                report.probes.push(session);
            }
            if elapsed < broker.timeout(&self.config) {
                continue;
            }
            if broker.is_spared(now) {
                broker.repeat_probe(now, &self.config);
                continue;
            }
            broker.pending_fence = true;
            report.expired.push(session);
        }
        report
    }

    /// Whether a broker has missed [`SILENT_HEARTBEATS`]. That time counts from the start of this term at the earliest,
    /// and only up to the last tick, because this member may have stalled since.
    pub(super) fn is_silent(&self, key: BrokerKey, now: u64) -> bool {
        let limit_ms = SILENT_HEARTBEATS * self.config.heartbeat_ms;
        let broker = self.brokers.get(&key);
        broker.is_some_and(|broker| self.last_tick.unwrap_or(now) >= broker.renewed_at + limit_ms)
    }

    /// Whether a heartbeat has renewed a broker's session after `time`.
    pub(super) fn is_heard_after(&self, key: BrokerKey, time: u64) -> bool {
        let broker = self.brokers.get(&key);
        broker.is_some_and(|broker| broker.heartbeat.is_some() && broker.renewed_at > time)
    }

    /// The revision in a broker's last heartbeat; 0 if it has sent none in this term.
    pub(super) fn applied_revision(&self, key: BrokerKey) -> u64 {
        let heartbeat = self.brokers.get(&key).and_then(|broker| broker.heartbeat);
        heartbeat.map_or(0, |heartbeat| heartbeat.applied_revision)
    }

    /// The last heartbeat of each broker of a cluster that has sent a heartbeat in this term.
    pub fn contacts(&self, cluster: ClusterId, now: u64) -> Vec<LastHeartbeat> {
        let brokers = self
            .brokers
            .iter()
            .filter(|(key, _)| key.cluster == cluster);
        let contacts = brokers.filter_map(|(_, broker)| {
            Some(LastHeartbeat {
                silent_ms: now.saturating_sub(broker.renewed_at),
                heartbeat: broker.heartbeat?,
            })
        });
        contacts.collect()
    }
}

impl BrokerSession {
    /// Returns the session updated to new `info`. A new epoch starts a new session.
    fn updated(
        self,
        info: BrokerInfo,
        revision: u64,
        now: u64,
        config: &LivenessConfig,
    ) -> BrokerSession {
        if self.info == info {
            return self;
        }
        if self.info.epoch != info.epoch {
            // The previous incarnation may keep leading until its lease expires.
            return BrokerSession {
                earlier_until: self.earlier_until.max(self.leased_until),
                ..BrokerSession::new(info, revision, now, config)
            };
        }
        let liveness_changed = self.info.liveness != info.liveness;
        BrokerSession {
            info,
            info_revision: revision,
            state_since: if liveness_changed {
                now
            } else {
                self.state_since
            },
            state_offset: if liveness_changed {
                0
            } else {
                self.state_offset
            },
            pending_fence: self.pending_fence && info.is_alive(),
            ..self
        }
    }

    /// Starts a session with a full lease, because the previous Raft leader may have just granted a lease to this or an
    /// earlier incarnation.
    fn new(info: BrokerInfo, revision: u64, now: u64, config: &LivenessConfig) -> BrokerSession {
        let leased_until = now + config.lease_ms + config.drift_ms;
        BrokerSession {
            info,
            info_revision: revision,
            state_since: now,
            state_offset: 0,
            renewed_at: now,
            heartbeat: None,
            leased_until,
            earlier_until: leased_until,
            probe: Probe::NotStarted,
            probed_at: now,
            spared_until: 0,
            pending_fence: false,
            restarted: false,
            stream: Stream::default(),
        }
    }

    /// Whether the broker has applied enough to serve. A new incarnation needs only its own registration. A fenced
    /// broker may still think that it leads, so it must apply the last change that affected it.
    fn has_caught_up(&self) -> bool {
        let wanted = match self.info.liveness {
            Liveness::Fenced => self.info_revision,
            _ => self.info.epoch,
        };
        self.heartbeat
            .is_some_and(|heartbeat| heartbeat.applied_revision >= wanted)
    }

    /// How long the broker has been in its current liveness state.
    fn time_in_state(&self, now: u64) -> u64 {
        let since = now.saturating_sub(self.state_since);
        self.state_offset.saturating_add(since)
    }

    /// How long the broker may miss heartbeats before it is fenced.
    fn timeout(&self, config: &LivenessConfig) -> u64 {
        let lease = config.lease_ms + config.drift_ms;
        match self.probe {
            // A probe would reach the new process, so it proves nothing about the old process.
            _ if self.restarted => lease,
            Probe::Accepted | Probe::Pending => lease + config.probe_ms,
            Probe::Failed | Probe::Refused | Probe::NotStarted => lease,
        }
    }
}

#[cfg(test)]
mod tests;
