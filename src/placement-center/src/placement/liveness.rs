//! Which brokers are alive, as the leader of the center sees it: heartbeats in memory, on a clock that only goes
//! forward. Pure: time comes in as milliseconds of whoever calls. What it concludes becomes true by the log alone.
//!
//! A broker reckons its lease from the moment it sent a heartbeat, the center from the moment the heartbeat
//! arrived, and the center adds what clocks may be wrong. So a broker has stopped leading before another begins.

mod census;
mod expiry;
mod handovers;

use census::Facts;
pub use census::{Census, config_version};
pub use expiry::Lapse;
use handovers::Handovers;
use scheduler::entity::{ClusterId, Liveness, Millis, NodeKey, NodeState};
use scheduler::{Session, State};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// When this member listens, it says so more often than this, in milliseconds.
pub const STALL_MS: u64 = 300;

/// How patient the center is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Patience {
    /// What a heartbeat is good for.
    pub lease_ms: u64,
    /// What the clock of a broker and that of the center may differ by in that time.
    pub drift_ms: u64,
    /// What a broker gets beyond its lease, once, if it still accepts connections. 0: nobody tries.
    pub probe_ms: u64,
    /// Share of a cluster, in percent and rounded up, that may be fenced within `window_ms`.
    pub fence_percent: u64,
    /// See `fence_percent`.
    pub window_ms: u64,
}

/// What a broker says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pulse {
    /// Who says it.
    pub session: Session,
    /// Newest revision of the model that it has acted on.
    pub applied_revision: u64,
    /// Version of the configuration that it has put into force.
    pub config_version: u64,
    /// Of no meaning here.
    pub load: Load,
}

/// How busy a broker is, by its own account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Load {
    /// Of all processors together, in percent.
    pub cpu_percent: u32,
    /// Bytes in use where it keeps its logs.
    pub disk_used_bytes: u64,
    /// Bytes that there are.
    pub disk_total_bytes: u64,
    /// Bytes that arrive in a second.
    pub bytes_in_per_second: u64,
    /// Bytes that leave in a second.
    pub bytes_out_per_second: u64,
}

/// What a broker is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Beat {
    /// How long after it sent the heartbeat the broker may lead. 0: it may not.
    pub lease_ms: u64,
    /// How it stands.
    pub state: NodeState,
    /// Shards that it leads.
    pub leaders: u32,
    /// Newest version of its configuration.
    pub config_version: u64,
}

/// What the leader of the center knows of a broker beyond the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contact {
    /// Since its last heartbeat, in milliseconds.
    pub silent_ms: u64,
    /// What that said.
    pub pulse: Pulse,
}

/// What follows from the silence of some and the words of others.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Verdict {
    /// To be fenced. Each is named again until the model says so.
    pub lapsed: Vec<Session>,
    /// Not serving, heard of lately, and aware of their registration, or of all that they lost when they were fenced.
    pub caught_up: Vec<Session>,
    /// Silent for half a lease: see whether they accept connections.
    pub suspects: Vec<Session>,
    /// Clusters in which brokers are silent that may not be fenced yet, and how many.
    pub frozen: BTreeMap<ClusterId, usize>,
    /// Relieved leaders that have ceased to lead what was taken from them up to a revision.
    pub ceased: Vec<(Session, u64)>,
    /// For how long brokers have not been serving that may come back, in milliseconds.
    pub away: BTreeMap<NodeKey, u64>,
}

/// The sessions of all brokers.
#[derive(Debug)]
pub struct Sessions {
    patience: Patience,
    /// Term in which this member leads the center and judges; none while it does not.
    term: Option<u64>,
    /// Revision of the model that the brokers are known as of.
    known: u64,
    /// When this member said last that it listens; none if it does not say so.
    listened: Option<u64>,
    brokers: BTreeMap<NodeKey, Broker>,
    handovers: Handovers,
}

