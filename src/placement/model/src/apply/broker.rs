//! Broker lifecycle (registered, serving, fenced, removed) and administrative commands on brokers.

use super::cluster::check_name;
use super::{ApplyResult, Edit};
use crate::command::{Description, Registration, Session};
use crate::entity::*;
use crate::record::Key;
use crate::reply::{Rejection, Reply};
use crate::state::{BrokerCounts, BrokerEntry, State, split_port};
use mutants::mutant;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum weight, chosen so that products of weights and loads cannot overflow.
pub(crate) const WEIGHT_MAX: u32 = 1_000_000;
const ADDRESSES_MAX: usize = 8;
const ADDRESS_BYTES_MAX: usize = 256;
const LISTENER_NAME_MAX: usize = 32;
const LABELS_MAX: usize = 32;

impl Edit<'_> {
    pub(super) fn register(&mut self, mut registration: Registration) -> ApplyResult {
        let claim = registration.identity.take().map(|claim| *claim);
        let key = self.state.key_for(&registration)?;
        registration.node = key;
        let Cluster { kind, name, .. } = self.cluster(key.cluster)?;
        check_registration(&registration)?;
        self.check_downgrade(&registration)?;
        if let Some(claim) = &claim {
            self.state.check_claim(kind, name, key.node, claim)?;
        }
        let broker_counts = self.state.broker_counts(key);
        let known = self.state.broker(key).cloned();
        let node = match known {
            None => self.new_broker(registration),
            Some(node) if node.incarnation == registration.incarnation => {
                if node.liveness == Liveness::Removed {
                    return Err(Rejection::NotServing {
                        node: node.id,
                        liveness: node.liveness,
                    });
                }
                let Registration {
                    alias,
                    addresses,
                    listeners,
                    labels,
                    ..
                } = registration;
                Broker {
                    alias,
                    addresses,
                    listeners,
                    labels,
                    ..node
                }
            }
            Some(node) => {
                if !self.state.may_be_replaced(key) && !mutant!(SecondProcessAccepted) {
                    return Err(Rejection::AlreadyAlive(node.id));
                }
                let intact = self.is_intact(&node, &registration, claim.as_ref());
                let new_broker = self.new_broker(registration);
                Broker {
                    weight: node.weight,
                    caps: node.caps,
                    cordoned: node.cordoned,
                    draining: node.draining,
                    maintenance: node.maintenance,
                    suspicion: node.suspicion,
                    // An earlier incarnation's data loss stays flagged until every shard reflects it.
                    unclean: (node.unclean || !intact) && !mutant!(UncleanKeepsLogs),
                    ..new_broker
                }
            }
        };
        let node = match self.state.broker(key) {
            Some(before) => node.with_label_overrides(before),
            None => node,
        };
        let (epoch, liveness) = (node.epoch, node.liveness);
        if node.is_ephemeral {
            self.state.counters.last_worker = self.state.counters.last_worker.max(node.id.0);
            self.enforce_caps(key.cluster)?;
        }
        if self.state.broker(key) != Some(&node) {
            self.state.nodes.insert(
                key,
                BrokerEntry {
                    node,
                    broker_counts,
                },
            );
            self.touched.push(Key::Broker(key));
            self.brokers_changed.insert(key.cluster);
        }
        self.record_claim(key, claim);
        Ok(Reply::Registered { epoch, liveness })
    }

    pub(super) fn new_broker(&self, registration: Registration) -> Broker {
        Broker {
            id: registration.node.node,
            alias: registration.alias,
            incarnation: registration.incarnation,
            epoch: self.revision,
            addresses: registration.addresses,
            listeners: registration.listeners,
            peer_key: registration.peer_key,
            compares_logs: registration.compares_logs,
            seals_shards: registration.seals_shards,
            consumes: None,
            labels: registration.labels,
            weight: registration.weight,
            caps: registration.caps,
            liveness: Liveness::Registered,
            since: self.now,
            cordoned: false,
            draining: false,
            stopping: false,
            unclean: false,
            maintenance: None,
            run: registration.run,
            suspicion: None,
            is_asynchronous: false,
            is_ephemeral: registration.is_ephemeral,
        }
    }

    pub(super) fn serve(&mut self, session: Session) -> ApplyResult {
        let node = self.session(session)?;
        if node.run.hidden {
            return Err(Rejection::Hidden(node.id));
        }
        let broker_counts = self.state.broker_counts(session.node);
        match node.liveness {
            Liveness::Serving => return Ok(Reply::Done),
            Liveness::Removed => {
                return Err(Rejection::NotServing {
                    node: node.id,
                    liveness: node.liveness,
                });
            }
            Liveness::Registered | Liveness::Fenced => {}
        }
        let pending = broker_counts.pending_failovers(node.unclean);
        if pending > 0 {
            return Err(Rejection::ElectionsPending {
                node: node.id,
                shards: pending,
            });
        }
        self.set_liveness(session.node, Liveness::Serving);
        self.edit_broker(session.node, |node| node.unclean = false);
        self.record_serving(session.node, session.epoch);
        Ok(Reply::Done)
    }

    pub(super) fn fence(&mut self, session: Session) -> ApplyResult {
        let node = self.session(session)?;
        if let Some(group) = node.consumes {
            return self.remove_consumer(group, session.node);
        }
        if matches!(node.liveness, Liveness::Registered | Liveness::Serving) {
            self.set_liveness(session.node, Liveness::Fenced);
        }
        Ok(Reply::Done)
    }

    pub(super) fn request_shutdown(&mut self, session: Session) -> ApplyResult {
        self.session(session)?;
        self.edit_broker(session.node, |node| node.stopping = true);
        let BrokerCounts {
            leaders, in_sync, ..
        } = self.state.broker_counts(session.node);
        // Count pending handovers: if the broker stopped now, the new leaders would have to wait out its lease.
        let waiting = self.state.handovers_from(session, u64::MAX).count();
        let leaders = leaders.saturating_add(u32::try_from(waiting).unwrap_or(u32::MAX));
        Ok(Reply::Shutdown { leaders, in_sync })
    }

    pub(super) fn unregister(&mut self, key: BrokerKey, force: bool) -> ApplyResult {
        let epoch = self.broker(key)?.epoch;
        let replicas = self.state.broker_counts(key).replicas;
        let has_pending_handover = self
            .state
            .has_pending_handover(Session { node: key, epoch });
        if replicas == 0 && !has_pending_handover {
            self.drop_broker(key);
        } else if force || replicas == 0 {
            self.set_liveness(key, Liveness::Removed);
        } else {
            return Err(Rejection::NotEmpty {
                node: key.node,
                replicas,
            });
        }
        Ok(Reply::Done)
    }

    pub(super) fn forget(&mut self, session: Session) -> ApplyResult {
        let node = self.session(session)?;
        let replicas = self.state.broker_counts(session.node).replicas;
        let has_pending_handover = self.state.has_pending_handover(session);
        let is_gone = node.liveness == Liveness::Removed
            || node.is_ephemeral && node.liveness == Liveness::Fenced;
        if !is_gone || replicas > 0 || has_pending_handover {
            return Err(Rejection::NotEmpty {
                node: node.id,
                replicas,
            });
        }
        self.drop_broker(session.node);
        Ok(Reply::Done)
    }

    pub(super) fn drop_broker(&mut self, key: BrokerKey) {
        self.set_identity(key, None);
        let scope = ConfigScope {
            cluster: key.cluster,
            node: Some(key.node),
        };
        if self.state.configs.remove(&scope).is_some() {
            self.touched.push(Key::Config(scope));
        }
        if self.state.scheduling.disks.remove(&key).is_some() {
            self.touched.push(Key::DiskPressure(key));
        }
        self.state.nodes.remove(&key);
        self.touched.push(Key::Broker(key));
        self.brokers_changed.insert(key.cluster);
    }

    pub(super) fn mark(&mut self, key: BrokerKey, change: impl FnOnce(&mut Broker)) -> ApplyResult {
        self.broker(key)?;
        self.edit_broker(key, change);
        Ok(Reply::Done)
    }

    pub(super) fn cordon(&mut self, key: BrokerKey, on: bool) -> ApplyResult {
        self.mark(key, |node| {
            node.cordoned = on;
            node.suspicion.take_if(|_| !on);
        })
    }

    pub(super) fn set_suspicion(
        &mut self,
        key: BrokerKey,
        verdict: Option<(Symptom, Millis)>,
    ) -> ApplyResult {
        let old = self.broker(key)?.suspicion;
        let suspicion = verdict.map(|(symptom, probation)| {
            let since = old
                .filter(|old| old.symptom == symptom)
                .map_or(self.now, |old| old.since);
            Suspicion {
                symptom,
                since,
                probation,
            }
        });
        self.mark(key, |node| node.suspicion = suspicion)
    }

    pub(super) fn mark_asynchronous(&mut self, session: Session) -> ApplyResult {
        self.session(session)?;
        self.edit_broker(session.node, |node| node.is_asynchronous = true);
        // No plan depends on it.
        self.brokers_changed.clear();
        Ok(Reply::Done)
    }

    pub(super) fn maintain(&mut self, key: BrokerKey, until: Option<Millis>) -> ApplyResult {
        self.broker(key)?;
        if until.is_some_and(|end| end <= self.now) {
            return Err(Rejection::Invalid(
                "the end of the maintenance has passed".to_owned(),
            ));
        }
        let nodes = self.state.brokers(key.cluster);
        let mut others = nodes.filter(|node| node.id != key.node && node.maintenance.is_some());
        let taken = others.next().map(|node| node.id);
        drop(others);
        if let Some(other) = taken.filter(|_| until.is_some()) {
            return Err(Rejection::MaintenanceTaken(other));
        }
        self.mark(key, |node| node.maintenance = until)
    }

    pub(super) fn expire_maintenance(&mut self, key: BrokerKey) -> ApplyResult {
        let now = self.now;
        self.mark(key, |node| {
            node.maintenance = node.maintenance.filter(|end| *end > now)
        })
    }

    pub(super) fn describe(&mut self, description: Description) -> ApplyResult {
        let Description {
            node: key,
            weight,
            labels,
            caps,
        } = description;
        weight.map_or(Ok(()), check_weight)?;
        labels.as_ref().map_or(Ok(()), check_labels)?;
        self.mark(key, |node| {
            node.weight = weight.unwrap_or(node.weight);
            node.caps = caps.unwrap_or(node.caps);
            if let Some(labels) = labels {
                let reported = node.reported_labels().clone();
                node.set_labels(labels, reported);
            }
        })
    }

    fn set_liveness(&mut self, key: BrokerKey, liveness: Liveness) {
        let now = self.now;
        if self
            .state
            .broker(key)
            .is_some_and(|node| node.liveness != liveness)
        {
            self.edit_broker(key, |node| (node.liveness, node.since) = (liveness, now));
        }
    }
}

