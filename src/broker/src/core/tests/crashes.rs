//! A run in which crashes leave their signs, and in which each link also gives those signs while both its ends run.

use std::collections::BTreeMap;

use placement_client::cluster::IsrMember;
use placement_model::Session;
use placement_model::entity::BrokerId;
use placement_model::unlogged::crashes::{CrashReport, CrashSign, CrashedPeer};

use super::Checked;
use super::center::{GROUP, node_key, session, shard_id};
use super::pressure::ensure;
use super::world::{BROKERS, CENTER, LOAD, SHARDS, World};

const FAULTS: usize = 15;
/// The time within which a crash must be dealt with.
const FAILOVER_MS: u64 = 1_000;

#[derive(Default)]
pub(super) struct Crashes {
    /// Whether the crashes of this run leave signs.
    pub(super) is_active: bool,
    pub(super) always_confirms: bool,
    /// The processes that have ended, whose connections have yet to close.
    pub(super) ended: Vec<IsrMember>,
    /// Until when the port of each running broker refuses the center's probes.
    refuses_until: BTreeMap<u32, u64>,
    /// The brokers that have a clone, which tries to register until this time and then hangs.
    cloned_until: BTreeMap<u32, u64>,
}

impl World {
    pub(super) fn play_crashes(&mut self) -> Checked {
        (self.outages.is_active, self.crashes.is_active) = (true, true);
        self.outages.serves_on = self.random.one_in(2);
        self.crashes.always_confirms = !self.random.one_in(4);
        self.is_elastic = self.random.one_in(6);
        self.states.is_active = !self.is_elastic && self.random.one_in(6);
        self.history.expires = self.states.is_active;
        let min_isr = *self.random.pick(&[1, 2, 2]);
        self.begin(min_isr, Some("7d"))?;
        self.start_producers()?;
        self.upgrade_old_log();
        match self.random.below(10) {
            _ if self.is_elastic || self.states.is_active => {}
            0 => self.kill_broker()?,
            1 => self.kill_and_restart_broker()?,
            2 => self.firewall_leader_and_kill_it()?,
            3 => self.restart_shared_proxy()?,
            4 if self.crashes.always_confirms => self.repeat_false_signs()?,
            5 | 6 => self.fail_over_unseen()?,
            _ => {}
        }
        self.noise = *self.random.pick(&[0, 10, 100]);
        for _ in 0..FAULTS {
            let pause_ms = self.random.exponential(1_500);
            self.run_and_recover(pause_ms)?;
            match self.random.below(4) {
                0 if self.outages.center_returns_ms.is_none() => {
                    self.cause_fault(min_isr, &mut false)
                }
                1 => self.cut_links(),
                _ => self.give_false_signs(),
            }
        }
        self.crashes.cloned_until.clear();
        self.recover()
    }

    pub(super) fn member(&self, node: u32) -> Option<IsrMember> {
        let epoch = self.center.state().broker(node_key(node))?.epoch;
        Some(IsrMember { node, epoch })
    }

    fn send_sign(&self, sign: CrashSign) {
        self.center.0.record_crash_sign(&sign).expect("it leads");
    }

    /// Closes the connection between `subject` and `observer`, whose probe is then refused until `until_ms`.
    pub(super) fn reject(&mut self, observer: u32, subject: IsrMember, until_ms: u64) {
        if observer == CENTER {
            self.crashes.refuses_until.insert(subject.node, until_ms);
            self.send_sign(CrashSign::Disconnected(vec![session(subject)]));
        } else if let Some(process) = self
            .machine(observer)
            .process
            .as_mut()
            .filter(|_| observer != subject.node)
        {
            process.core.record_crash(subject);
        }
    }

    /// Has a running broker look crashed on some of its links, which a firewall may also cut.
    fn give_false_signs(&mut self) {
        let id = shard_id(self.pick_shard());
        let shard = self.center.state().shard(id).expect("a shard").clone();
        let any = self.random.pick(shard.slots()).node;
        let node = shard
            .leader
            .map(|leader| leader.node)
            .filter(|_| !self.random.one_in(3))
            .unwrap_or(any)
            .0;
        let Some(subject) = self.member(node) else {
            return;
        };
        for observer in (CENTER..=BROKERS).filter(|observer| *observer != node) {
            let until_ms = self.now() + self.random.below(8_000);
            let is_cut = !self.random.one_in(4);
            match self.random.below(if observer == CENTER { 12 } else { 5 }) {
                0 => continue,
                1 if observer != CENTER => {
                    // This broker and the subject go on with the layouts that they have.
                    self.cuts.extend([
                        ((observer, CENTER), until_ms),
                        ((CENTER, observer), until_ms),
                    ]);
                    continue;
                }
                2 => self.reject(node, self.member(observer).unwrap_or(subject), until_ms),
                _ => {}
            }
            if is_cut {
                self.cuts
                    .extend([((observer, node), until_ms), ((node, observer), until_ms)]);
            }
            self.reject(observer, subject, until_ms);
            self.trace.push(format!(
                "{}: {node} rejects {observer} until {until_ms}, cut: {is_cut}",
                self.now()
            ));
        }
        if self.random.one_in(4) {
            self.crashes.cloned_until.insert(node, self.now() + 2_000);
            self.trace.push(format!("{}: clone of {node}", self.now()));
        }
    }