#[derive(Clone, Copy, Debug)]
struct Broker {
    facts: Facts,
    /// Revision of the model in which they were found first.
    found_in: u64,
    /// When its liveness was seen to change.
    turned: u64,
    /// For how long it had been so by then. No more than that is taken from the time in the log, which runs slower for
    /// as long as it is ahead of the clock.
    before: u64,
    /// When it was heard, or was granted a session unheard.
    heard: u64,
    /// What it said, since this member leads.
    pulse: Option<Pulse>,
    /// When the last lease that it may have got has ended.
    leased_until: u64,
    /// The same of all runs before this one.
    earlier_until: u64,
    probe: Probe,
    /// Its end is under way: no heartbeat renews its lease until the model says that it was fenced.
    condemned: bool,
    /// A new process has tried to register since this one was last heard.
    restarted: bool,
    /// It is due to be fenced, and `fence_percent` forbids that.
    frozen: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Probe {
    Unasked,
    Asked,
    /// It accepts connections, or does not.
    Told(bool),
}

impl Sessions {
    /// Of a member that does not lead yet.
    pub fn new(patience: Patience) -> Sessions {
        Sessions {
            patience,
            term: None,
            known: 0,
            listened: None,
            brokers: BTreeMap::new(),
            handovers: Handovers::default(),
        }
    }

    /// This member listens, as it has since the last call. If that is long ago, the process was stopped or starved:
    /// nobody could be heard meanwhile, and the time counts as silence for nobody.
    pub fn listens(&mut self, now: u64) {
        let stalled = now.saturating_sub(self.listened.replace(now).unwrap_or(now));
        if stalled > STALL_MS {
            for broker in self.brokers.values_mut() {
                broker.heard = now.min(broker.heard + stalled);
            }
        }
    }

    /// The term in which this member judges.
    pub fn term(&self) -> Option<u64> {
        self.term
    }

    /// Whether no broker is known.
    pub fn is_empty(&self) -> bool {
        self.brokers.is_empty()
    }

    /// This member leads the center from now on: everybody gets a full session before it is judged. `stamp` is the time
    /// that a command would bear.
    pub fn promote(&mut self, term: u64, state: &State, now: u64, stamp: Millis) {
        self.term = Some(term);
        self.known = 0;
        self.handovers = Handovers::default();
        self.brokers.clear();
        self.learn(Census::take(state), now);
        for broker in self.brokers.values_mut() {
            broker.before = stamp.saturating_sub(broker.facts.since);
        }
    }

    /// It leads no more.
    pub fn demote(&mut self) {
        self.term = None;
        self.brokers.clear();
    }

    /// Whether nothing has changed in the model since it was looked at last.
    pub fn is_current(&self, state: &State) -> bool {
        self.known == state.revision() && self.known > 0
    }

    /// Takes note of what the model says. Whoever is new, or registered anew, gets a full session.
    pub fn learn(&mut self, census: Census, now: u64) {
        if census.revision < self.known {
            return;
        }
        let revision = census.revision;
        self.known = revision;
        self.handovers.learn(census.relieved, now);
        let known = self.brokers.keys();
        if known.eq(census.facts.iter().map(|(key, _)| key)) {
            for (broker, (_, facts)) in self.brokers.values_mut().zip(census.facts) {
                *broker = broker.after(facts, revision, now, &self.patience);
            }
            return;
        }
        let old = std::mem::take(&mut self.brokers);
        let brokers = census.facts.into_iter().map(|(key, facts)| {
            let broker = match old.get(&key) {
                Some(broker) => broker.after(facts, revision, now, &self.patience),
                None => Broker::new(facts, revision, now, &self.patience),
            };
            (key, broker)
        });
        self.brokers = brokers.collect();
    }

