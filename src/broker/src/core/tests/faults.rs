//! A run: random faults that overlap, and then a time without any, in which every shard must recover.

use placement_model::entity::{BrokerId, ConfigScope, Kind, Policy};
use placement_model::{Command, ConfigChange, GroupChange, MoveRequest};

use super::Checked;
use super::center::{CLUSTER, GROUP, shard_id};
use super::disk::Disk;
use super::world::{BROKERS, CENTER, LOAD, World, WrongClock};

const FAULTS: usize = 25;
const RECOVERY_SECONDS: usize = 120;
const DAY_MS: i64 = 86_400_000;

impl World {
    pub(super) fn play(&mut self) -> Checked {
        let min_isr = *self.random.pick(&[1, 2, 2, 2]);
        self.history.expires = self.random.one_in(3);
        let is_basic =
            self.random.one_in(4) && !self.states.is_active && !self.compactions.is_active;
        for machine in self.machines.values() {
            machine.disk.0.lock().is_basic = is_basic;
        }
        self.states.is_active |=
            !is_basic && !self.is_elastic && !self.compactions.is_active && self.random.one_in(3);
        let retention = if self.history.expires { "5s" } else { "7d" };
        self.history.expires |= self.states.is_active;
        self.begin(min_isr, Some(retention))?;
        match self.random.below(20) {
            4 | 5 => self.change_in_order()?,
            _ if self.is_elastic => {}
            0 | 1 => self.firewall_idle_leader()?,
            2 | 3 => self.fill_disks_and_restart()?,
            9 if self.states.is_active => self.slow_one_follower()?,
            _ if is_basic || self.history.expires || self.compactions.is_active => {}
            6 | 7 => self.overload()?,
            8 => self.catch_up_with_slow_syncs()?,
            9 => self.slow_one_follower()?,
            10 => self.send_large_record_slowly()?,
            _ => {}
        }
        if !is_basic {
            self.start_producers()?;
        }
        match self.random.below(20) {
            _ if is_basic || self.is_elastic => {}
            0 | 1 => self.restore_center()?,
            2 | 3 => self.share_wrong_clock()?,
            _ if !self.states.is_active => {}
            4..=6 => self.interrupt_snapshots()?,
            7 | 8 => self.shrink_state()?,
            9 | 10 => self.lose_segment_everywhere()?,
            11 | 12 => self.elect_empty_replica()?,
            13 | 14 => self.stop_leader_beside_rebuilding_follower()?,
            15..=17 => self.send_snapshot_to_follower()?,
            _ => {}
        }
        if self.compactions.is_active {
            self.meet_stale_log()?;
        }
        self.noise = *self.random.pick(&[0, 10, 100]);
        // With a minimum ISR of two, each record has two replicas, so one replica may be destroyed in a run.
        let mut may_destroy = min_isr > 1;
        for _ in 0..FAULTS {
            let pause_ms = self.random.exponential(1_500);
            self.run(pause_ms)?;
            self.cause_fault(min_isr, &mut may_destroy);
        }
        self.recover()
    }

    pub(super) fn configure(&mut self, broker: Option<u32>, name: &str, value: Option<&str>) {
        let scope = ConfigScope {
            cluster: CLUSTER,
            node: broker.map(BrokerId),
        };
        self.center.apply(Command::SetConfig(ConfigChange {
            scope,
            expected: None,
            values: vec![(name.to_owned(), value.map(str::to_owned))],
        }));
    }

    pub(super) fn set_policy(&mut self, min_isr: u8, replicas: u8) {
        self.center.apply(Command::UpdateGroup(GroupChange {
            group: GROUP,
            policy: Some(Policy {
                min_isr,
                replicas,
                ..Policy::default()
            }),
            ..GroupChange::default()
        }));
    }

    pub(super) fn crash(&mut self, node: u32, until_ms: u64) {
        let draw = self.random.bits();
        let machine = self.machine(node);
        let process = machine.process.take();
        machine.resumes_ms = until_ms;
        machine.disk.0.lock().crash(draw);
        self.crashes
            .ended
            .extend(process.map(|process| process.member));
    }

