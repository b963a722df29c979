//! The symptoms of one broker, and a probation for each. A confirmed symptom starts its probation over, so the
//! probation runs out only after the symptom has ended. `broker_state` derives the broker's state from the probations.

use super::backoff::Backoff;
use super::timing::*;
use placement_model::BrokerCounts;
use placement_model::entity::*;
use std::collections::BTreeMap;

/// The evidence against a broker.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// The broker's lease has expired, or it has crashed. The time is when the broker began to serve, and tells one
    /// loss from the next.
    LeaseLost(Millis),
    /// A peer reports the broker as silent.
    Silent,
    /// A scan has found a symptom. The symptom is confirmed once every scan has found it for [`confirm_ms`].
    Shows(Symptom),
    /// A scan has not found the symptom.
    Clears(Symptom),
    /// A symptom is certain.
    Confirmed(Symptom),
    /// The broker loses a leadership, because its followers are out of sync.
    Deposed,
    /// A move to the broker has timed out.
    MoveExpired,
}

/// The history of one broker's symptoms in this term.
#[derive(Debug, Default)]
pub struct BrokerHealth {
    /// The epoch of the registration whose progress `catch_up` tracks.
    epoch: BrokerEpoch,
    /// The broker's progress in rejoining its ISRs; `None` while the broker does not serve.
    catch_up: Option<CatchUp>,
    /// The recent times at which the broker lost its lease or, briefly, its place in the ISRs.
    dropouts: Vec<Millis>,
    /// The time in the last [`Event::LeaseLost`]. That event repeats until the broker is fenced, and must count once.
    last_lost_service: Option<Millis>,
    /// When a peer last reported the broker as silent, unless a scan has found since that none does.
    silent_at: Option<Millis>,
    /// The symptoms that the last scan has found, each with the time since which every scan has found it.
    showing: BTreeMap<Symptom, Millis>,
    /// The last probation for each symptom. An ended probation is kept, so that the next can be twice as long.
    probations: BTreeMap<Symptom, Backoff>,
    /// The result of the center's last attempt to connect to the broker.
    pub probe: Option<ProbeResult>,
    /// When the broker last had an [`Event::Deposed`]. Elections prefer other brokers, so that a shard does not bounce.
    pub deposed_at: Millis,
    /// The number of shards for whose failure the broker was blamed at the last scan.
    pub blamed_shards: usize,
}

/// The result of an attempt by the center to connect to a broker.
#[derive(Clone, Copy, Debug)]
pub struct ProbeResult {
    pub ended_at: Millis,
    /// Whether the broker accepted the connection.
    pub accepts: bool,
}

/// The progress of a broker since it began to serve.
#[derive(Clone, Copy, Debug)]
enum CatchUp {
    /// Some replicas are out of sync. `in_sync` is the most that the broker has had in sync, first reached at `since`.
    Behind { in_sync: u32, since: Millis },
    /// All of the broker's replicas have been in sync at once.
    Complete,
}

/// How long a fault in replication must last to be confirmed. The time is short, because the shard's leader has already
/// waited for its own lag limit.
pub fn confirm_ms(symptom: Symptom) -> Millis {
    match symptom {
        // A failed probe is already a second piece of evidence.
        Symptom::Unreachable => REPORT_INTERVAL_MS,
        _ => CONFIRM_MS,
    }
}

impl BrokerHealth {
    /// Starts tracking a broker. A probation from an earlier term starts over, because its progress is not replicated.
    pub(super) fn new(broker: &Broker, now: Millis) -> BrokerHealth {
        let mut health = BrokerHealth::default();
        if let Some(suspicion) = broker.suspicion {
            let (start, length) = (now, suspicion.probation);
            let probation = Backoff { start, length };
            health.probations.insert(suspicion.symptom, probation);
        }
        health
    }

    /// Updates the symptoms and probations with one piece of evidence.
    pub fn record(&mut self, event: Event, now: Millis) {
        match event {
            Event::LeaseLost(since) => {
                self.catch_up = None;
                if self.last_lost_service.replace(since) != Some(since) {
                    self.drop_out(now);
                }
            }
            Event::Silent => self.silent_at = Some(now),
            Event::Shows(symptom) => {
                let fault_since = *self.showing.entry(symptom).or_insert(now);
                if now >= fault_since + confirm_ms(symptom) {
                    self.record(Event::Confirmed(symptom), now);
                }
            }
            Event::Clears(symptom) => {
                let was_brief =
                    self.showing.remove(&symptom).is_some() && !self.has_symptom(symptom, now);
                let has_no_excuse = self.catch_up.is_some() && self.silent_at.is_none();
                if was_brief && symptom == Symptom::Lagging && has_no_excuse {
                    self.drop_out(now);
                }
            }
            Event::Confirmed(symptom) => {
                let probation = self.probations.entry(symptom).or_default();
                if !probation.is_running(now) {
                    probation.double(PROBATION, now);
                }
                probation.start = now;
            }
            // Only leading again shows whether the broker has recovered, and a failed try stops writes.
            Event::Deposed => {
                self.deposed_at = now;
                self.prolong(Symptom::Isolated, RETRY_MAX_MS, now);
            }
            // Another move would probably time out too, and waste a copy.
            Event::MoveExpired => {
                self.record(Event::Confirmed(Symptom::Slow), now);
                self.prolong(Symptom::Slow, MEMORY_MS, now);
            }
        }
    }

