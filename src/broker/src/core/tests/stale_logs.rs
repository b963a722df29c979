//! Episodes in which a compacted log meets one that has missed its cleaning.

use placement_model::entity::{BrokerId, Kind};
use placement_model::{Command, MoveRequest};

use super::center::{GROUP, shard_id};
use super::compaction::replay;
use super::disk::{Disk, Stored};
use super::pressure::ensure;
use super::world::{BROKERS, LOAD, SHARDS, STEP_MS, World};
use super::{Checked, Mutation, plant};

/// Long enough for a pass, and for its tombstones to expire and go.
const ABSENCE_MS: u64 = 12_000;

impl World {
    /// Runs an episode in some runs.
    pub(super) fn meet_stale_log(&mut self) -> Checked {
        match self.random.below(8) {
            0 => self.return_from_old_disk(),
            1 => self.offer_stale_patch(),
            2 => self.move_to_old_broker(),
            _ => Ok(()),
        }
    }

    pub(super) fn stored(&self, node: u32, number: u32) -> Stored {
        let platter = self.machines[&node].disk.0.lock();
        let stored = platter.visible.get(&(GROUP.0, number));
        stored.cloned().unwrap_or_default()
    }

    /// The leader of shard 0, and two of its followers.
    fn roles(&self) -> [u32; 3] {
        let shard = self.center.state().shard(shard_id(0)).expect("a shard");
        let leader = shard.leader.expect("a leader").node.0;
        let mut followers = self.isr(0).into_iter().filter(|node| *node != leader);
        let mut next = || followers.next().expect("a follower");
        [leader, next(), next()]
    }

    /// Copies the disk of a follower of shard 0, and runs until that copy is out of date. Returns the roles then.
    fn age_backup(&mut self) -> Result<([u32; 3], Disk), String> {
        self.run(3_000)?;
        self.await_calm()?;
        let backups = Vec::from_iter(self.machines.values().map(|machine| machine.disk.copy()));
        self.run(ABSENCE_MS)?;
        self.await_calm()?;
        let roles = self.roles();
        Ok((roles, backups[roles[1] as usize - 1].clone()))
    }

    fn return_from_old_disk(&mut self) -> Checked {
        let ([_, follower, _], backup) = self.age_backup()?;
        self.restore_disk(follower, backup);
        self.run(1_000)?;
        self.await_calm()
    }

    /// Corrupts a leader while the only replica that answers has returned from an old disk.
    fn offer_stale_patch(&mut self) -> Checked {
        let ([leader, follower, other], backup) = self.age_backup()?;
        self.load = 0;
        self.run(1_000)?;
        self.restore_disk(follower, backup);
        for _ in 0..ABSENCE_MS / STEP_MS {
            if self.machines[&follower].process.is_none() {
                self.run(STEP_MS)?;
            }
        }
        // The leader finds the corruption when it reads its log, before it has the follower start over.
        self.cuts.insert((other, leader), self.now() + 1_500);
        let mut platter = self.machines[&leader].disk.0.lock();
        platter.overwrite((GROUP.0, 0), |stored| {
            let firsts = (stored.start..stored.end() / 4).map(|offset| stored.start_of(offset));
            stored.flipped.extend(Vec::from_iter(firsts));
        });
        drop(platter);
        self.run(10_000)?;
        self.load = LOAD;
        self.await_shards("become whole", World::is_whole)?;
        self.await_calm()
    }

    /// Moves a compacted shard to a broker whose log supports no compaction, and has to be replaced for that.
    fn move_to_old_broker(&mut self) -> Checked {
        self.run(5_000)?;
        self.await_calm()?;
        let [leader, follower, _] = self.roles();
        let is_unused = (0..SHARDS).all(|number| self.stored(BROKERS, number).end() == 0);
        if !is_unused || self.stored(leader, 0).start > 0 || self.history.expires {
            return Ok(());
        }
        self.crash(BROKERS, 0);
        self.machine(BROKERS).disk.0.lock().lacks_compaction = true;
        self.run(8_000)?;
        let shard = self.center.state().shard(shard_id(0)).expect("a shard");
        self.center.apply(Command::StartMove(MoveRequest {
            shard: shard_id(0),
            expected: shard.shard_epoch,
            kind: Kind::Manual,
            from: Some(BrokerId(follower)),
            to: Some(BrokerId(BROKERS)),
            plan: None,
        }));
        self.run(3_000)?;
        ensure(
            self.stored(BROKERS, 0).end() == 0,
            "an old broker has got cleaned records",
        )?;
        ensure(
            self.is_reported("broker 5 cannot compact"),
            "no status names the old broker",
        )?;
        self.recover_compaction();
        self.run(1_000)?;
        self.await_calm()
    }

    /// Whether any broker has this text in its status.
    pub(super) fn is_reported(&self, text: &str) -> bool {
        let processes = self.machines.values().flat_map(|machine| &machine.process);
        let mut statuses = processes.flat_map(|process| process.core.status().shards);
        statuses.any(|status| status.detail.contains(text))
    }
}

fn compacting(seed: u64, min_isr: u8) -> World {
    let mut world = World::new(seed);
    world.compactions.is_active = true;
    world.begin(min_isr, None).unwrap();
    world.run(5_000).unwrap();
    world
}

