//! What the simulated brokers really have, and what they tell the center.

use super::{CLUSTER, Fleet};
use placement_model::entity::*;
use placement_model::unlogged::health::{ShardReport, ShardState, ShardStatus};
use placement_model::unlogged::liveness::{Heartbeat, Load};
use placement_model::unlogged::load::Report;
use placement_model::*;
use std::collections::BTreeMap;

/// A broker that slows its clients down still exceeds its capacity by this many percent.
const SATURATION_PERCENT: u64 = 105;

/// What a broker really has.
#[derive(Clone, Debug)]
pub struct Machine {
    pub process: Process,
    pub capacity: Resources,
    /// Bytes on its disk that belong to no replica.
    pub other_disk: u64,
    /// Bytes of its memory that belong to no replica.
    pub other_memory: u64,
    pub sends_reports: bool,
    /// How long its reports take to arrive.
    pub delay_ms: Millis,
    /// It reports a capacity of 0 for this resource.
    pub unmeasured: Option<Resource>,
    /// What its next process registers with.
    pub registration: Registration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Process {
    Running,
    Dead,
    /// A new process tries to register.
    Starting,
}

impl Fleet {
    /// Starts the next broker. They are in the racks and zones `a`, `b` and `c` in turn.
    pub fn add_broker(&mut self, capacity: Resources, weight: u32) -> BrokerKey {
        self.add_broker_with(capacity, |registration| registration.weight = weight)
    }

    pub fn add_broker_with(
        &mut self,
        capacity: Resources,
        change: impl FnOnce(&mut Registration),
    ) -> BrokerKey {
        let (cluster, node) = (CLUSTER, BrokerId(self.machines.len() as u32 + 1));
        let place = ["a", "b", "c"][self.machines.len() % 3].to_owned();
        let mut registration = Registration {
            node: BrokerKey { cluster, node },
            incarnation: 1,
            alias: String::new(),
            addresses: vec![format!("10.0.0.{node}:9092")],
            labels: Labels {
                rack: place.clone(),
                zone: place,
                ..Labels::default()
            },
            weight: 100,
            caps: Caps::default(),
            clean_shutdown_of: None,
            run: Run::default(),
            ..Registration::default()
        };
        change(&mut registration);
        self.apply(Command::RegisterBroker(registration.clone()));
        self.apply(Command::ServeBroker(self.session(node)));
        let machine = Machine {
            process: Process::Running,
            capacity,
            other_disk: 0,
            other_memory: 0,
            sends_reports: true,
            delay_ms: 0,
            unmeasured: None,
            registration,
        };
        self.machines.insert(node, machine);
        BrokerKey { cluster, node }
    }

    pub fn machine(&mut self, node: BrokerId) -> &mut Machine {
        self.machines.get_mut(&node).expect("a broker")
    }

    fn processes(&self, wanted: Process) -> impl Iterator<Item = BrokerId> {
        let machines = self.machines.iter();
        machines.filter_map(move |(node, machine)| (machine.process == wanted).then_some(*node))
    }

    /// Whether the broker runs, and the center knows that.
    pub fn serves(&self, node: BrokerId) -> bool {
        self.machines[&node].process == Process::Running
            && self.broker(node).liveness == Liveness::Serving
    }

    pub(super) fn start_processes(&mut self) {
        for node in self.processes(Process::Starting).collect::<Vec<_>>() {
            let registration = Registration {
                incarnation: self.broker(node).incarnation + 1,
                clean_shutdown_of: Some(self.broker(node).epoch),
                ..self.machines[&node].registration.clone()
            };
            if let Reply::Registered { .. } = self.apply(Command::RegisterBroker(registration)) {
                self.machine(node).process = Process::Running;
            }
        }
    }

    pub(super) fn send_heartbeats(&self) {
        let heartbeats = self.processes(Process::Running).map(|node| Heartbeat {
            session: self.session(node),
            applied_revision: self.state.revision(),
            config_version: 0,
            load: Load::default(),
        });
        let renewal = self.core.record_heartbeats(&heartbeats.collect::<Vec<_>>());
        renewal.expect("it leads");
    }

