//! Combines what the detectors have found about a broker into one verdict. The checkers, health and the APIs read only
//! the verdict.

use placement_model::Session;
use placement_model::entity::{BrokerEpoch, BrokerKey, Millis};
use std::collections::BTreeMap;

/// The evidence of each detector about one broker.
#[derive(Clone, Copy, Debug, Default)]
pub struct Signs {
    /// Whether the broker is serving, and so may be a member of an ISR.
    pub may_follow: bool,
    /// The registration whose lease has expired.
    pub expired: Option<BrokerEpoch>,
    /// Whether the broker has sent no heartbeat for half a lease.
    pub is_late: bool,
    /// The time since the last heartbeat, if the broker is late or has sent none in this term.
    pub unheard_ms: Option<Millis>,
    /// Whether the broker has crashed by all signs.
    pub has_crashed: bool,
    /// What follows from the reports of the broker's peers, if one of them misses it.
    pub peers: Option<PeerSign>,
}

/// What it means that a peer reports a broker as silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerSign {
    /// Nothing confirms the report, so the fault may be that peer's.
    Unconfirmed,
    /// The center misses the broker too.
    Confirmed,
    /// The broker sends heartbeats, but has lost leaderships because its followers do not hear it.
    CutOff,
}

/// Why a broker counts as lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The broker has crashed, although its lease has yet to expire.
    Crashed,
    /// The lease of this registration has expired, so the broker is to be fenced.
    Expired(BrokerEpoch),
}

/// What the center may give to a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    /// Replicas and leaderships.
    #[default]
    Full,
    /// Replicas, and a leadership only if no other broker can take it.
    LastChoice,
    /// Nothing, because the broker is silent.
    Silent,
}

/// What the Raft leader concludes about one broker. The default is that of a broker against which nothing is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Why the broker counts as lost, if it does.
    pub loss: Option<Loss>,
    /// Whether the broker is shown as down although it is not fenced: it is lost, or nothing hears it.
    pub is_unresponsive: bool,
    /// What the broker may be given.
    pub trust: Trust,
    /// Whether a peer reports the broker as silent, rightly or not.
    pub is_reported: bool,
    /// The time since the last heartbeat, if the broker is late or has sent none in this term.
    pub unheard_ms: Option<Millis>,
}

impl Signs {
    /// Weighs the signs.
    pub fn verdict(self) -> Verdict {
        let is_silent = self.is_late
            || self.has_crashed && self.may_follow
            || self.peers == Some(PeerSign::Confirmed);
        let crash = self.has_crashed.then_some(Loss::Crashed);
        let loss = self.expired.map(Loss::Expired).or(crash);
        Verdict {
            loss,
            is_unresponsive: loss.is_some() || self.peers == Some(PeerSign::Confirmed),
            trust: match self.peers {
                _ if is_silent => Trust::Silent,
                Some(PeerSign::CutOff) => Trust::LastChoice,
                _ => Trust::Full,
            },
            is_reported: self.peers.is_some(),
            unheard_ms: self.unheard_ms,
        }
    }
}

impl Verdict {
    /// Whether nothing shows that the broker still runs.
    pub fn may_be_dead(self) -> bool {
        self.loss.is_some() || self.trust == Trust::Silent || self.unheard_ms.is_some()
    }
}

/// The verdicts on the brokers about which a detector has found something.
#[derive(Clone, Debug, Default)]
pub struct Verdicts(BTreeMap<BrokerKey, Verdict>);

impl FromIterator<(BrokerKey, Signs)> for Verdicts {
    fn from_iter<I: IntoIterator<Item = (BrokerKey, Signs)>>(signs: I) -> Verdicts {
        let verdicts = signs.into_iter().map(|(key, signs)| (key, signs.verdict()));
        Verdicts(verdicts.collect())
    }
}

impl Verdicts {
    /// The verdict on any broker.
    pub fn of(&self, key: BrokerKey) -> Verdict {
        self.0.get(&key).copied().unwrap_or_default()
    }

