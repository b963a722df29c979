//! The brokers' processes and the center, on a virtual clock.

use super::Checked;
use super::checks::Observer;
use super::events::Event;
use super::logs::Replication;
use crate::Core;
use crate::liveness::ProbeOutcome;
use crate::tests::fleet::{CLUSTER, Member, Random};
use crate::tests::invariants::{Previous, check};
use placement_model::entity::*;
use placement_model::unlogged::liveness::{Heartbeat, Load};
use placement_model::unlogged::settings::Settings;
use placement_model::*;
use scheduler::*;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(super) const TICK_MS: Millis = 250;
const HEARTBEAT_MS: Millis = 500;
/// The default `shutdown_ms` of the agent.
const SHUTDOWN_MS: Millis = 10_000;
/// How long a supervisor takes to start a broker again.
const RESPAWN_MS: Millis = 8_000;
const PASSES_PER_TICK: u32 = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Process {
    #[default]
    Dead,
    StartsAt(Millis),
    Running,
    /// Its port still accepts connections.
    Paused,
    StopsBy(Millis),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// Nothing reaches its address.
    Firewalled,
    /// Only the center and clients reach its address.
    Isolated,
    /// It never catches up.
    Slow,
}

#[derive(Debug, Default)]
pub(super) struct Host {
    pub(super) process: Process,
    pub(super) fault: Option<Fault>,
    /// The records by which it trails a leader that takes writes.
    pub(super) lag: u64,
    pub(super) caps: Caps,
    /// Its next registration is unclean.
    pub(super) has_lost_power: bool,
    pub(super) heard: Millis,
    pub(super) leased_until: Millis,
}

pub(super) struct World {
    pub(super) core: Core<Member>,
    pub(super) random: Random,
    pub(super) hosts: BTreeMap<BrokerId, Host>,
    /// The leaders and followers between which nothing is replicated.
    pub(super) cuts: BTreeSet<(BrokerId, BrokerId)>,
    pub(super) shards: BTreeMap<ShardId, Replication>,
    pub(super) is_asynchronous: bool,
    /// Whether commands are delayed and lost.
    is_lossy: bool,
    /// The broker whose turn it is in a rolling restart, and those that wait.
    pub(super) restart: (Option<BrokerId>, VecDeque<BrokerId>),
    pub(super) events: Vec<(Millis, Event)>,
    pub(super) observer: Observer,
    pub(super) term: u64,
    /// Commands that commit in the next tick.
    delayed: Vec<Command>,
    previous: Previous,
}

pub(super) fn key(node: BrokerId) -> BrokerKey {
    BrokerKey {
        cluster: CLUSTER,
        node,
    }
}

impl Host {
    pub(super) fn runs(&self) -> bool {
        matches!(self.process, Process::Running | Process::StopsBy(_))
    }
}

impl World {
    pub(super) fn new(seed: u64) -> World {
        let mut random = Random::new(seed);
        let mut world = World {
            core: Core::new(Member::default(), Settings::default()),
            is_asynchronous: random.below(2) == 0,
            is_lossy: random.below(2) == 0,
            random,
            hosts: BTreeMap::new(),
            cuts: BTreeSet::new(),
            shards: BTreeMap::new(),
            restart: Default::default(),
            events: Vec::new(),
            observer: Observer::default(),
            term: 1,
            delayed: Vec::new(),
            previous: Previous::default(),
        };
        world.apply(Command::CreateCluster {
            name: "main".to_owned(),
            kind: "log".to_owned(),
        });
        world.core.promote(world.term);
        world
    }

    pub(super) fn state(&self) -> &State {
        &self.core.host.state
    }

    pub(super) fn now(&self) -> Millis {
        self.core.host.now
    }

    pub(super) fn host(&mut self, node: BrokerId) -> &mut Host {
        self.hosts.entry(node).or_default()
    }

    pub(super) fn nodes(&self) -> Vec<BrokerId> {
        self.hosts.keys().copied().collect()
    }

    pub(super) fn broker(&self, node: BrokerId) -> &Broker {
        self.state().broker(key(node)).expect("a broker")
    }

    pub(super) fn session(&self, node: BrokerId) -> Session {
        Session {
            node: key(node),
            epoch: self.broker(node).epoch,
        }
    }

    /// The brokers that health reports as down.
    pub(super) fn down(&self) -> DownBrokers {
        let expired = self.core.unresponsive_brokers(CLUSTER).expect("it leads");
        DownBrokers::of(self.state(), CLUSTER, |broker| {
            expired
                .iter()
                .any(|lease| lease.session.node.node == broker.id)
        })
    }

    pub(super) fn describe(&self) -> String {
        let suspects: Vec<_> = scheduler::suspects(self.state(), CLUSTER).collect();
        format!(
            "{} brokers, asynchronous: {}, {:?}, suspects: {suspects:?}",
            self.hosts.len(),
            self.is_asynchronous,
            self.events
        )
    }

    pub(super) fn apply(&mut self, command: Command) -> Reply {
        let Member { state, now, .. } = &mut self.core.host;
        let trace = self.observer.traces.then(|| format!("{command:?}"));
        let outcome = state.apply(state.revision() + 1, *now, command);
        if !outcome.changes.is_empty() {
            trace.inspect(|command| println!("{now} {command}"));
            self.observer.violations.extend(
                check(state, &self.previous)
                    .into_iter()
                    .map(|violation| format!("{violation:?}")),
            );
            let found = outcome.changes.iter().filter_map(|changed| match changed {
                Key::Shard(id) => self
                    .check_change(*id, self.previous.state().shard(*id)?)
                    .err(),
                _ => None,
            });
            let found: Vec<String> = found.collect();
            self.observer.violations.extend(found);
            self.previous.advance(&self.core.host.state);
        }
        outcome.reply
    }

