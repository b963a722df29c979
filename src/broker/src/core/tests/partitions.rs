//! A run with brokers that serve without the center. Each link is cut and healed by itself, in each direction, while
//! the center goes on deciding whatever it can.

use placement_model::entity::{BrokerId, Kind};
use placement_model::{Command, MoveRequest};

use super::Checked;
use super::center::{GROUP, shard_id};
use super::outages::LIMIT_MS;
use super::pressure::ensure;
use super::world::{BROKERS, CENTER, LOAD, SHARDS, STEP_MS, World};

const FAULTS: usize = 25;
/// Longer than a lease, its drift and a probe together.
const FENCE_MS: u64 = 5_500;
/// How often an administrator looks for shards to recover.
const RECOVERY_INTERVAL_MS: u64 = 500;

impl World {
    pub(super) fn play_partitions(&mut self) -> Checked {
        (self.outages.is_active, self.outages.serves_on) = (true, true);
        self.is_elastic = self.random.one_in(5);
        self.states.is_active = !self.is_elastic && self.random.one_in(4);
        self.history.expires = self.states.is_active;
        let min_isr = *self.random.pick(&[1, 2, 2]);
        self.begin(min_isr, Some("7d"))?;
        self.start_producers()?;
        // A basic log would be excluded from its shards, and so could confirm nothing.
        self.upgrade_old_log();
        match self.random.below(10) {
            _ if self.is_elastic => {}
            0 => self.lose_center()?,
            1 => self.lose_center_and_replica()?,
            2 => self.cut_off_leader()?,
            3 | 4 => self.elect_replica_outside_isr()?,
            5 | 6 => self.promote_learner_unseen()?,
            _ => {}
        }
        self.noise = *self.random.pick(&[0, 10, 100]);
        for _ in 0..FAULTS {
            let pause_ms = self.random.exponential(1_500);
            self.run_and_recover(pause_ms)?;
            match self.outages.center_returns_ms {
                None if self.random.one_in(3) => self.cause_fault(min_isr, &mut false),
                _ => self.cut_links(),
            }
        }
        self.recover()?;
        if !self.is_elastic && self.random.one_in(10) {
            self.delete_unseen()?;
        }
        Ok(())
    }

    pub(super) fn run_and_recover(&mut self, time_ms: u64) -> Checked {
        for _ in 0..time_ms / RECOVERY_INTERVAL_MS {
            self.run(RECOVERY_INTERVAL_MS)?;
            self.recover_harmlessly();
        }
        self.run(time_ms % RECOVERY_INTERVAL_MS)
    }

    /// Cuts the link from `one` to `other`, the opposite one, or both. Each heals at a time of its own.
    fn cut_some(&mut self, one: u32, other: u32) {
        let directions = [(one, other), (other, one)];
        let spared = self.random.index(2 * directions.len());
        for (index, link) in directions.into_iter().enumerate() {
            let until_ms = self.now() + self.random.below(15_000);
            if index != spared {
                self.cut(link.0, link.1, until_ms);
                self.trace
                    .push(format!("{}: cut {link:?} until {until_ms}", self.now()));
            }
        }
    }

    pub(super) fn cut_links(&mut self) {
        let id = shard_id(self.pick_shard());
        let shard = self.center.state().shard(id).expect("a shard").clone();
        let nodes = Vec::from_iter(shard.slots().iter().map(|slot| slot.node.0));
        let leader = shard.leader.map_or(nodes[0], |leader| leader.node.0);
        let node = *self.random.pick(&nodes);
        match self.random.below(10) {
            0 => {
                let until_ms = self.now() + self.random.below(15_000);
                self.outages.center_returns_ms = Some(until_ms);
                self.trace
                    .push(format!("{}: center down until {until_ms}", self.now()));
            }
            1 => (1..=BROKERS).for_each(|node| self.cut_some(node, CENTER)),
            2 => nodes
                .iter()
                .filter(|other| **other != node)
                .for_each(|other| self.cut_some(*other, CENTER)),
            3..=5 => self.cut_some(leader, CENTER),
            6 => self.cut_some(node, CENTER),
            _ if node == leader => {
                let until_ms = self.now() + self.random.below(8_000);
                self.pause(node, until_ms);
                self.trace
                    .push(format!("{}: pause {node} until {until_ms}", self.now()));
            }
            _ => self.cut_some(leader, node),
        }
    }