    /// Takes note of what the model says of one broker, which may have registered a moment ago. When thousands start
    /// together, a census for each would keep all others waiting. No older census may be learned afterwards.
    pub fn meet(&mut self, state: &State, key: NodeKey, now: u64) {
        let Some(node) = state.node(key) else { return };
        let (facts, revision) = (Facts::of(state, key, node), state.revision());
        let broker = match self.brokers.get(&key) {
            Some(broker) => broker.after(facts, revision, now, &self.patience),
            None => Broker::new(facts, revision, now, &self.patience),
        };
        self.brokers.insert(key, broker);
    }

    /// A broker was heard. `None`: it is not known by this epoch, or was removed; the model may know more.
    pub fn hear(&mut self, pulse: Pulse, now: u64) -> Option<Beat> {
        let renews = self.handovers.allow(&pulse, now, &self.patience);
        let broker = self.brokers.get_mut(&pulse.session.node)?;
        if broker.facts.epoch != pulse.session.epoch || broker.facts.liveness == Liveness::Removed {
            return None;
        }
        broker.pulse = Some(pulse);
        if renews {
            broker.heard = now;
            broker.probe = Probe::Unasked;
            (broker.restarted, broker.frozen) = (false, false);
        }
        let Facts {
            liveness,
            state,
            leaders,
            config_version,
            ..
        } = broker.facts;
        let may_lead = liveness == Liveness::Serving && !broker.condemned;
        let drift = self.patience.drift_ms;
        if may_lead && renews {
            broker.leased_until = now + self.patience.lease_ms + drift;
        }
        let left = broker.leased_until.saturating_sub(now + drift);
        Some(Beat {
            lease_ms: if may_lead { left } else { 0 },
            state: if broker.condemned {
                NodeState::Fenced
            } else {
                state
            },
            leaders,
            config_version,
        })
    }

    /// Whether a suspect accepts connections.
    pub fn probed(&mut self, session: Session, accepts: bool) {
        if let Some(broker) = self.brokers.get_mut(&session.node)
            && broker.facts.epoch == session.epoch
            && broker.probe == Probe::Asked
        {
            broker.probe = Probe::Told(accepts);
        }
    }

    /// What is to be done now, by the model as it was learned last.
    pub fn judge(&mut self, now: u64) -> Verdict {
        let mut verdict = Verdict {
            ceased: self.ceased(now),
            ..Verdict::default()
        };
        let mut allowance = self.allowance(now);
        // Right after a stall, before what came meanwhile was heard.
        let is_deaf = self
            .listened
            .is_some_and(|listened| now.saturating_sub(listened) > STALL_MS);
        for (key, broker) in &mut self.brokers {
            let session = Session {
                node: *key,
                epoch: broker.facts.epoch,
            };
            let silent = now.saturating_sub(broker.heard);
            let liveness = broker.facts.liveness;
            let may_return = matches!(liveness, Liveness::Registered | Liveness::Fenced);
            if may_return {
                verdict.away.insert(*key, broker.stood_for(now));
            }
            if !broker.facts.is_alive() {
                if broker.has_caught_up() && silent < self.patience.lease_ms && !is_deaf {
                    verdict.caught_up.push(session);
                }
                continue;
            }
            if broker.condemned {
                verdict.lapsed.push(session);
                continue;
            }
            if broker.facts.liveness == Liveness::Registered && broker.has_caught_up() {
                verdict.caught_up.push(session);
            }
            if is_deaf {
                continue;
            }
            let asks = self.patience.probe_ms > 0 && broker.probe == Probe::Unasked;
            if asks && silent >= self.patience.lease_ms / 2 {
                broker.probe = Probe::Asked;
                verdict.suspects.push(session);
            }
            if silent < broker.patience(&self.patience) {
                continue;
            }
            // A broker that leads nothing yet, or gave everything away, leaves nobody without a leader.
            // A new process that reaches the center shows that the center's network is not at fault.
            if broker.facts.counts() && !broker.restarted {
                let left = allowance.entry(key.cluster).or_default();
                broker.frozen = *left == 0;
                if broker.frozen {
                    *verdict.frozen.entry(key.cluster).or_default() += 1;
                    continue;
                }
                *left -= 1;
            }
            broker.condemned = true;
            verdict.lapsed.push(session);
        }
        verdict
    }