impl State {
    /// Whether a new process may register as a broker: its last run is fenced or removed, or is stopping and has given
    /// up its shards.
    pub fn may_be_replaced(&self, key: BrokerKey) -> bool {
        let BrokerCounts {
            leaders, in_sync, ..
        } = self.broker_counts(key);
        self.broker(key).is_none_or(|node| {
            matches!(node.liveness, Liveness::Fenced | Liveness::Removed)
                || node.stopping && leaders == 0 && in_sync == 0
        })
    }
}

impl Broker {
    /// The labels that the broker itself reported.
    fn reported_labels(&self) -> &Labels {
        self.run.labels.as_deref().unwrap_or(&self.labels)
    }

    /// Sets the effective labels, and keeps the broker's own if they differ.
    fn set_labels(&mut self, labels: Labels, reported: Labels) {
        self.run.labels = (labels != reported).then(|| Box::new(reported));
        self.labels = labels;
    }

    /// Reapplies an administrator's label overrides from `before` to a broker that has just registered.
    fn with_label_overrides(mut self, before: &Broker) -> Broker {
        let reported = std::mem::take(&mut self.labels);
        self.set_labels(
            before.labels.merged(before.reported_labels(), &reported),
            reported,
        );
        self
    }
}

impl Labels {
    /// Three-way merge: keeps the labels that differ from what the broker reported `before`, and takes the rest from
    /// what it reports `now`.
    fn merged(&self, before: &Labels, now: &Labels) -> Labels {
        let chosen = |label: fn(&Labels) -> &String| {
            let is_own = label(self) == label(before);
            label(if is_own { now } else { self }).clone()
        };
        let names: BTreeSet<&String> = self.others.keys().chain(now.others.keys()).collect();
        let others = names.into_iter().filter_map(|name| {
            let is_own = self.others.get(name) == before.others.get(name);
            let labels = if is_own { now } else { self };
            Some((name.clone(), labels.others.get(name)?.clone()))
        });
        Labels {
            rack: chosen(|labels| &labels.rack),
            zone: chosen(|labels| &labels.zone),
            host: chosen(|labels| &labels.host),
            others: others.collect(),
        }
    }
}