    /// Says that a new process has a broker's directory, before that process registers.
    pub(super) fn announce_restart(&mut self, node: u32) {
        if let Some(old) = self
            .member(node)
            .filter(|_| self.crashes.is_active && !self.machines[&node].is_wiped)
        {
            self.send_sign(CrashSign::Restarted(session(old)));
        }
    }

    pub(super) fn answer_crash_probes(&mut self, probes: &[(Session, Vec<String>)]) {
        for (broker, _) in probes {
            let node = broker.node.node.0;
            let machine = &self.machines[&node];
            if machine.process.is_none() && !machine.is_dark
                || self.crashes.refuses_until.get(&node) > Some(&self.now())
            {
                self.center.0.record_refusal(*broker);
            }
        }
    }

    /// Closes the connections of the processes that have ended, registers the clones, and sends the brokers' reports.
    pub(super) fn step_crashes(&mut self) {
        let (now, ended) = (self.now(), std::mem::take(&mut self.crashes.ended));
        if !self.crashes.is_active {
            return;
        }
        for (subject, observer) in ended
            .into_iter()
            .flat_map(|subject| (CENTER..=BROKERS).map(move |observer| (subject, observer)))
        {
            if !self.is_cut(subject.node, observer) {
                self.reject(observer, subject, now);
            }
        }
        for node in 1..=BROKERS {
            if self.outages.center_returns_ms.is_none()
                && self.crashes.cloned_until.get(&node) > Some(&now)
            {
                self.announce_restart(node);
                if self
                    .center
                    .register(node, true, self.outages.labels())
                    .is_some()
                {
                    self.crashes.cloned_until.remove(&node);
                }
            }
            let machine = &self.machines[&node];
            let Some(process) = machine
                .process
                .as_ref()
                .filter(|_| machine.resumes_ms <= now && self.reaches_center(node))
            else {
                continue;
            };
            if process.has_ended {
                self.crash(node, now);
                continue;
            }
            let report = |peers: Vec<placement_client::broker::CrashedPeer>| CrashReport {
                reporter: session(process.member),
                revision: process.core.context.revision,
                crashed: Vec::from_iter(peers.into_iter().map(|peer| CrashedPeer {
                    node: BrokerId(peer.member.node),
                    epoch: peer.member.epoch,
                    always_confirms: peer.always_confirms,
                })),
            };
            let crashed = report(process.core.crashed_peers());
            if !crashed.crashed.is_empty() {
                self.send_sign(CrashSign::Reported(crashed));
            }
            if self.silences.watchers.contains(&node) {
                self.send_sign(CrashSign::Silent(report(process.core.silent_peers())));
            }
        }
    }

    /// The shards that a broker leads.
    fn led_by(&self, node: u32) -> Vec<u32> {
        let shards = self.center.state().numbered(GROUP);
        shards
            .filter(|(_, shard)| shard.is_led_by(BrokerId(node)))
            .map(|(number, _)| number)
            .collect()
    }

    /// Checks that all shards take writes within [`FAILOVER_MS`], except that those in `waiting` get no new leader.
    fn await_writes(&mut self, waiting: &[u32]) -> Checked {
        self.load = 4 * LOAD;
        self.run(FAILOVER_MS / 5)?;
        let ends = Vec::from_iter((0..SHARDS).map(|number| self.history.end(number)));
        self.run(FAILOVER_MS)?;
        self.load = LOAD;
        (0..SHARDS).try_for_each(|number| {
            let has_grown = self.history.end(number) > ends[number as usize];
            ensure(
                has_grown != waiting.contains(&number),
                format!("after a crash, shard {number} takes writes: {has_grown}"),
            )
        })
    }

    /// The shards that must wait for the lease of a broker if that crashes now.
    fn waiting_for(&self, node: u32) -> Vec<u32> {
        if self.crashes.always_confirms {
            Vec::new()
        } else {
            self.led_by(node)
        }
    }

    fn kill_broker(&mut self) -> Checked {
        self.settle()?;
        let node = self.leader_and_followers()[0];
        let waiting = self.waiting_for(node);
        self.crash(node, self.now() + 6_000);
        self.await_writes(&waiting)
    }

    fn kill_and_restart_broker(&mut self) -> Checked {
        self.settle()?;
        let node = self.leader_and_followers()[0];
        let waiting = self.waiting_for(node);
        self.crash(node, 0);
        self.await_writes(&waiting)?;
        ensure(
            self.machines[&node].process.is_some(),
            "a restarted broker waits for its lease",
        )
    }