    /// Cuts both directions between `one` and each of `others`, until the cuts are cleared.
    pub(super) fn separate(&mut self, one: u32, others: impl IntoIterator<Item = u32>) {
        for other in others {
            self.cuts
                .extend([((one, other), u64::MAX), ((other, one), u64::MAX)]);
        }
    }

    /// The ISR of shard 0, with its leader first.
    pub(super) fn leader_and_followers(&self) -> Vec<u32> {
        let shard = self.center.state().shard(shard_id(0)).expect("a shard");
        let mut isr = self.isr(0);
        isr.sort_by_key(|node| !shard.is_led_by(BrokerId(*node)));
        isr
    }

    pub(super) fn leader_epochs(&self) -> Vec<u64> {
        let shards = self.center.state().numbered(GROUP);
        shards.map(|(_, shard)| shard.leader_epoch).collect()
    }

    /// Waits until no move or transfer is under way.
    pub(super) fn settle(&mut self) -> Checked {
        self.await_calm()?;
        self.run(3_000)?;
        self.await_calm()
    }

    /// Stops the center, or has it hear no broker. No request fails or waits, neither then nor afterwards.
    fn lose_center(&mut self) -> Checked {
        self.settle()?;
        let epochs = self.leader_epochs();
        (self.outages.refused, self.outages.confirmed) = (0, 0);
        self.history.slowest_ms.clear();
        self.history.unknown.clear();
        let until_ms = self.now() + self.random.between(10_000, 20_000);
        if self.random.one_in(2) {
            self.outages.center_returns_ms = Some(until_ms);
        } else {
            for node in 1..=BROKERS {
                self.cuts
                    .insert((node, CENTER), until_ms + self.random.below(4_000));
            }
        }
        self.run(until_ms + 10_000 - self.now())?;
        ensure(self.outages.confirmed > 0, "no answer without the center")?;
        ensure(
            self.outages.refused == 0 && self.history.unknown.is_empty(),
            "a request fails without the center",
        )?;
        let slowest_ms = self.history.slowest_ms.values().max();
        ensure(
            slowest_ms < Some(&1_000),
            "an append waits without the center",
        )?;
        ensure(
            self.leader_epochs() == epochs,
            "the center has changed a leader on its return",
        )
    }

    /// Pauses a follower while the center is down. Appends and reads are refused until the follower goes on.
    fn lose_center_and_replica(&mut self) -> Checked {
        self.settle()?;
        let nodes = self.leader_and_followers();
        self.outages.center_returns_ms = Some(u64::MAX);
        self.run(FENCE_MS)?;
        self.machine(nodes[1]).resumes_ms = u64::MAX;
        self.run(5_000)?;
        let log_end = |world: &World| {
            let process = world.machines[&nodes[0]].process.as_ref();
            process.map(|process| process.core.replicas[&(GROUP.0, 0)].log.end())
        };
        let stalled_end = log_end(self);
        self.run(5_000)?;
        ensure(
            log_end(self) == stalled_end,
            "appends pile up behind a dead replica",
        )?;
        let id = crate::ShardId {
            group: GROUP.0,
            number: 0,
        };
        let process = self.machine(nodes[0]).process.as_mut().expect("it runs");
        let core = &mut process.core;
        let start = core.replicas[&(GROUP.0, 0)].log.start();
        let old = core.answer(id, |core, authority| {
            core.read_stored(id, start, 1, authority)
        });
        let held = old.ticket.map(|ticket| (ticket, None));
        process.answers.extend(held);
        ensure(
            old.result.is_err() || old.ticket.is_some(),
            "records are read although a replica may know that the topic is deleted",
        )?;
        let seen_end = self.history.end(0);
        self.machine(nodes[1]).resumes_ms = 0;
        self.run(4_000)?;
        ensure(
            self.history.end(0) > seen_end,
            "the shard stays down after its replica has returned",
        )?;
        self.outages.center_returns_ms = Some(0);
        Ok(())
    }