    /// Counts a lost lease or a brief absence from the ISRs. A series of dropouts is the symptom `Flapping`.
    fn drop_out(&mut self, now: Millis) {
        self.dropouts.retain(|time| now < time + RECENT_MS);
        self.dropouts.push(now);
        if self.dropouts.len() >= PATTERN_COUNT {
            let probation = self.probations.entry(Symptom::Flapping).or_default();
            probation.double(PROBATION, now);
            // A broker in a crash loop can serve for this long between crashes, so a shorter probation proves nothing.
            probation.length = probation.length.max(CRASH_LOOP_MS);
        }
    }

    /// Raises the probation to `length`, if `symptom` is the worst.
    fn prolong(&mut self, symptom: Symptom, length: Millis, now: Millis) {
        if self
            .worst_probation(now)
            .is_some_and(|(worst, _)| worst == symptom)
            && let Some(probation) = self.probations.get_mut(&symptom)
        {
            probation.length = probation.length.max(length);
        }
    }

    /// Records a scan in which the broker was not live. Time without heartbeats does not show a recovery, so the
    /// running probations start over.
    pub(super) fn record_absence(&mut self, broker: &Broker, now: Millis) {
        for probation in self.probations.values_mut() {
            if probation.is_running(now) {
                probation.start = now;
            }
        }
        self.catch_up.take_if(|_| !broker.may_follow());
    }

    /// Records a scan in which the broker was live, and how many of its replicas were in sync.
    pub(super) fn record_progress(
        &mut self,
        epoch: BrokerEpoch,
        counts: BrokerCounts,
        now: Millis,
    ) {
        if std::mem::replace(&mut self.epoch, epoch) != epoch {
            self.catch_up = None;
        }
        // A short silence takes a broker out of its ISRs. It gets time to catch up, and has not flapped.
        if self.silent_at.take_if(|time| *time < now).is_some() {
            self.catch_up = None;
            self.showing.remove(&Symptom::Lagging);
        }
        if counts.replicas == counts.leaders && self.showing.contains_key(&Symptom::Lagging) {
            // The broker lagged until it followed no shard, so nothing can show that it has recovered.
            self.prolong(Symptom::Lagging, MEMORY_MS, now);
        }
        self.catch_up = Some(match self.catch_up {
            Some(CatchUp::Complete) => CatchUp::Complete,
            _ if counts.in_sync >= counts.replicas => CatchUp::Complete,
            Some(known @ CatchUp::Behind { in_sync, .. }) if in_sync >= counts.in_sync => known,
            _ => CatchUp::Behind {
                in_sync: counts.in_sync,
                since: now,
            },
        });
    }

    /// Whether the broker has caught up since it began to serve, or has made no progress for `timeout`. Until then, its
    /// replicas may be out of sync without any fault.
    pub(super) fn is_settled(&self, timeout: Millis, now: Millis) -> bool {
        self.catch_up.is_some_and(|progress| match progress {
            CatchUp::Behind { since, .. } => now >= since + timeout,
            CatchUp::Complete => true,
        })
    }

    /// Whether the broker accepted the center's last connection; `None` without a recent probe.
    pub(super) fn accepts(&self, now: Millis) -> Option<bool> {
        let ProbeResult { ended_at, accepts } = self.probe?;
        (now < ended_at + EVIDENCE_VALID_MS).then_some(accepts)
    }

    /// Whether `symptom` was confirmed, and its probation has not ended.
    pub(super) fn has_symptom(&self, symptom: Symptom, now: Millis) -> bool {
        let probation = self.probations.get(&symptom);
        probation.is_some_and(|probation| probation.is_running(now))
    }

    /// The worst symptom whose probation has not ended, and the length of that probation.
    pub(super) fn worst_probation(&self, now: Millis) -> Option<(Symptom, Millis)> {
        let mut probations = self.probations.iter();
        let (symptom, probation) = probations.rfind(|(_, probation)| probation.is_running(now))?;
        Some((*symptom, probation.length))
    }

    /// Whether a probation has started, or started over, at `time` or later.
    pub(super) fn has_probation_started_since(&self, time: Millis) -> bool {
        self.probations
            .values()
            .any(|probation| probation.start >= time)
    }

    /// Whether the broker has had a probation in this term, so that its suspicion can change between two scans.
    pub(super) fn has_had_probation(&self) -> bool {
        !self.probations.is_empty()
    }

    /// Drops all symptoms and probations, after an administrator has repaired the broker.
    pub(super) fn clear_symptoms(&mut self) {
        self.probations.clear();
        self.dropouts.clear();
        self.showing.clear();
    }
}