    /// Whether a broker is silent, and so is given nothing.
    pub fn is_silent(&self, key: BrokerKey) -> bool {
        self.of(key).trust == Trust::Silent
    }

    /// The verdicts in the order of the brokers.
    pub fn iter(&self) -> impl Iterator<Item = (BrokerKey, Verdict)> + Clone {
        self.0.iter().map(|(key, verdict)| (*key, *verdict))
    }

    /// The registrations whose leases have expired.
    pub fn expired(&self) -> impl Iterator<Item = Session> {
        self.iter()
            .filter_map(|(node, verdict)| match verdict.loss? {
                Loss::Expired(epoch) => Some(Session { node, epoch }),
                Loss::Crashed => None,
            })
    }
}

#[cfg(test)]
mod tests {
    use super::Loss::{Crashed, Expired};
    use super::PeerSign::{Confirmed, CutOff, Unconfirmed};
    use super::Trust::{Full, LastChoice, Silent};
    use super::*;

    #[test]
    fn signs_give_their_verdict() {
        // Serving, expired, late, crashed and the peers; then the loss, the trust, and whether it may be dead.
        let table = [
            ((true, None, false, false, None), (None, Full, false)),
            ((true, None, true, false, None), (None, Silent, true)),
            (
                (true, Some(7), true, false, None),
                (Some(Expired(7)), Silent, true),
            ),
            (
                (false, Some(7), false, false, None),
                (Some(Expired(7)), Full, true),
            ),
            (
                (true, None, false, true, None),
                (Some(Crashed), Silent, true),
            ),
            (
                (false, None, false, true, None),
                (Some(Crashed), Full, true),
            ),
            (
                (true, Some(7), true, true, None),
                (Some(Expired(7)), Silent, true),
            ),
            (
                (true, None, false, false, Some(Unconfirmed)),
                (None, Full, false),
            ),
            (
                (true, None, false, false, Some(Confirmed)),
                (None, Silent, true),
            ),
            (
                (true, None, false, false, Some(CutOff)),
                (None, LastChoice, false),
            ),
            (
                (true, None, true, false, Some(CutOff)),
                (None, Silent, true),
            ),
            (
                (true, None, false, true, Some(CutOff)),
                (Some(Crashed), Silent, true),
            ),
        ];
        for ((may_follow, expired, is_late, has_crashed, peers), expected) in table {
            let signs = Signs {
                may_follow,
                expired,
                is_late,
                unheard_ms: None,
                has_crashed,
                peers,
            };
            let verdict = signs.verdict();
            assert_eq!(
                (verdict.loss, verdict.trust, verdict.may_be_dead()),
                expected,
                "{signs:?}"
            );
            assert_eq!(verdict.is_reported, peers.is_some(), "{signs:?}");
        }
    }

    #[test]
    fn broker_is_unresponsive_only_if_it_is_lost_or_nothing_hears_it() {
        let signs = Signs::default();
        let of_peers = |sign| Signs {
            peers: Some(sign),
            ..signs
        };
        for (signs, expected) in [
            (signs, false),
            (
                Signs {
                    is_late: true,
                    ..signs
                },
                false,
            ),
            (
                Signs {
                    expired: Some(7),
                    ..signs
                },
                true,
            ),
            (
                Signs {
                    has_crashed: true,
                    ..signs
                },
                true,
            ),
            (of_peers(Unconfirmed), false),
            (of_peers(CutOff), false),
            (of_peers(Confirmed), true),
        ] {
            assert_eq!(signs.verdict().is_unresponsive, expected, "{signs:?}");
        }
    }

    #[test]
    fn broker_that_is_unheard_in_this_term_is_trusted_but_may_be_dead() {
        let signs = Signs {
            may_follow: true,
            unheard_ms: Some(Millis::MAX),
            ..Signs::default()
        };
        let verdict = signs.verdict();
        assert_eq!((verdict.loss, verdict.trust), (None, Full));
        assert!(verdict.may_be_dead());
    }
}