    /// Cuts a leader off from the center alone. Its followers tell it of its successor.
    fn cut_off_leader(&mut self) -> Checked {
        self.settle()?;
        let old = self.leader_and_followers()[0];
        self.separate(CENTER, [old]);
        self.run(2 * FENCE_MS)?;
        let new = self.leader_and_followers()[0];
        let core = &self.machines[&old].process.as_ref().expect("it runs").core;
        let id = crate::ShardId {
            group: GROUP.0,
            number: 0,
        };
        ensure(
            new != old && core.successor(id) == Some(new),
            "the old leader does not know its successor",
        )?;
        ensure(
            core.is_cut_off(),
            "the old leader takes the center for down",
        )?;
        self.cuts.clear();
        Ok(())
    }

    /// Cuts the ISR of shard 0 off from the center, once `outsider` has all records that were written under a lease.
    /// An unclean election then chooses the outsider, of which the old leader hears nothing.
    fn recover_with(&mut self, outsider: u32, isr: &[u32]) -> Checked {
        let lease_end_ms = self.machines[&isr[0]]
            .process
            .as_ref()
            .expect("it runs")
            .lease_end_ms;
        self.load = 0;
        self.run((lease_end_ms + 5 * STEP_MS).saturating_sub(self.now()))?;
        self.separate(outsider, isr.iter().copied());
        self.load = 4 * LOAD;
        self.run(1_000)?;
        self.load = LOAD;
        self.run_and_recover(2 * FENCE_MS)?;
        self.cuts.clear();
        Ok(())
    }

    fn elect_replica_outside_isr(&mut self) -> Checked {
        self.settle()?;
        let mut isr = self.leader_and_followers();
        let outsider = isr.pop().expect("a follower");
        self.separate(outsider, [isr[0]]);
        self.run(4_000)?;
        self.cuts.clear();
        self.separate(CENTER, isr.iter().copied());
        self.recover_with(outsider, &isr)
    }

    /// Has the center promote a learner, while its layouts no longer reach the ISR.
    fn promote_learner_unseen(&mut self) -> Checked {
        self.settle()?;
        let isr = self.leader_and_followers();
        let Some(learner) = (1..=BROKERS).find(|node| !isr.contains(node)) else {
            return Ok(());
        };
        self.separate(learner, [isr[0]]);
        let shard = self.center.state().shard(shard_id(0)).expect("a shard");
        self.center.apply(Command::StartMove(MoveRequest {
            shard: shard_id(0),
            expected: shard.shard_epoch,
            kind: Kind::Manual,
            from: Some(BrokerId(isr[1])),
            to: Some(BrokerId(learner)),
            plan: None,
        }));
        self.run(500)?;
        self.cuts.clear();
        // The leader's report gets no response, but may reach the center late.
        self.separate(CENTER, isr.iter().copied());
        self.recover_with(learner, &isr)
    }

    /// Deletes the group while its leaders are cut off from the center. They stop as soon as a follower has heard of
    /// that, and otherwise at the time limit.
    fn delete_unseen(&mut self) -> Checked {
        self.settle()?;
        self.load = LOAD;
        let shards = self.center.state().numbered(GROUP);
        let leaders = Vec::from_iter(shards.filter_map(|(_, shard)| Some(shard.leader?.node.0)));
        let is_heard =
            (0..SHARDS).all(|number| self.isr(number).iter().any(|node| !leaders.contains(node)));
        self.separate(CENTER, leaders);
        self.center.apply(Command::DeleteGroup { group: GROUP });
        self.run(FENCE_MS + if is_heard { 0 } else { LIMIT_MS })?;
        let before = (self.outages.acknowledged, self.outages.confirmed);
        self.run(3_000)?;
        ensure(
            (self.outages.acknowledged, self.outages.confirmed) == before,
            "a deleted shard still serves",
        )
    }
}