#[test]
fn dead_replica_holds_back_only_the_tombstones_and_keeps_its_log() {
    assert_eq!(return_after_many_passes(), Ok(()));
    plant(Some(Mutation::SendsWholeGaps));
    assert_eq!(
        return_after_many_passes().unwrap_err(),
        "the replica has lost its log"
    );
}

fn return_after_many_passes() -> Checked {
    let mut world = compacting(0, 2);
    let [leader, follower, _] = world.roles();
    world.crash(follower, u64::MAX);
    let before = world.stored(follower, 0);
    world.run(2 * ABSENCE_MS)?;
    let marks = world.stored(leader, 0).marks;
    assert!(marks.clean > before.end() + 50 && marks.horizon <= before.marks.clean);
    world.machine(follower).resumes_ms = 0;
    world.await_calm()?;
    let mut logs = (0..SHARDS).map(|number| world.stored(follower, number));
    ensure(
        logs.all(|stored| stored.resets == 0),
        "the replica has lost its log",
    )?;
    world.load = 0;
    world.await_shards("get clean", World::is_clean)
}

#[test]
fn nothing_is_compacted_beside_an_old_replica() -> Checked {
    let mut world = World::new(0);
    world.compactions.is_active = true;
    // Broker 1 leads one shard and follows in the others.
    world.machine(1).disk.0.lock().lacks_compaction = true;
    world.begin(2, None)?;
    world.run(ABSENCE_MS)?;
    for (node, number) in (1..=3).flat_map(|node| (0..SHARDS).map(move |number| (node, number))) {
        assert_eq!(world.stored(node, number).marks.if_set(), None);
    }
    assert!(world.is_reported("nothing is compacted, because broker 1 cannot compact"));
    world.crash(1, 0);
    world.machine(1).disk.0.lock().lacks_compaction = false;
    world.load = 0;
    world.await_shards("get clean", World::is_clean)?;
    ensure(!world.is_reported("compact"), "a warning stays")
}

#[test]
fn old_disks_of_both_followers_do_not_stop_the_shard() -> Checked {
    let mut world = compacting(0, 2);
    let [_, one, other] = world.roles();
    let backups = [one, other].map(|node| (node, world.machines[&node].disk.copy()));
    world.run(ABSENCE_MS)?;
    // The other shards would have no replica left.
    (0..SHARDS).for_each(|number| world.transfer(number, world.roles()[0]));
    world.run(1_000)?;
    for (node, backup) in backups {
        world.restore_disk(node, backup);
    }
    world.run(1_000)?;
    world.await_calm()
}

#[test]
fn follower_cleans_although_its_leader_has_forgotten_the_target() -> Checked {
    let mut world = compacting(0, 2);
    world.fail_compactor(3);
    world.run(5_000)?;
    world.load = 0;
    world.run(ABSENCE_MS)?;
    world.set_compaction(None);
    world.run(2_000)?;
    world.recover_compaction();
    world.await_shards("get clean", World::is_clean)
}

#[test]
fn follower_on_a_full_disk_cleans_what_it_has() -> Checked {
    let mut world = compacting(0, 2);
    world.set_compaction(None);
    world.run(5_000)?;
    let [_, follower, _] = world.roles();
    world.machine(follower).disk.0.lock().is_full = true;
    world.run(3_000)?;
    world.set_compaction(Some("1h"));
    world.run(ABSENCE_MS)?;
    let stored = world.stored(follower, 0);
    ensure(
        stored.marks.clean + 10 > stored.end(),
        format!("{:?}", stored.marks),
    )
}

#[test]
fn replica_that_was_never_heard_is_named() -> Checked {
    let mut world = World::new(0);
    world.compactions.is_active = true;
    world
        .cuts
        .extend([1, 2].map(|leader| ((3, leader), u64::MAX)));
    world.begin(2, None)?;
    world.crash(3, u64::MAX);
    world.run(ABSENCE_MS)?;
    ensure(
        world.is_reported("broker 3 has yet to say whether it can compact"),
        "no status says why",
    )
}

/// Whether the replicas have one state after an unclean election of a replica that has missed a pass.
fn agree_after_unclean_election() -> bool {
    let mut world = compacting(0, 2);
    world.crash(3, u64::MAX);
    world.run(ABSENCE_MS).unwrap();
    (1..=2).for_each(|node| world.crash(node, u64::MAX));
    world.run(8_000).unwrap();
    // The history begins anew, so nothing is checked against the old one.
    world.set_compaction(None);
    (world.compactions.is_active, world.history, world.load) = (false, Default::default(), 0);
    world.machine(3).resumes_ms = 0;
    world.recover_uncleanly().unwrap();
    (1..=2).for_each(|node| world.machine(node).resumes_ms = 0);
    world.run(ABSENCE_MS).unwrap();
    (0..SHARDS).all(|number| {
        let [one, two, three] = [1, 2, 3].map(|node| replay(&world.stored(node, number), u64::MAX));
        !three.is_empty() && one == three && two == three
    })
}

#[test]
fn replicas_agree_after_an_unclean_election() {
    assert!(agree_after_unclean_election());
    plant(Some(Mutation::IgnoresBasis));
    assert!(!agree_after_unclean_election());
}