    /// Copies for a second. The leaders report the replicas that have caught up.
    pub(super) fn replicate(&mut self) {
        let before = std::mem::take(&mut self.copied);
        for id in self.state.unhealthy_shards().collect::<Vec<_>>() {
            let shard = self.state.shard(id).expect("a shard").clone();
            let leader = shard.acting_leader().filter(|it| self.serves(it.node));
            let leader = leader.map(|it| self.session(it.node));
            let (mut isr, leader_epoch) = (shard.isr().collect::<Vec<_>>(), shard.leader_epoch);
            for slot in shard.slots().iter().filter(|it| it.sync != InSync::Yes) {
                let replica = slot.node;
                let source = leader.filter(|_| {
                    self.serves(replica)
                        && !self.lagging.contains(&(id, replica))
                        && !self.broken.contains(&(id, replica))
                });
                let seconds = before.get(&(id, replica)).copied().unwrap_or(0);
                let seconds = seconds + u64::from(source.is_some());
                let is_complete = slot.role != Role::Learner || seconds >= self.copy_seconds;
                let Some(leader) = source.filter(|_| is_complete) else {
                    self.copied.insert((id, replica), seconds);
                    continue;
                };
                isr.push(replica);
                self.apply(Command::ReportReplica(ReplicaReport {
                    leader,
                    shard: id,
                    leader_epoch,
                    replica,
                    replica_epoch: self.broker(replica).epoch,
                }));
            }
            if let Some(leader) = leader.filter(|_| isr.len() > shard.isr().count()) {
                let isr = isr.iter().map(|node| (*node, self.broker(*node).epoch));
                self.apply(Command::ReportIsr(IsrReport {
                    leader,
                    shard: id,
                    leader_epoch,
                    shard_epoch: self.state.shard(id).expect("a shard").shard_epoch,
                    isr: isr.collect(),
                }));
            }
        }
    }

    pub(super) fn report_broken_replicas(&mut self) {
        self.has_shard_reports |= !self.broken.is_empty();
        for (id, node) in self.broken.clone() {
            let shard = self.state.shard(id).expect("a shard").clone();
            if shard.slot(node).is_none() {
                self.broken.remove(&(id, node));
            }
            let Some(leader) = shard.acting_leader().filter(|leader| {
                self.serves(leader.node) && shard.isr().any(|member| member == node)
            }) else {
                continue;
            };
            let others = shard
                .isr()
                .filter(|member| *member != node)
                .map(|member| (member, self.broker(member).epoch));
            self.apply(Command::ReportIsr(IsrReport {
                leader: self.session(leader.node),
                shard: id,
                leader_epoch: shard.leader_epoch,
                shard_epoch: shard.shard_epoch,
                isr: others.collect(),
            }));
        }
        if self.has_shard_reports {
            self.report_shards(|id, node| {
                if self.broken.contains(&(id, node)) {
                    (ShardState::Failing, 0)
                } else {
                    (ShardState::Ready, 0)
                }
            });
        }
    }

    /// Every running broker reports the state and the restarts of its shards.
    pub fn report_shards(&self, state: impl Fn(ShardId, BrokerId) -> (ShardState, u32)) {
        for node in self.processes(Process::Running) {
            let shards = self.loads.keys().filter_map(|id| {
                let shard = self
                    .state
                    .shard(*id)
                    .filter(|shard| shard.slot(node).is_some())?;
                Some((
                    *id,
                    ShardStatus {
                        leader_epoch: shard.leader_epoch,
                        state: state(*id, node).0,
                        restarts: state(*id, node).1,
                        detail: conventions::detail::Detail::NONE,
                        needs_administrator: false,
                        stopping_ms: 0,
                    },
                ))
            });
            let report = ShardReport {
                copies: None,
                sequence: self.now,
                revision: self.state.revision(),
                shards: Some(shards.collect()),
            };
            assert_eq!(
                self.core.record_shards(self.session(node), report),
                Ok(Ok(true))
            );
        }
    }

