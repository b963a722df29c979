//! What one broker has done lately, and the probation that follows from it.

use crate::NodeLoad;
use crate::entity::*;
use std::collections::BTreeMap;

/// A broker flaps if it drops out this often within [`FLAP_WINDOW_MS`].
const FLAPS_MIN: usize = 3;
const FLAP_WINDOW_MS: Millis = 600_000;
/// A probation doubles if the symptom returns within this time after its end.
const RELAPSE_MS: Millis = 3_600_000;
const PROBATION_MAX_MS: Millis = 3_600_000;
/// Only leading again shows whether an isolated broker has recovered, and a failed trial stops writes.
const TRIAL_AFTER_MS: Millis = 300_000;
/// An older probe is no evidence.
const PROBE_VALID_MS: Millis = 5_000;

#[derive(Debug, Default)]
pub(super) struct History {
    /// `None` while it does not serve.
    catch_up: Option<CatchUp>,
    dropouts: Vec<Millis>,
    /// The start of the last time in service that ended with a lost lease.
    lost_service: Option<Millis>,
    /// Since when it has shown each symptom in every scan.
    showing: BTreeMap<Symptom, Millis>,
    probations: BTreeMap<Symptom, Probation>,
    /// Whether the replicated state has had the current suspicion.
    is_stored: bool,
    /// When the evidence for the current suspicion began.
    pub(super) onset: Millis,
    /// Whether live replicas of its cluster have been out of sync for the whole term.
    pub(super) is_inherited: bool,
    /// When a probe last ended, and whether it connected.
    pub(super) probe: Option<(Millis, bool)>,
    /// When a shard was last taken from it.
    pub(super) deposed_at: Millis,
    /// The number of shards that have failed on it and work elsewhere.
    pub(super) failed_shards: usize,
}

/// The progress of a broker since it began to serve.
#[derive(Clone, Copy, Debug)]
struct CatchUp {
    epoch: NodeEpoch,
    /// The most replicas that it has had in sync, and since when.
    in_sync: u32,
    since: Millis,
    is_complete: bool,
}

#[derive(Clone, Copy, Debug)]
struct Probation {
    length: Millis,
    start: Millis,
}

impl Probation {
    fn end(self) -> Millis {
        self.start + self.length
    }
}

/// How long a fault in replication must last. The leader has already waited for its own lag limit.
pub(super) const fn confirm_ms(symptom: Symptom) -> Millis {
    match symptom {
        // A probe has confirmed it.
        Symptom::Unreachable => 1_000,
        _ => 5_000,
    }
}

const fn first_probation_ms(symptom: Symptom) -> Millis {
    match symptom {
        Symptom::Isolated => 10_000,
        Symptom::Slow | Symptom::Lagging | Symptom::Unreachable => 20_000,
        Symptom::Failing | Symptom::Flapping => 30_000,
    }
}

impl History {
    /// A probation from an earlier term starts over.
    pub(super) fn new(broker: &Node, now: Millis) -> History {
        let inherited = broker.suspicion.map(|suspicion| {
            (
                suspicion.symptom,
                Probation {
                    length: suspicion.probation,
                    start: now,
                },
            )
        });
        History {
            probations: inherited.into_iter().collect(),
            ..History::default()
        }
    }

    pub(super) fn update(&mut self, broker: &Node, counts: NodeLoad, is_live: bool, now: Millis) {
        self.probations
            .retain(|_, probation| now < probation.end() + RELAPSE_MS);
        if !is_live {
            // Time without heartbeats proves nothing.
            for probation in self
                .probations
                .values_mut()
                .filter(|probation| now < probation.end())
            {
                probation.start = now;
            }
            self.catch_up.take_if(|_| !broker.may_follow());
            return;
        }
        if counts.replicas == counts.leaders && self.showing.contains_key(&Symptom::Lagging) {
            // It has lagged until it followed nothing, so nothing shows that it has recovered.
            self.prolong(Symptom::Lagging, PROBATION_MAX_MS, now);
        }
        let current = CatchUp {
            epoch: broker.epoch,
            in_sync: counts.in_sync,
            since: now,
            is_complete: counts.in_sync >= counts.replicas,
        };
        let stands = |known: &CatchUp| {
            known.epoch == current.epoch
                && (known.is_complete || known.in_sync >= current.in_sync && !current.is_complete)
        };
        self.catch_up = self.catch_up.filter(stands).or(Some(current));
    }