    pub(super) fn run(&mut self, time: Millis) -> Checked {
        for _ in 0..time / TICK_MS {
            self.core.host.now += TICK_MS;
            self.nodes()
                .into_iter()
                .for_each(|node| self.run_process(node));
            self.advance_restart();
            self.control();
            let ids: Vec<ShardId> = self
                .state()
                .walk(CLUSTER, None)
                .map(|(cursor, _)| cursor.shard)
                .collect();
            for id in ids {
                let is_writable = self.replicate(id);
                self.check_writes(id, is_writable)?;
            }
            if self.now().is_multiple_of(10_000) {
                self.check_proof_of_health()?;
                self.check_progress()?;
            }
            self.observer.violations.pop().map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    pub(super) fn stop(&mut self, node: BrokerId) {
        if self.hosts[&node].process == Process::Running {
            self.host(node).process = Process::StopsBy(self.now() + SHUTDOWN_MS);
        }
    }

    fn run_process(&mut self, node: BrokerId) {
        let now = self.now();
        match self.hosts[&node].process {
            Process::StartsAt(time) if now >= time => self.register(node),
            Process::StopsBy(deadline) => {
                let reply = self.apply(Command::RequestShutdown(self.session(node)));
                if now >= deadline
                    || reply
                        == (Reply::Shutdown {
                            leaders: 0,
                            in_sync: 0,
                        })
                {
                    let respawns = self.restart.0 == Some(node);
                    self.host(node).process = if respawns {
                        Process::StartsAt(now + RESPAWN_MS)
                    } else {
                        Process::Dead
                    };
                }
            }
            _ => {}
        }
        if now >= self.hosts[&node].heard + HEARTBEAT_MS {
            self.send_heartbeat(node);
        }
    }

    fn register(&mut self, node: BrokerId) {
        let known = self.state().broker(key(node));
        let host = &self.hosts[&node];
        let zone = (node.0 % 3).to_string();
        let registration = Registration {
            node: key(node),
            incarnation: self.now().into(),
            addresses: vec![format!("10.0.0.{node}:9092")],
            labels: Labels {
                rack: zone.clone(),
                zone,
                ..Labels::default()
            },
            weight: 100,
            caps: host.caps,
            clean_shutdown_of: known
                .map(|broker| broker.epoch)
                .filter(|_| !host.has_lost_power),
            ..Registration::default()
        };
        if let Reply::Registered { .. } = self.apply(Command::RegisterBroker(registration)) {
            let host = self.host(node);
            host.process = Process::Running;
            host.has_lost_power = false;
            host.leased_until = 0;
            if self.is_asynchronous {
                self.apply(Command::MarkAsynchronous(self.session(node)));
            }
        }
    }

    fn send_heartbeat(&mut self, node: BrokerId) {
        if !self.hosts[&node].runs() {
            return;
        }
        let heartbeat = Heartbeat {
            session: self.session(node),
            applied_revision: self.state().revision(),
            config_version: 0,
            load: Load::default(),
        };
        let ack = self
            .core
            .record_heartbeats(&[heartbeat])
            .expect("it leads")
            .acks[0];
        let now = self.now();
        let host = self.host(node);
        host.heard = now;
        host.leased_until = now + ack.map_or(0, |ack| ack.lease_ms);
    }

    fn advance_restart(&mut self) {
        let returned = self.restart.0;
        let next = self.restart.1.front().copied();
        let is_back = returned.is_none_or(|node| self.hosts[&node].process == Process::Running);
        if returned.or(next).is_some()
            && is_back
            && scheduler::may_restart(self.state(), CLUSTER, (returned, next), false, &self.down())
        {
            self.restart.0 = self.restart.1.pop_front();
            next.into_iter().for_each(|node| self.stop(node));
        }
    }

    fn control(&mut self) {
        let mut commands = std::mem::take(&mut self.delayed);
        commands.extend(
            self.now()
                .is_multiple_of(2_000)
                .then(|| self.core.rebalance(CLUSTER))
                .flatten(),
        );
        commands
            .into_iter()
            .for_each(|command| drop(self.apply(command)));
        for _ in 0..PASSES_PER_TICK {
            let deposed: Vec<BrokerId> = self
                .state()
                .deposed_leaders()
                .map(|(from, _)| from.node.node)
                .collect();
            deposed
                .into_iter()
                .for_each(|node| self.send_heartbeat(node));
            let revision = self.state().revision();
            let mut pass = self.core.pass(self.term).expect("it leads");
            for (session, _) in pass.probes {
                let host = &self.hosts[&session.node.node];
                let listens = host.runs() || host.process == Process::Paused;
                self.core.probed(
                    session,
                    match host.fault {
                        Some(Fault::Firewalled) => ProbeOutcome::Unanswered,
                        _ if listens => ProbeOutcome::Accepted,
                        _ => ProbeOutcome::Refused,
                    },
                );
            }
            if self.is_lossy && !pass.commands.is_empty() && self.random.below(4) == 0 {
                let rest = pass
                    .commands
                    .split_off(self.random.below(pass.commands.len() as u64) as usize);
                if self.random.below(3) > 0 {
                    self.delayed.extend(rest);
                }
            }
            pass.commands
                .into_iter()
                .for_each(|command| drop(self.apply(command)));
            if self.state().revision() == revision {
                return;
            }
        }
    }
}