    /// A leader whose firewall rejects all its followers keeps one that can succeed it.
    fn firewall_leader_and_kill_it(&mut self) -> Checked {
        self.settle()?;
        let isr = self.leader_and_followers();
        self.separate(isr[0], isr[1..].iter().copied());
        for follower in &isr[1..] {
            let subject = self.member(*follower).expect("a broker");
            self.reject(isr[0], subject, 0);
        }
        self.run(FAILOVER_MS)?;
        self.crash(isr[0], u64::MAX);
        self.cuts.clear();
        self.await_shards("outlive their firewalled leader", World::serves_all)?;
        self.machine(isr[0]).resumes_ms = 0;
        Ok(())
    }

    /// Has a broker look crashed to everyone for a second.
    fn reject_everyone(&mut self, node: u32) {
        let (subject, until_ms) = (
            self.member(node).expect("a broker"),
            self.now() + FAILOVER_MS,
        );
        for observer in (CENTER..=BROKERS).filter(|observer| *observer != node) {
            self.cuts.insert((node, observer), until_ms);
            self.reject(observer, subject, until_ms);
        }
    }

    /// A proxy in front of two brokers restarts, and a third one reports them.
    fn restart_shared_proxy(&mut self) -> Checked {
        self.settle()?;
        let epochs = self.leader_epochs();
        let isr = self.leader_and_followers();
        isr[..2].iter().for_each(|node| self.reject_everyone(*node));
        self.run(2 * FAILOVER_MS)?;
        ensure(
            self.leader_epochs() == epochs,
            "a proxy has caused elections",
        )
    }

    /// A firewall hides a leader from the center and from one follower, while the leader's lease goes on. A leader that
    /// always confirms still reaches the other follower, which hears nothing new either. Any other leader has a clone.
    fn fail_over_unseen(&mut self) -> Checked {
        self.settle()?;
        let isr = self.leader_and_followers();
        let subject = self.member(isr[0]).expect("a broker");
        self.separate(isr[0], [CENTER, isr[1]]);
        if self.crashes.always_confirms {
            self.separate(CENTER, [isr[2]]);
        } else {
            // A follower that it reaches would tell it of its successor.
            self.separate(isr[0], isr[2..].iter().copied());
        }
        for observer in [CENTER, isr[1]] {
            self.reject(observer, subject, self.now() + FAILOVER_MS);
        }
        if !self.crashes.always_confirms {
            // A clone that registers at once stays in the ISRs, where it stalls the commits of any successor.
            self.announce_restart(isr[0]);
            self.run(FAILOVER_MS)?;
            let until_ms = self.now() + FAILOVER_MS;
            self.crashes.cloned_until.insert(isr[0], until_ms);
        }
        self.run(4 * FAILOVER_MS)?;
        self.cuts.clear();
        Ok(())
    }

    /// Only the first false sign costs a broker its leaderships.
    fn repeat_false_signs(&mut self) -> Checked {
        self.settle()?;
        let node = self.leader_and_followers()[0];
        self.reject_everyone(node);
        self.run(FAILOVER_MS / 2)?;
        ensure(self.led_by(node).is_empty(), "the signs have had no effect")?;
        self.run(FAILOVER_MS)?;
        self.settle()?;
        self.center.apply(placement_model::Command::TransferLeader {
            shard: shard_id(0),
            to: Some(BrokerId(node)),
            expected: None,
        });
        self.settle()?;
        let led = self.led_by(node);
        self.reject_everyone(node);
        self.run(2 * FAILOVER_MS)?;
        ensure(
            !led.is_empty() && led.iter().all(|number| self.led_by(node).contains(number)),
            "false signs cause one failover after another",
        )
    }
}

#[test]
fn handover_does_not_wait_for_a_follower_that_has_left_on_a_false_sign() {
    let transfer = |world: &mut World, number, to| {
        let (shard, to) = (shard_id(number), Some(BrokerId(to)));
        world
            .center
            .apply(placement_model::Command::TransferLeader {
                shard,
                to,
                expected: None,
            });
    };
    let mut world = World::new(0);
    world.begin(2, None).unwrap();
    world.run(FAILOVER_MS).unwrap();
    // Broker 2 thus goes on sending positions to broker 1.
    transfer(&mut world, 1, 1);
    world.run(FAILOVER_MS).unwrap();
    world.load = 5 * LOAD;
    world.separate(1, [2]);
    world.run(FAILOVER_MS / 2).unwrap();
    let leader = world.member(1).unwrap();
    world.reject(2, leader, 0);
    transfer(&mut world, 0, 3);
    world.run(FAILOVER_MS / 5).unwrap();
    world.cuts.clear();
    world.run(2 * FAILOVER_MS).unwrap();
    let shard = world.center.state().shard(shard_id(0)).unwrap();
    assert_eq!(
        shard.acting_leader().map(|leader| leader.node),
        Some(BrokerId(3))
    );
}