    /// Whether it has caught up since it began to serve, or has made no progress for `timeout`.
    pub(super) fn is_settled(&self, timeout: Millis, now: Millis) -> bool {
        self.catch_up
            .is_some_and(|progress| progress.is_complete || now >= progress.since + timeout)
    }

    /// Whether it has accepted the last connection from the center; `None` without a recent probe.
    pub(super) fn accepts(&self, now: Millis) -> Option<bool> {
        self.probe
            .filter(|(time, _)| now < time + PROBE_VALID_MS)
            .map(|(_, accepts)| accepts)
    }

    /// Repeated calls count once, until the broker has served again.
    pub(super) fn lose_lease(&mut self, broker: &Node, now: Millis) {
        self.catch_up = None;
        if self.lost_service.replace(broker.since) != Some(broker.since) {
            self.drop_out(now);
        }
    }

    fn drop_out(&mut self, now: Millis) {
        self.dropouts.retain(|time| now < time + FLAP_WINDOW_MS);
        self.dropouts.push(now);
        if self.dropouts.len() >= FLAPS_MIN {
            self.begin_probation(Symptom::Flapping, now, now);
        }
    }

    /// Takes in whether a scan has found a symptom.
    pub(super) fn observe(&mut self, symptom: Symptom, is_showing: bool, now: Millis) {
        if is_showing {
            let onset = *self.showing.entry(symptom).or_insert(now);
            if now >= onset + confirm_ms(symptom) {
                self.confirm(symptom, onset, now);
            }
        } else if self.showing.remove(&symptom).is_some()
            && symptom == Symptom::Lagging
            && self.catch_up.is_some()
            && !self.has(symptom, now)
        {
            self.drop_out(now);
        }
    }

    /// Begins a probation, or starts the current one over.
    pub(super) fn confirm(&mut self, symptom: Symptom, onset: Millis, now: Millis) {
        match self
            .probations
            .get_mut(&symptom)
            .filter(|probation| now < probation.end())
        {
            Some(probation) => probation.start = now,
            None => self.begin_probation(symptom, onset, now),
        }
    }

    fn begin_probation(&mut self, symptom: Symptom, onset: Millis, now: Millis) {
        let doubled = self
            .probations
            .get(&symptom)
            .map(|last| PROBATION_MAX_MS.min(2 * last.length));
        let length = doubled.unwrap_or(first_probation_ms(symptom));
        self.probations
            .insert(symptom, Probation { length, start: now });
        self.onset = onset;
    }

    /// Notes that a shard is taken from it because its followers are out of sync.
    pub(super) fn depose(&mut self, now: Millis) {
        self.deposed_at = now;
        self.prolong(Symptom::Isolated, TRIAL_AFTER_MS, now);
    }

    /// Notes that a copy to it has timed out. Another attempt would take as long.
    pub(super) fn time_out(&mut self, now: Millis) {
        self.confirm(Symptom::Slow, now, now);
        self.prolong(Symptom::Slow, PROBATION_MAX_MS, now);
    }

    /// Raises the probation to `length`, if `symptom` is its worst.
    fn prolong(&mut self, symptom: Symptom, length: Millis, now: Millis) {
        if self.verdict(now).is_some_and(|(worst, _)| worst == symptom)
            && let Some(probation) = self.probations.get_mut(&symptom)
        {
            probation.length = probation.length.max(length);
        }
    }

    pub(super) fn has(&self, symptom: Symptom, now: Millis) -> bool {
        self.probations
            .get(&symptom)
            .is_some_and(|probation| now < probation.end())
    }

    /// The worst symptom that it is on probation for, and the length of that.
    fn verdict(&self, now: Millis) -> Option<(Symptom, Millis)> {
        let worst = self
            .probations
            .iter()
            .rfind(|(_, probation)| now < probation.end());
        worst.map(|(symptom, probation)| (*symptom, probation.length))
    }

    /// The verdict that the replicated state should have. An administrator who has lifted it wipes the record.
    pub(super) fn reconcile(&mut self, broker: &Node, now: Millis) -> Option<(Symptom, Millis)> {
        if self.is_stored && broker.suspicion.is_none() {
            self.probations.clear();
            self.dropouts.clear();
            self.showing.clear();
        }
        let verdict = self.verdict(now);
        self.is_stored = verdict.is_some() && broker.suspicion.is_some();
        verdict
    }
}
