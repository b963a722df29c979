//! A run in which whole racks and sites go down, with the center or without. Their hosts fail at once or one after
//! another, each loudly or silently, and return in any order, some from a snapshot of their disk.
//!
//! A record may be lost only in the cases that docs/reference/failover.md lists under "After an outage". The run then
//! ends, since its history no longer holds.

use std::collections::{BTreeMap, BTreeSet};

use placement_model::entity::{BrokerId, Liveness, Shard};

use super::Checked;
use super::center::{CLUSTER, GROUP, node_key};
use super::disk::{Disk, Stored};
use super::signals::Signal;
use super::world::{BROKERS, LOAD, World};
use crate::core::key::Key;

const RACKS: [&[u32]; 3] = [&[1, 4], &[2, 5], &[3]];
const OUTAGES: usize = 3;
/// The most faults of other kinds before an outage.
const FAULTS_MAX: u64 = 3;
/// The longest gaps between the failures of two hosts, and between two returns. Each outage draws one of each.
const FAILURE_GAPS_MS: [u64; 5] = [0, 0, 0, 1_500, 9_000];
const RETURN_GAPS_MS: [u64; 4] = [500, 4_000, 12_000, 30_000];
/// How long it takes at least to restore a disk. The center calls a broker silent after less.
const RESTORE_MS: u64 = 2_500;
/// A broker whose last heartbeat is older has failed before the outage's last host, and may leave the ISR.
const HEARD_MS: u64 = 200;
/// The time in which a broker that has returned reports its logs. The wait for reports may end before that.
const REPORT_MS: u64 = 600;
const RECOVERY_SECONDS: usize = 120;
/// The result of a run that has ended in a loss which the manual describes.
const DOCUMENTED_LOSS: &str = "a documented loss";

#[derive(Default)]
pub(super) struct Sites {
    /// The brokers whose disk has been replaced by a snapshot in the current outage.
    pub(super) restored: BTreeSet<u32>,
    /// The in-sync and eligible replicas of each shard when the outage's last host failed, without those that were
    /// already unheard or stopping.
    complete: BTreeMap<u32, Vec<BrokerId>>,
}

/// The synced content of a disk, from the time of one registration of its broker.
struct DiskSnapshot {
    epoch: u64,
    content: BTreeMap<Key, Stored>,
}

impl World {
    pub(super) fn play_sites(&mut self) -> Checked {
        let min_isr = *self.random.pick(&[1, 2, 2, 2, 2]);
        let fails_over_fast = !self.silences.watchers.is_empty();
        let serves_on = !self.random.one_in(4) || fails_over_fast;
        self.crashes.always_confirms = self.random.one_in(2) || fails_over_fast;
        self.begin_sites(min_isr, serves_on)?;
        self.noise = *self.random.pick(&[0, 0, 10]);
        for _ in 0..OUTAGES {
            match self.lose_racks(min_isr) {
                Err(outcome) if outcome == DOCUMENTED_LOSS => return Ok(()),
                outcome => outcome?,
            }
        }
        self.recover()
    }

    fn begin_sites(&mut self, min_isr: u8, serves_on: bool) -> Checked {
        (self.outages.is_active, self.crashes.is_active) = (true, true);
        self.outages.serves_on = serves_on;
        self.begin(min_isr, Some("7d"))?;
        self.run(1_000)
    }

    fn lose_racks(&mut self, min_isr: u8) -> Checked {
        let mut racks = RACKS;
        self.random.shuffle(&mut racks);
        let count = *self.random.pick(&[1, 2, 3, 3, 3]);
        let mut hosts = racks[..count].concat();
        let mut snapshots = BTreeMap::new();
        for &node in &hosts {
            // The manual promises nothing about old disks with a min ISR of 1.
            if min_isr > 1 && self.random.one_in(3) {
                snapshots.insert(node, self.take_snapshot(node));
            }
            self.run_up_to(1_000)?;
        }
        for _ in 0..self.random.below(FAULTS_MAX + 1) {
            self.cause_fault(min_isr, &mut false);
            self.run_up_to(3_000)?;
        }
        self.take_down(&mut hosts)?;
        let restorable_ms = self.now() + RESTORE_MS;
        let gap_ms = *self.random.pick(&RETURN_GAPS_MS);
        self.random.shuffle(&mut hosts);
        for node in hosts {
            self.run_up_to(gap_ms)?;
            if let Some(snapshot) = snapshots.remove(&node) {
                self.run(restorable_ms.saturating_sub(self.now()))?;
                self.restore(node, snapshot);
            }
            self.bring_back(node);
        }
        self.await_full_isrs()
    }

    fn run_up_to(&mut self, time_ms: u64) -> Checked {
        let time_ms = self.random.below(time_ms + 1);
        self.run(time_ms)
    }

    /// Fails `hosts`, and perhaps the center. All other faults then end: a replica from an old disk protects against
    /// none until it has caught up.
    fn take_down(&mut self, hosts: &mut [u32]) -> Checked {
        let gap_ms = *self.random.pick(&FAILURE_GAPS_MS);
        let is_all_silent = self.random.one_in(2);
        self.random.shuffle(hosts);
        for &node in hosts.iter() {
            self.run_up_to(gap_ms)?;
            self.trace.push(format!("{}: {node} goes down", self.now()));
            if is_all_silent {
                self.fail_with(Signal::Silent, node, u64::MAX);
            } else {
                self.fail(node, u64::MAX);
            }
        }
        if self.random.one_in(3) {
            let until_ms = self.now() + self.random.below(30_000);
            self.outages.center_returns_ms = Some(until_ms);
            self.trace.push(format!("center down until {until_ms}"));
        }
        self.cuts.clear();
        self.load = LOAD;
        for (node, machine) in &mut self.machines {
            machine.disk.0.lock().is_full = false;
            machine.sync_ms = 0;
            if !hosts.contains(node) {
                machine.resumes_ms = 0;
            }
        }
        self.note_complete_replicas();
        Ok(())
    }