    pub(super) fn cause_fault(&mut self, min_isr: u8, may_destroy: &mut bool) {
        let id = shard_id(self.pick_shard());
        let shard = self.center.state().shard(id).expect("a shard").clone();
        let node = self.random.pick(shard.slots()).node.0;
        let other = 1 + self.random.below(BROKERS.into()) as u32;
        let until_ms = self.now() + self.random.below(8_000);
        let name = match self.random.below(28) {
            _ if self.compactions.is_active && self.random.one_in(5) => {
                self.disturb_compaction(node, may_destroy)
            }
            _ if self.versions.outcome.is_some() && self.random.one_in(4) => {
                self.disturb_versions(node)
            }
            20..=25
                if self.compactions.is_active
                    && self.random.one_in(3)
                    && std::mem::take(may_destroy) =>
            {
                self.flip_bits(id.number);
                "corruption"
            }
            0..=1 => {
                self.fail(node, until_ms);
                "crash"
            }
            2 if self.random.one_in(3) => {
                (1..=BROKERS).for_each(|node| self.fail(node, 0));
                "power loss"
            }
            3..=4 => {
                self.pause(node, until_ms);
                "pause"
            }
            5..=7 => {
                self.cut(node, other, until_ms);
                "cut"
            }
            8..=9 => {
                self.cut(node, CENTER, until_ms);
                "cut from the center"
            }
            10..=12 => {
                self.center.apply(Command::StartMove(MoveRequest {
                    shard: id,
                    expected: shard.shard_epoch,
                    kind: Kind::Manual,
                    from: Some(BrokerId(node)),
                    to: Some(BrokerId(other)),
                    plan: None,
                }));
                "move"
            }
            13 => {
                self.center.elect();
                "election"
            }
            14..=15 => {
                self.machine(node).sync_ms = *self.random.pick(&[0, 50, 400]);
                "slow disk"
            }
            16 => {
                self.machines.iter().for_each(|(id, machine)| {
                    machine.disk.0.lock().is_full = *id == node && other > 2
                });
                "full disk"
            }
            17 => {
                let now = self.now();
                self.machine(node)
                    .process
                    .iter_mut()
                    .for_each(|process| _ = process.stopping_ms.get_or_insert(now));
                "restart"
            }
            18 if std::mem::take(may_destroy) => {
                self.fail(node, until_ms);
                self.machine(node).disk = Disk::default();
                self.machine(node).is_wiped = true;
                "new disk"
            }
            19 if std::mem::take(may_destroy) => {
                self.flip_bits(id.number);
                "corruption"
            }
            20 => {
                let rate = if self.has_large_records {
                    "50000000"
                } else {
                    "15000"
                };
                self.configure(Some(other), placement_model::COPY_RATE, Some(rate));
                "copy rate"
            }
            21 => {
                let min_isr = min_isr + self.random.below(2) as u8;
                let replicas = 3 + self.random.below(2) as u8;
                self.set_policy(min_isr, replicas);
                "policy"
            }
            22..=23 => {
                self.set_wrong_clock(node, until_ms);
                "wrong clock"
            }
            24..=25 => {
                self.load = if self.load == 0 || other > 2 { LOAD } else { 0 };
                "load"
            }
            _ => {
                self.center.apply(Command::TransferLeader {
                    shard: id,
                    to: Some(BrokerId(node)),
                    expected: None,
                });
                "transfer"
            }
        };
        self.trace.push(format!(
            "{}: {name} {node}/{other} shard {} until {until_ms}",
            self.now(),
            id.number
        ));
    }

    /// Makes a clock wrong. In one run that is either the center's clock or any of the brokers' clocks, never both.
    fn set_wrong_clock(&mut self, broker: u32, until_ms: u64) {
        let is_center = self.wrong_clocks.contains_key(&CENTER)
            || self.wrong_clocks.is_empty() && self.random.one_in(4);
        let clock = WrongClock {
            offset_ms: self.random.pick(&[-8, 1, 8]) * DAY_MS,
            until_ms: *self.random.pick(&[until_ms, until_ms, u64::MAX]),
        };
        self.wrong_clocks
            .insert(if is_center { CENTER } else { broker }, clock);
    }