impl BrokerCounts {
    /// Number of shards that must fail over before the broker may serve again.
    pub fn pending_failovers(self, unclean: bool) -> u32 {
        if mutant!(ServesBeforeElections) {
            return 0;
        }
        let eligible = if unclean { self.eligible } else { 0 };
        self.in_sync.max(self.leaders) + eligible
    }
}

fn check_registration(registration: &Registration) -> Result<(), Rejection> {
    check_weight(registration.weight)?;
    check_labels(&registration.labels)?;
    let addresses = &registration.addresses;
    let fits = |address: &String| !address.is_empty() && address.len() <= ADDRESS_BYTES_MAX;
    if addresses.len() > ADDRESSES_MAX || !addresses.iter().all(fits) {
        let wanted = format!("at most {ADDRESSES_MAX} addresses of 1 to {ADDRESS_BYTES_MAX} bytes");
        return Err(Rejection::Invalid(wanted));
    }
    check_listeners(&registration.listeners)?;
    if registration.peer_key.len() > ADDRESS_BYTES_MAX {
        return Err(Rejection::Invalid(format!(
            "a peer key has at most {ADDRESS_BYTES_MAX} bytes"
        )));
    }
    if registration.alias.is_empty() {
        Ok(())
    } else {
        check_name(&registration.alias)
    }
}