    fn note_complete_replicas(&mut self) {
        let contacts = self.center.0.contacts(CLUSTER).expect("it leads");
        let heard = contacts.iter().filter(|last| last.silent_ms <= HEARD_MS);
        let heard =
            heard.filter_map(|last| self.center.state().broker(last.heartbeat.session.node));
        let heard = Vec::from_iter(
            heard
                .filter(|broker| !broker.stopping)
                .map(|broker| broker.id),
        );
        let shards = self.center.state().numbered(GROUP);
        let complete = |shard: &Shard| {
            let complete = shard.isr().chain(shard.elr());
            complete.filter(|node| heard.contains(node)).collect()
        };
        self.sites.complete = shards
            .map(|(number, shard)| (number, complete(shard)))
            .collect();
    }

    fn take_snapshot(&self, node: u32) -> DiskSnapshot {
        DiskSnapshot {
            epoch: self.member(node).map_or(0, |member| member.epoch),
            content: self.machines[&node].disk.0.lock().durable.clone(),
        }
    }

    /// Replaces a disk by its snapshot, unless the center would notice that by the broker's epoch.
    fn restore(&mut self, node: u32, snapshot: DiskSnapshot) {
        if self.member(node).map(|member| member.epoch) != Some(snapshot.epoch) {
            return;
        }
        let disk = Disk::default();
        disk.0.lock().visible = snapshot.content.clone();
        disk.0.lock().durable = snapshot.content;
        self.machine(node).disk = disk;
        self.sites.restored.insert(node);
        self.trace.push(format!("{node} gets an old disk"));
    }

    fn bring_back(&mut self, node: u32) {
        self.machine(node).resumes_ms = 0;
        self.trace.push(format!("{}: {node} returns", self.now()));
    }

    /// Waits until every replica is in sync again, in the registration that runs.
    fn await_full_isrs(&mut self) -> Checked {
        for second in 0..RECOVERY_SECONDS {
            // A compacted shard waits for the upgrade of a broker that it moves to.
            if second == RECOVERY_SECONDS / 2 {
                self.recover_compaction();
            }
            self.run(1_000)?;
            let mut nodes = self.machines.keys();
            if nodes.all(|node| self.serves(BrokerId(*node)))
                && self.outages.center_returns_ms.is_none()
                && self.center.state().unhealthy_shards().len() == 0
            {
                self.sites = Sites::default();
                return Ok(());
            }
        }
        let shards = Vec::from_iter(self.center.state().numbered(GROUP));
        Err(format!("no recovery from the outage: {shards:?}"))
    }

    /// Whether a broker's running process is the one that the center has as serving.
    fn serves(&self, node: BrokerId) -> bool {
        let broker = self.center.state().broker(node_key(node.0));
        let process = self.machines[&node.0].process.as_ref();
        broker.zip(process).is_some_and(|(broker, process)| {
            broker.liveness == Liveness::Serving && broker.epoch == process.member.epoch
        })
    }

    /// Checks that no broker is elected whose old disk lacks a record that a client has seen.
    pub(super) fn check_restored_leaders(&self) -> Checked {
        for (number, shard) in self.center.state().numbered(GROUP) {
            let is_whole = |node: &BrokerId| self.missing_record(node.0, number, 1).is_none();
            let Some(leader) = shard.leader.map(|leader| leader.node).filter(|leader| {
                self.sites.restored.contains(&leader.0) && self.serves(*leader) && !is_whole(leader)
            }) else {
                continue;
            };
            let returned = Vec::from_iter(shard.replicas().filter(|node| self.serves(*node)));
            let has_reported = |node: &&BrokerId| {
                let broker = self.center.state().broker(node_key(node.0));
                broker.is_some_and(|broker| broker.since + REPORT_MS <= self.now())
            };
            let have_two_lost_it = returned.iter().filter(|node| !is_whole(node)).count() > 1
                && !returned.iter().filter(has_reported).any(is_whole);
            let have_all_complete_lost_it = !self.sites.complete[&number].iter().any(is_whole);
            return Err(if have_two_lost_it || have_all_complete_lost_it {
                DOCUMENTED_LOSS.to_owned()
            } else {
                format!("broker {leader} leads shard {number} from an old disk: {shard:?}")
            });
        }
        Ok(())
    }
}

/// Whether broker 1 is eligible in every shard after it has crashed loudly and restarted at once, while the other hosts
/// have gone dark. Random runs seldom turn that into a loss, which takes old disks on both others.
fn is_eligible_after_quick_restart() -> bool {
    let mut world = World::new(0);
    world.begin_sites(2, true).unwrap();
    world.fail_with(Signal::Loud, 1, 0);
    for node in 2..=BROKERS {
        world.fail_with(Signal::Silent, node, u64::MAX);
    }
    world.run(20_000).unwrap();
    assert!(world.serves(BrokerId(1)));
    let mut shards = world.center.state().numbered(GROUP);
    shards.all(|(_, shard)| shard.is_complete_on(BrokerId(1)))
}

#[test]
fn broker_that_restarts_before_the_others_are_silent_stays_eligible() {
    assert!(is_eligible_after_quick_restart());
    placement_model::mutation::plant(Some(
        placement_model::mutation::Mutation::RestartIgnoresUnheard,
    ));
    assert!(!is_eligible_after_quick_restart());
}