    /// Corrupts committed records on the in-sync replicas, and leaves one good copy of each. A log that cannot repair
    /// needs one replica without any corrupt record.
    fn flip_bits(&mut self, number: u32) {
        let shard = self
            .center
            .state()
            .shard(shard_id(number))
            .expect("a shard");
        let mut nodes = Vec::from_iter(shard.isr().map(|node| node.0));
        let end = self.history.end(number);
        // Corrupt nothing while the shard has a surplus replica. The leader may have read its log for the last time
        // before that replica goes.
        let wanted = self
            .center
            .state()
            .group(GROUP)
            .expect("a group")
            .policy
            .replicas;
        if nodes.len() < 2 || end == 0 || shard.replicas().count() > wanted.into() {
            return;
        }
        if self.compactions.is_active {
            self.random.shuffle(&mut nodes);
        }
        let is_basic = self.machine(nodes[0]).disk.0.lock().is_basic;
        for _ in 0..if is_basic { 1 } else { 4 } {
            // A lost segment has consecutive records.
            let previous = self
                .history
                .flipped
                .last()
                .filter(|(shard, _)| *shard == number && self.random.one_in(2));
            let offset = match previous {
                Some((_, previous)) => (previous + 3).min(end - 1),
                None if self.states.is_active => end - 1 - self.random.below(end.min(60)),
                None => self.random.below(end),
            };
            let offset = nodes.iter().fold(offset, |offset, node| {
                let platter = self.machines[node].disk.0.lock();
                platter
                    .visible
                    .get(&(GROUP.0, number))
                    .map_or(offset, |stored| stored.start_of(offset))
            });
            if self.history.flipped.contains(&(number, offset)) {
                continue;
            }
            self.history.flipped.push((number, offset));
            // A corrupt gap takes many offsets with it, so one replica has to stay intact.
            if !self.compactions.is_active {
                self.random.shuffle(&mut nodes);
            }
            let victims = if is_basic {
                1
            } else {
                1 + self.random.index(nodes.len() - 1)
            };
            for node in &nodes[..victims] {
                let mut platter = self.machines[node].disk.0.lock();
                platter.overwrite((GROUP.0, number), |stored| {
                    _ = stored.flipped.insert(stored.start_of(offset))
                });
            }
        }
    }

    /// Lowers a min ISR that needs every replica, as the manual asks for a log that cannot be patched. Such a replica
    /// has to leave the ISR to be copied anew, and no leader stops its shard's writes for that.
    fn allow_copies(&mut self) {
        let group = self.center.state().group(GROUP).expect("a group");
        let mut policy = group.policy.clone();
        let mut machines = self.machines.values();
        if policy.min_isr == policy.replicas
            && machines.any(|machine| machine.disk.0.lock().is_basic)
        {
            policy.min_isr -= 1;
            self.center.apply(Command::UpdateGroup(GroupChange {
                group: GROUP,
                policy: Some(policy),
                ..GroupChange::default()
            }));
        }
    }

    pub(super) fn recover(&mut self) -> Checked {
        self.recover_and_check(|_| Ok(()))
    }

    /// Ends the faults, and checks the recovery. `check` runs once the shards take writes again.
    pub(super) fn recover_and_check(&mut self, check: fn(&mut World) -> Checked) -> Checked {
        self.noise = 0;
        self.load = LOAD;
        self.cuts.clear();
        self.upgrade_old_log();
        self.recover_compaction();
        self.recover_versions();
        for machine in self.machines.values_mut() {
            machine.resumes_ms = 0;
            machine.sync_ms = 0;
            machine.disk.0.lock().is_full = false;
        }
        self.elastic.is_recovering = true;
        let ends = Vec::from_iter(
            (0..self.center.state().next_number(GROUP)).map(|shard| self.history.end(shard)),
        );
        for _ in 0..RECOVERY_SECONDS {
            self.run(1_000)?;
            if self.center.state().unhealthy_shards().len() == 0
                && self.center.state().numbered(GROUP).all(|(number, shard)| {
                    let end = ends.get(number as usize).copied().unwrap_or(0);
                    let is_sealed = shard
                        .lineage
                        .as_ref()
                        .is_some_and(|lineage| lineage.is_sealed());
                    (is_sealed || self.history.end(number) > end + 10)
                        && (!self.is_elastic || self.elastic.consumers.delivered(number) >= end)
                })
            {
                self.await_shards("serve all records", World::serves_all)?;
                self.await_shards("expire", |world, number| {
                    let end = ends.get(number as usize).copied().unwrap_or(0);
                    !world.history.expires || world.has_freed(number, end)
                })?;
                self.await_producers()?;
                check(self)?;
                self.await_shards("take the newest commands", World::has_risen)?;
                self.await_shards("apply", World::has_applied)?;
                self.load = 0;
                self.allow_copies();
                self.await_shards("become whole", World::is_whole)?;
                self.await_clean()?;
                self.await_shards("free their disks", World::is_bounded)?;
                self.await_shards("respond alike to producers", World::responds_alike)?;
                return self.check_last(usize::MAX);
            }
        }
        let state = self.center.state();
        Err(format!(
            "no recovery: {:?}, {:?}",
            self.center.0.intents(CLUSTER),
            Vec::from_iter(
                state
                    .unhealthy_shards()
                    .map(|id| (id.number, state.shard(id)))
            )
        ))
    }
}
