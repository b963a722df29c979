//! The symptoms of one broker. It is trusted until one is confirmed, and then suspect until its probation ends.

use super::backoff::Backoff;
use super::timing::*;
use crate::NodeLoad;
use crate::entity::*;
use std::collections::BTreeMap;

/// The evidence against a broker.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// Its lease has expired, after it has served since this time.
    LeaseLost(Millis),
    /// A scan has found a symptom. It counts once it has lasted.
    Shows(Symptom),
    /// A scan has not found it.
    Clears(Symptom),
    /// A symptom is certain, and has begun at this time.
    Confirmed(Symptom, Millis),
    /// A shard is taken from it, because its followers are out of sync.
    Deposed,
    /// A move to it has timed out.
    MoveExpired,
}

#[derive(Debug, Default)]
pub struct BrokerHealth {
    /// Of the registration that `catch_up` is about.
    epoch: NodeEpoch,
    /// `None` while it does not serve.
    catch_up: Option<CatchUp>,
    /// When it has lost its lease or, briefly, its place in the ISRs.
    dropouts: Vec<Millis>,
    /// That of the last [`Event::LeaseLost`], which repeats until the broker is fenced.
    lost_service: Option<Millis>,
    /// Since when it has shown each symptom in every scan.
    showing: BTreeMap<Symptom, Millis>,
    probations: BTreeMap<Symptom, Backoff>,
    /// When the evidence for the newest probation began.
    pub onset: Millis,
    /// When a probe has last ended, and whether it has connected.
    pub probe: Option<(Millis, bool)>,
    pub deposed_at: Millis,
    /// The number of shards that it was blamed for at the last scan.
    pub blame: usize,
}

/// The progress of a broker since it began to serve.
#[derive(Clone, Copy, Debug)]
enum CatchUp {
    /// The most replicas that it has had in sync, and since when.
    Behind {
        in_sync: u32,
        since: Millis,
    },
    Complete,
}

/// How long a fault in replication must last. The leader has already waited for its own lag limit.
pub fn confirm_ms(symptom: Symptom) -> Millis {
    match symptom {
        // A probe has confirmed it.
        Symptom::Unreachable => REPORT_INTERVAL_MS,
        _ => CONFIRM_MS,
    }
}

impl BrokerHealth {
    /// A probation from an earlier term starts over.
    pub(super) fn new(broker: &Node, now: Millis) -> BrokerHealth {
        let mut health = BrokerHealth::default();
        if let Some(suspicion) = broker.suspicion {
            let (start, length) = (now, suspicion.probation);
            let probation = Backoff { start, length };
            health.probations.insert(suspicion.symptom, probation);
        }
        health
    }

    pub fn record(&mut self, event: Event, now: Millis) {
        match event {
            Event::LeaseLost(since) => {
                self.catch_up = None;
                if self.lost_service.replace(since) != Some(since) {
                    self.drop_out(now);
                }
            }
            Event::Shows(symptom) => {
                let onset = *self.showing.entry(symptom).or_insert(now);
                if now >= onset + confirm_ms(symptom) {
                    self.record(Event::Confirmed(symptom, onset), now);
                }
            }
            Event::Clears(symptom) => {
                let was_brief = self.showing.remove(&symptom).is_some() && !self.has(symptom, now);
                if was_brief && symptom == Symptom::Lagging && self.catch_up.is_some() {
                    self.drop_out(now);
                }
            }
            Event::Confirmed(symptom, onset) => {
                let probation = self.probations.entry(symptom).or_default();
                if !probation.is_running(now) {
                    probation.double(PROBATION, now);
                    self.onset = onset;
                }
                probation.start = now;
            }
            // Only leading again shows whether it has recovered, and a failed try stops writes.
            Event::Deposed => {
                self.deposed_at = now;
                self.prolong(Symptom::Isolated, RETRY_MAX_MS, now);
            }
            // Another attempt would take as long.
            Event::MoveExpired => {
                self.record(Event::Confirmed(Symptom::Slow, now), now);
                self.prolong(Symptom::Slow, MEMORY_MS, now);
            }
        }
    }

    fn drop_out(&mut self, now: Millis) {
        self.dropouts.retain(|time| now < time + RECENT_MS);
        self.dropouts.push(now);
        if self.dropouts.len() >= STRIKES {
            let probation = self.probations.entry(Symptom::Flapping).or_default();
            probation.double(PROBATION, now);
            // A broker in a crash loop serves for that long each time.
            probation.length = probation.length.max(CRASH_LOOP_MS);
            self.onset = now;
        }
    }

    /// Raises the probation to `length`, if `symptom` is the worst.
    fn prolong(&mut self, symptom: Symptom, length: Millis, now: Millis) {
        if self.verdict(now).is_some_and(|(worst, _)| worst == symptom)
            && let Some(probation) = self.probations.get_mut(&symptom)
        {
            probation.length = probation.length.max(length);
        }
    }

    /// Time without heartbeats proves nothing, so its probations start over.
    pub(super) fn miss(&mut self, broker: &Node, now: Millis) {
        for probation in self.probations.values_mut() {
            if probation.is_running(now) {
                probation.start = now;
            }
        }
        self.catch_up.take_if(|_| !broker.may_follow());
    }

    /// Follows the progress of a live broker.
    pub(super) fn serve(&mut self, epoch: NodeEpoch, counts: NodeLoad, now: Millis) {
        if std::mem::replace(&mut self.epoch, epoch) != epoch {
            self.catch_up = None;
        }
        if counts.replicas == counts.leaders && self.showing.contains_key(&Symptom::Lagging) {
            // It has lagged until it followed nothing, so nothing can show that it has recovered.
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

    /// Whether it has caught up since it began to serve, or has made no progress for `timeout`.
    pub(super) fn is_settled(&self, timeout: Millis, now: Millis) -> bool {
        self.catch_up.is_some_and(|progress| match progress {
            CatchUp::Behind { since, .. } => now >= since + timeout,
            CatchUp::Complete => true,
        })
    }

    /// Whether it has accepted the last connection from the center; `None` without a recent probe.
    pub(super) fn accepts(&self, now: Millis) -> Option<bool> {
        let (time, accepts) = self.probe?;
        (now < time + EVIDENCE_VALID_MS).then_some(accepts)
    }

    pub(super) fn has(&self, symptom: Symptom, now: Millis) -> bool {
        let probation = self.probations.get(&symptom);
        probation.is_some_and(|probation| probation.is_running(now))
    }

    /// The worst symptom that it is on probation for, and the length of that. `None` if it is trusted.
    pub(super) fn verdict(&self, now: Millis) -> Option<(Symptom, Millis)> {
        let mut probations = self.probations.iter();
        let (symptom, probation) = probations.rfind(|(_, probation)| probation.is_running(now))?;
        Some((*symptom, probation.length))
    }

    /// Whether it has had a probation in this term, so that its verdict may have changed.
    pub(super) fn has_record(&self) -> bool {
        !self.probations.is_empty()
    }

    /// An administrator has repaired it.
    pub(super) fn forget(&mut self) {
        self.probations.clear();
        self.dropouts.clear();
        self.showing.clear();
    }
}
