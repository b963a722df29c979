//! A model of Redis's replication.

use super::*;
use crate::model::sample::{ShardStatus, Status};

/// The driver reports no replica that has been silent for this long.
const SILENCE_MAX: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Confirmed {
    /// A write is known by its time.
    pub(super) write: Time,
    pub(super) needed_failsafe: bool,
}

#[derive(Default)]
pub(super) struct Server {
    is_primary: bool,
    source: Option<usize>,
    /// Since when it has been connected to its source.
    linked: Option<Time>,
    /// Writes and pings.
    log: Vec<Time>,
    /// The leader epoch of the last of them.
    epoch: u64,
    /// The last write, for which the client has sent `WAIT`.
    awaited: Time,
    /// The last acknowledgement of each replica.
    replicas: BTreeMap<usize, (Time, u64)>,
}

impl Server {
    pub(super) fn is_writable(&self) -> bool {
        self.is_primary
    }

    pub(super) fn has(&self, write: Time) -> bool {
        self.log.binary_search(&write).is_ok()
    }

    pub(super) fn append(&mut self, is_write: bool, now: Time) {
        if is_write {
            self.awaited = now;
        }
        if is_write || now.subsec_millis() == 0 {
            self.log.push(now);
        }
    }

    pub(super) fn disconnect(&mut self) {
        self.linked = None;
    }

    pub(super) fn take_role(&mut self, goal: &Goal) {
        self.is_primary = goal.kind() == Kind::Lead;
        if let Goal::Lead { epoch, .. } = goal {
            self.epoch = *epoch;
        }
        let source = goal.leader().parse().ok();
        if std::mem::replace(&mut self.source, source) != source {
            self.disconnect();
            self.replicas.clear();
        }
    }

    pub(super) fn sample(&self, now: Time) -> Sample {
        let heard = self
            .replicas
            .iter()
            .filter(|(_, (time, _))| now < *time + SILENCE_MAX);
        let shard = ShardStatus {
            leading: Some(self.is_primary),
            following: Some(self.linked.is_some()),
            has_data: Some(!self.log.is_empty()),
            position: Some(self.log.len() as u64),
            epoch: self.epoch,
            followers: heard
                .map(|(at, (_, offset))| (at.to_string(), *offset))
                .collect(),
            ..ShardStatus::default()
        };
        Sample {
            started: now,
            took: Duration::ZERO,
            status: Status {
                shards: [(name().to_string(), shard)].into(),
                ..Status::default()
            },
        }
    }
}

/// Replicates from one server. Returns whether a replica has confirmed a write of this step.
pub(super) fn feed(servers: &mut [Server], from: usize, cuts: &BTreeSet<Link>, now: Time) -> bool {
    let mut is_confirmed = false;
    for to in (0..HOSTS).filter(|to| *to != from) {
        let [source, replica] = servers.get_disjoint_mut([from, to]).unwrap();
        let follows = replica.source == Some(from);
        if !follows && source.replicas.is_empty() {
            continue;
        }
        let receives = !cuts.contains(&Link::Data { from, to });
        let is_heard = !cuts.contains(&Link::Data { from: to, to: from });
        if !follows {
            source.replicas.retain(|at, _| *at != to || !is_heard);
        } else if let Some(linked) = replica.linked.filter(|_| source.replicas.contains_key(&to)) {
            if receives {
                replica.log.extend(&source.log[replica.log.len()..]);
                replica.epoch = source.epoch;
            }
            let is_asked = receives && source.awaited == now;
            if is_heard && (is_asked || (now - linked).subsec_millis() == 0) {
                source.replicas.insert(to, (now, replica.log.len() as u64));
                is_confirmed |= is_asked;
            }
        } else if source.is_primary && receives && is_heard {
            replica.linked = Some(now);
            replica.log.clone_from(&source.log);
            replica.epoch = source.epoch;
            // Redis prints this offset until the first acknowledgement.
            source.replicas.insert(to, (now, 0));
        }
    }
    is_confirmed
}