fn check_listeners(listeners: &BTreeMap<String, String>) -> Result<(), Rejection> {
    if listeners.len() > ADDRESSES_MAX {
        return Err(Rejection::Invalid(format!(
            "at most {ADDRESSES_MAX} listeners"
        )));
    }
    for (name, address) in listeners {
        // The name becomes a DNS label.
        let is_label = name
            .bytes()
            .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        let wanted = if !is_label || !(1..=LISTENER_NAME_MAX).contains(&name.len()) {
            format!("a name of 1 to {LISTENER_NAME_MAX} characters of a-z, 0-9 and -")
        } else if address.len() > ADDRESS_BYTES_MAX || !is_reachable(address) {
            "a HOST:PORT or HOST that clients can connect to".to_owned()
        } else {
            continue;
        };
        return Err(Rejection::Invalid(format!(
            "the listener {name:?} needs {wanted}"
        )));
    }
    Ok(())
}

fn is_reachable(address: &str) -> bool {
    let (host, port) = split_port(address);
    let is_host = match host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        Some(digits) => digits
            .parse()
            .is_ok_and(|ip: core::net::Ipv6Addr| !ip.is_unspecified()),
        None => {
            !matches!(host, "" | "0.0.0.0")
                && host
                    .chars()
                    .all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter))
        }
    };
    is_host && port.is_none_or(|port| port.parse::<std::num::NonZeroU16>().is_ok())
}

fn check_weight(weight: u32) -> Result<(), Rejection> {
    if (1..=WEIGHT_MAX).contains(&weight) {
        return Ok(());
    }
    Err(Rejection::Invalid(format!(
        "a weight must be from 1 to {WEIGHT_MAX}"
    )))
}

fn check_labels(labels: &Labels) -> Result<(), Rejection> {
    if labels.others.len() > LABELS_MAX {
        return Err(Rejection::Invalid(format!("at most {LABELS_MAX} labels")));
    }
    let own = [&labels.rack, &labels.zone, &labels.host];
    let others = labels.others.iter().flat_map(|(name, value)| [name, value]);
    let mut given = own
        .into_iter()
        .chain(others)
        .filter(|label| !label.is_empty());
    given.try_for_each(|label| check_name(label))
}