    /// The brokers of a cluster that were heard since this member leads.
    pub fn contacts(&self, cluster: ClusterId, now: u64) -> Vec<Contact> {
        let brokers = self
            .brokers
            .iter()
            .filter(|(key, _)| key.cluster == cluster);
        let heard = brokers.filter_map(|(_, broker)| {
            Some(Contact {
                silent_ms: now.saturating_sub(broker.heard),
                pulse: broker.pulse?,
            })
        });
        heard.collect()
    }

    /// How many more brokers of each cluster may be fenced now.
    fn allowance(&self, now: u64) -> BTreeMap<ClusterId, usize> {
        let mut counts: BTreeMap<ClusterId, (u64, u64)> = BTreeMap::new();
        for (key, broker) in &self.brokers {
            let fenced = broker.facts.liveness == Liveness::Fenced
                && !broker.facts.stopping
                && broker.stood_for(now) < self.patience.window_ms;
            let counts_on = broker.facts.counts();
            let (all, spent) = counts.entry(key.cluster).or_default();
            *all += u64::from(fenced || counts_on);
            *spent += u64::from(fenced || broker.condemned && counts_on);
        }
        let left = counts.into_iter().map(|(cluster, (all, spent))| {
            let most = (all * self.patience.fence_percent).div_ceil(100).max(1);
            let left = most.saturating_sub(spent);
            (cluster, usize::try_from(left).unwrap_or(usize::MAX))
        });
        left.collect()
    }
}

impl Broker {
    /// The same broker, or another run of it, once the model says something else.
    fn after(self, facts: Facts, revision: u64, now: u64, patience: &Patience) -> Broker {
        if self.facts == facts {
            return self;
        }
        if self.facts.epoch != facts.epoch {
            // The run before may go on until its lease has ended.
            return Broker {
                earlier_until: self.earlier_until.max(self.leased_until),
                ..Broker::new(facts, revision, now, patience)
            };
        }
        let turns = self.facts.liveness != facts.liveness;
        Broker {
            facts,
            found_in: revision,
            turned: if turns { now } else { self.turned },
            before: if turns { 0 } else { self.before },
            condemned: self.condemned && facts.is_alive(),
            ..self
        }
    }

    /// Who led the center before may have heard it, and another run of it, a moment ago.
    fn new(facts: Facts, revision: u64, now: u64, patience: &Patience) -> Broker {
        let leased_until = now + patience.lease_ms + patience.drift_ms;
        Broker {
            facts,
            found_in: revision,
            turned: now,
            before: 0,
            heard: now,
            pulse: None,
            leased_until,
            earlier_until: leased_until,
            probe: Probe::Unasked,
            condemned: false,
            restarted: false,
            frozen: false,
        }
    }

    /// Has it acted on what it has to know before it serves? A new run believes nothing, and needs its registration.
    /// One that was fenced may still believe to lead, until it has seen the last of what was taken from it.
    fn has_caught_up(&self) -> bool {
        let wanted = match self.facts.liveness {
            Liveness::Fenced => self.found_in,
            _ => self.facts.epoch,
        };
        self.pulse
            .is_some_and(|pulse| pulse.applied_revision >= wanted)
    }

    /// For how long it has been serving, fenced, or whatever it is.
    fn stood_for(&self, now: u64) -> u64 {
        let since = now.saturating_sub(self.turned);
        self.before.saturating_add(since)
    }

    /// How long it may be silent.
    fn patience(&self, patience: &Patience) -> u64 {
        let lease = patience.lease_ms + patience.drift_ms;
        match self.probe {
            // It is the new process that accepts connections.
            _ if self.restarted => lease,
            Probe::Told(true) | Probe::Asked => lease + patience.probe_ms,
            Probe::Told(false) | Probe::Unasked => lease,
        }
    }
}

#[cfg(test)]
mod tests;