    /// The true load that each shard puts on each broker.
    fn hosted(&self) -> BTreeMap<BrokerId, Vec<(ShardId, Resources)>> {
        let mut hosted: BTreeMap<_, _> = self.machines.keys().map(|it| (*it, Vec::new())).collect();
        for (id, load) in &self.loads {
            let shard = self.state.shard(*id).expect("a shard");
            for Slot { node, role, .. } in shard.slots() {
                let mut load = if shard.is_led_by(*node) {
                    load.leader
                } else {
                    load.follower
                };
                if *role == Role::Learner {
                    let seconds = self.copied.get(&(*id, *node)).copied().unwrap_or(0);
                    load.disk = load.disk * seconds / self.copy_seconds;
                }
                let mut recent = self
                    .moved
                    .iter()
                    .rev()
                    .take_while(|moved| self.now < moved.time + self.growth_ms);
                if let Some(arrival) = recent.find(|moved| moved.shard == *id && moved.to == *node)
                {
                    load.memory = load.memory * (self.now - arrival.time) / self.growth_ms;
                }
                hosted.entry(*node).or_default().push((*id, load));
            }
        }
        hosted
    }

    fn total(&self, node: BrokerId, shards: &[(ShardId, Resources)]) -> Resources {
        let other = Resources {
            disk: self.machines[&node].other_disk,
            memory: self.machines[&node].other_memory,
            ..Resources::default()
        };
        shards.iter().fold(other, |used, (_, load)| used + *load)
    }

    /// The true load of each broker that runs.
    pub fn used(&self) -> BTreeMap<BrokerId, Resources> {
        let (hosted, running) = (self.hosted(), self.processes(Process::Running));
        (running.map(|node| (node, self.total(node, &hosted[&node])))).collect()
    }

    /// Each broker's load in thousandths of its capacity.
    pub fn utilization(&self) -> BTreeMap<BrokerId, Resources> {
        let mut used = self.used();
        for (node, used) in &mut used {
            let capacity = self.machines[node].capacity;
            *used = Resources::from_fn(|it| used[it] * 1_000 / capacity[it].max(1));
        }
        used
    }

    /// The memory that a broker uses once its shards have grown back.
    pub fn memory_when_grown(&self, broker: BrokerId) -> u64 {
        let held = self.loads.iter().filter_map(|(id, load)| {
            let shard = self
                .state
                .shard(*id)
                .filter(|shard| shard.slot(broker).is_some())?;
            Some(if shard.is_led_by(broker) {
                load.leader.memory
            } else {
                load.follower.memory
            })
        });
        held.sum::<u64>() + self.machines[&broker].other_memory
    }

    /// The highest true utilization, in thousandths.
    pub fn peak(&self) -> u64 {
        let peaks = self.utilization().into_values().map(|it| it.peak());
        peaks.max().unwrap_or(0)
    }

    /// Sends the reports if they are due, and delivers those that have arrived.
    pub(super) fn report(&mut self, is_due: bool) {
        let now = self.now;
        for (node, shards) in is_due.then(|| self.hosted()).into_iter().flatten() {
            let (report, machine) = (self.measure(node, shards), &self.machines[&node]);
            if machine.sends_reports && machine.process == Process::Running {
                let sent = (now + machine.delay_ms, self.session(node), report);
                self.in_transit.push(sent);
            }
        }
        for (_, session, report) in self.in_transit.extract_if(.., |(time, ..)| *time <= now) {
            // A broker goes on after a report was rejected.
            let _ = self.core.record_report(session, report);
        }
    }

    fn measure(&mut self, node: BrokerId, mut shards: Vec<(ShardId, Resources)>) -> Report {
        let (used, noise) = (self.total(node, &shards), self.noise_percent * 100);
        let Machine {
            capacity,
            unmeasured,
            ..
        } = self.machines[&node];
        for (_, load) in &mut shards {
            let factor = 10_000 - noise + self.random.below(2 * noise + 1);
            *load = Resources::from_fn(|it| {
                let most = capacity[it] * SATURATION_PERCENT / 100;
                match it {
                    size if size.is_size() => load[size],
                    _ if self.saturates && used[it] > most => load[it] * most / used[it],
                    _ => load[it] * factor / 10_000,
                }
            });
        }
        Report {
            capacity: Resources::from_fn(|it| capacity[it] * u64::from(Some(it) != unmeasured)),
            used: used.only(Resource::is_size),
            shards,
            is_partial: false,
        }
    }
}
