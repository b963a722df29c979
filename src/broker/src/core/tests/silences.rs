//! A run with brokers that fail over fast. Each link falls silent by itself, in each direction, or only seems to; hosts
//! hang, and sites go dark one host after another.

use std::collections::BTreeMap;

use placement_model::entity::{BrokerId, Kind};
use placement_model::{Command, CrashEvidence, LeaderChoice, MoveRequest};

use super::Checked;
use super::center::{GROUP, node_key, shard_id};
use super::pressure::ensure;
use super::signals::Signal;
use super::world::{BROKERS, CENTER, Input, LOAD, Process, SHARDS, STEP_MS, World};
use crate::core::timing::SCAN_MS;
use crate::core::{BEATS_PER_LIMIT, Link};

pub(super) const LIMIT_MS: u64 = 1_000;
const BEAT_MS: u64 = LIMIT_MS / BEATS_PER_LIMIT / STEP_MS * STEP_MS;
const FAULTS: usize = 15;
/// The lag limit of the scenes, which must not be what ends a wait in them.
const LAG_MS: u64 = 10_000;
/// The times within which shards take writes again after a broker has hung, and after it was cut off.
const HANG_MS: u64 = 1_800;
const CUT_MS: u64 = 2_800;
/// Longer than a lease, its drift and a probe together.
const FENCE_MS: u64 = 5_500;

#[derive(Default)]
pub(super) struct Silences {
    /// The brokers that fail over fast.
    pub(super) watchers: Vec<u32>,
    /// Until when one broker seems silent to another, although its messages arrive.
    pub(super) false_until: BTreeMap<(u32, u32), u64>,
}

impl World {
    pub(super) fn play_silences(&mut self) -> Checked {
        self.silences.watchers = Vec::from_iter(1..=BROKERS);
        if self.random.one_in(4) {
            return self.play_sites();
        }
        (self.outages.is_active, self.outages.serves_on) = (true, true);
        (self.crashes.is_active, self.crashes.always_confirms) = (true, true);
        let scene = self.random.below(16);
        if scene >= SCENES.len() as u64 {
            self.is_elastic = self.random.one_in(4);
            self.states.is_active = !self.is_elastic && self.random.one_in(4);
            self.history.expires = self.states.is_active;
            let other = 1 + self.random.below(2 * u64::from(BROKERS)) as u32;
            self.silences.watchers.retain(|node| *node != other);
        }
        let min_isr = *self.random.pick(&[1, 2, 2]);
        self.begin(min_isr, Some("7d"))?;
        self.start_producers()?;
        self.upgrade_old_log();
        if let Some(scene) = SCENES.get(scene as usize) {
            self.pressure.lag_ms = Some(LAG_MS);
            self.settle()?;
            scene(self)?;
            self.pressure.lag_ms = None;
            self.cuts.clear();
        }
        self.noise = *self.random.pick(&[0, 10, 100]);
        for _ in 0..FAULTS {
            let pause_ms = self.random.exponential(1_500);
            self.run_and_recover(pause_ms)?;
            match self.random.below(5) {
                0 if self.outages.center_returns_ms.is_none() => {
                    self.cause_fault(min_isr, &mut false)
                }
                1 => self.cut_links(),
                _ => self.silence_links(),
            }
        }
        self.silences.false_until.clear();
        self.recover()
    }

    /// Sends a process's beats, if they are due.
    pub(super) fn send_beats(&mut self, process: &mut Process) {
        let from = process.member;
        process.core.take_silence_changes();
        if !(self.now() + u64::from(from.node) * 2 * STEP_MS).is_multiple_of(BEAT_MS) {
            return;
        }
        for beat in process.core.beats() {
            let to = beat.to.node;
            if !self.seems_silent(from.node, to) && self.silences.watchers.contains(&to) {
                let link = Link::ToLeader(to);
                self.transmit(from.node, link, 0, || Input::Beat(from, beat));
            }
        }
    }

    pub(super) fn seems_silent(&self, from: u32, to: u32) -> bool {
        self.silences.false_until.get(&(from, to)) > Some(&self.now())
    }

    /// Has a broker fall silent on some of its links, or seem to. Each direction draws for itself.
    fn silence_links(&mut self) {
        let id = shard_id(self.pick_shard());
        let shard = self.center.state().shard(id).expect("a shard").clone();
        let any = self.random.pick(shard.slots()).node;
        let leader = shard.leader.map(|leader| leader.node);
        let node = leader.filter(|_| !self.random.one_in(3)).unwrap_or(any).0;
        let longest_ms = *self.random.pick(&[2_000, 8_000]);
        for other in (CENTER..=BROKERS).filter(|other| *other != node) {
            for link in [(node, other), (other, node)] {
                let until_ms = self.now() + LIMIT_MS + self.random.below(longest_ms);
                let (links, name) = match self.random.below(3) {
                    0 => continue,
                    1 => (&mut self.cuts, "silent"),
                    _ => (&mut self.silences.false_until, "falsely silent"),
                };
                links.insert(link, until_ms);
                let line = format!("{}: {link:?} {name} until {until_ms}", self.now());
                self.trace.push(line);
            }
        }
    }

    /// Checks that every shard takes writes again after `time_ms`.
    fn expect_writes_after(&mut self, time_ms: u64, fault: &str) -> Checked {
        self.load = 4 * LOAD;
        self.run(time_ms)?;
        let ends = Vec::from_iter((0..SHARDS).map(|number| self.history.end(number)));
        self.run(LIMIT_MS)?;
        self.load = LOAD;
        let mut numbers = 0..SHARDS;
        ensure(
            numbers.all(|number| self.history.end(number) > ends[number as usize]),
            format!("a shard takes no writes {time_ms} ms after {fault}"),
        )
    }

    fn evidence(&self, node: u32) -> Option<CrashEvidence> {
        self.center.state().crash_evidence(node_key(node))
    }

    /// A broker hangs for less than its lease. It is replaced, and is then whole and trusted again.
    fn hang_broker(&mut self) -> Checked {
        let node = self.leader_and_followers()[0];
        self.pause(node, self.now() + HANG_MS + LIMIT_MS);
        self.expect_writes_after(HANG_MS, "a broker has hung")?;
        ensure(
            self.evidence(node) == Some(CrashEvidence::Silent),
            "a silence leaves no event",
        )?;
        self.run(2 * LIMIT_MS)?;
        let state = self.center.state();
        ensure(
            state.unhealthy_shards().len() == 0
                && self.evidence(node) == Some(CrashEvidence::Heard),
            "a broker is not back two seconds after its pause",
        )
    }

    /// A leader loses both followers, in one direction or both, and one a little later than the other.
    fn cut_off_from_followers(&mut self) -> Checked {
        let isr = self.leader_and_followers();
        if self.random.one_in(2) {
            // The leader thus still hears a neighbor.
            let shard = self.center.state().shard(shard_id(1)).expect("a shard");
            self.center.apply(Command::StartMove(MoveRequest {
                shard: shard_id(1),
                expected: shard.shard_epoch,
                kind: Kind::Manual,
                from: Some(BrokerId(isr[2])),
                to: Some(BrokerId(BROKERS)),
                plan: None,
            }));
            self.settle()?;
        }
        let spared = self.random.index(3);
        for follower in &isr[1..] {
            let links = [(isr[0], *follower), (*follower, isr[0])].into_iter();
            let cut = links.enumerate().filter(|(index, _)| *index != spared);
            self.cuts.extend(cut.map(|(_, link)| (link, u64::MAX)));
            self.run(BEAT_MS / 2)?;
        }
        self.expect_writes_after(CUT_MS - BEAT_MS, "a broker was cut off")?;
        ensure(
            self.evidence(isr[0]) == Some(CrashEvidence::CutOff),
            "a cut leaves no event",
        )?;
        self.cuts
            .retain(|(from, to), _| ![*from, *to].contains(&isr[1]));
        self.run(3 * LIMIT_MS)?;
        ensure(
            self.evidence(isr[0]) == Some(CrashEvidence::CutOff),
            "a broker passes for heard while a peer reports it",
        )
    }

    /// A broker without replicas has no peer that could report it, and is cut off all the same.
    fn drain_while_cut_off(&mut self) -> Checked {
        let node = self.leader_and_followers()[0];
        self.separate(node, (1..=BROKERS).filter(|other| *other != node));
        self.run(CUT_MS)?;
        let drain = |on| Command::Drain {
            node: node_key(node),
            on,
        };
        self.center.apply(drain(true));
        self.run(3 * FENCE_MS)?;
        self.center.apply(drain(false));
        ensure(
            self.evidence(node) == Some(CrashEvidence::CutOff),
            "a drain passes for the end of a cut",
        )
    }

    /// One broken link shrinks ISRs, and changes no leader.
    fn cut_one_link(&mut self) -> Checked {
        let (isr, epochs) = (self.leader_and_followers(), self.leader_epochs());
        self.separate(isr[0], [isr[1]]);
        self.expect_writes_after(HANG_MS, "a link has broken")?;
        ensure(
            self.leader_epochs() == epochs,
            "one broken link has changed a leader",
        )
    }

    /// A leader that one of three followers still hears keeps its shard. The min ISR stops it from dropping the others,
    /// so the center has to weigh their reports.
    fn cut_off_from_most_followers(&mut self) -> Checked {
        self.set_policy(3, 4);
        self.await_shards("get a fourth replica", |world, number| {
            world.isr(number).len() == 4
        })?;
        self.settle()?;
        let isr = self.leader_and_followers();
        self.separate(isr[0], isr[1..3].iter().copied());
        self.run(CUT_MS)?;
        self.set_policy(2, 4);
        let shard = self.center.state().shard(shard_id(0)).expect("a shard");
        ensure(
            shard.is_led_by(BrokerId(isr[0])),
            "a leader that a follower hears has lost its shard",
        )
    }

    /// No broker reaches another. Any successor would be as cut off as the leader.
    fn cut_all_links(&mut self) -> Checked {
        let epochs = self.leader_epochs();
        (1..=BROKERS).for_each(|node| self.separate(node, node + 1..=BROKERS));
        self.run(FENCE_MS)?;
        ensure(
            self.leader_epochs() == epochs,
            "leaderships go round among brokers that are all cut off",
        )
    }

    /// Only the first of a few brief pauses costs a broker anything.
    fn pause_again_and_again(&mut self) -> Checked {
        let node = self.leader_and_followers()[0];
        // A shorter pause may fall between two beats and two scans so that no peer notices it.
        let pause_ms = self.random.between(LIMIT_MS + 2 * SCAN_MS, 2 * LIMIT_MS);
        let shard_epochs = |world: &World| {
            let shards = world.center.state().numbered(GROUP);
            Vec::from_iter(shards.map(|(_, shard)| shard.shard_epoch))
        };
        let mut epochs = None;
        for _ in 0..4 {
            self.pause(node, self.now() + pause_ms);
            // Pauses that are closer together would count as a slow disk.
            let calm_ms = 3 * pause_ms + self.random.between(1_000, 2_000);
            self.run(pause_ms + calm_ms)?;
            ensure(
                *epochs.get_or_insert(shard_epochs(self)) == shard_epochs(self),
                "a repeated pause changes a shard",
            )?;
        }
        let broker = self
            .center
            .state()
            .broker(node_key(node))
            .expect("a broker");
        ensure(broker.suspicion.is_none(), "pauses make a broker suspect")
    }

    /// A broker's host goes dark together with the center's leader.
    fn darken_zone(&mut self) -> Checked {
        let node = self.leader_and_followers()[0];
        let election_ms = self.random.between(1_000, 2_000);
        self.fail_with(Signal::Silent, node, self.now() + 2 * FENCE_MS);
        self.outages.center_returns_ms = Some(self.now() + election_ms);
        // The leaders' proposals of that time have unknown outcomes.
        self.expect_writes_after(election_ms + HANG_MS, "a zone has gone dark")
    }

    /// A leader is replaced while it is cut off, and returns only when the center is down.
    fn return_without_center(&mut self) -> Checked {
        let node = self.leader_and_followers()[0];
        self.separate(node, (CENTER..=BROKERS).filter(|other| *other != node));
        let away_ms = self.random.between(HANG_MS, 2 * FENCE_MS);
        self.run(away_ms)?;
        self.outages.center_returns_ms = Some(u64::MAX);
        self.run(FENCE_MS)?;
        self.cuts.clear();
        self.expect_writes_after(2 * LIMIT_MS, "a replaced leader has returned")?;
        let process = self.machines[&node].process.as_ref().expect("it runs");
        ensure(
            process.core.is_cut_off(),
            "a stale layout passes for current",
        )?;
        self.outages.center_returns_ms = Some(0);
        Ok(())
    }

    /// The center goes down before a follower has learned of a transfer. That costs its broker nothing.
    fn miss_transfer(&mut self) -> Checked {
        let isr = self.leader_and_followers();
        self.separate(isr[2], [CENTER]);
        let shard = self.center.state().shard(shard_id(0)).expect("a shard");
        self.center.apply(Command::ChooseLeaders(vec![LeaderChoice {
            shard: shard_id(0),
            expected: shard.shard_epoch,
            to: BrokerId(isr[1]),
            ends_handover: false,
        }]));
        self.run(3 * LIMIT_MS / 2)?;
        self.outages.center_returns_ms = Some(u64::MAX);
        self.run(2 * FENCE_MS)?;
        self.expect_writes_after(LIMIT_MS, "a follower has missed a transfer")?;
        let process = self.machines[&isr[2]].process.as_ref().expect("it runs");
        ensure(
            !process.core.is_cut_off(),
            "a follower that has missed a transfer stops its broker",
        )?;
        self.outages.center_returns_ms = Some(0);
        Ok(())
    }
}

/// The faults whose outcome is known. Each begins in a calm cluster in which all brokers fail over fast.
const SCENES: [fn(&mut World) -> Checked; 10] = [
    World::hang_broker,
    World::cut_off_from_followers,
    World::cut_one_link,
    World::cut_off_from_most_followers,
    World::cut_all_links,
    World::pause_again_and_again,
    World::darken_zone,
    World::return_without_center,
    World::miss_transfer,
    World::drain_while_cut_off,
];

/// A calm and busy cluster whose brokers may fail over fast, and the ISR of shard 0 with its leader first.
fn calm_world(fails_over_fast: bool) -> (World, Vec<u32>) {
    let mut world = World::new(0);
    if fails_over_fast {
        world.silences.watchers = Vec::from_iter(1..=BROKERS);
        (world.outages.is_active, world.outages.serves_on) = (true, true);
        (world.crashes.is_active, world.crashes.always_confirms) = (true, true);
    }
    world.begin(2, None).unwrap();
    world.pressure.lag_ms = Some(LAG_MS);
    world.settle().unwrap();
    world.load = 5 * LOAD;
    let isr = world.leader_and_followers();
    (world, isr)
}

/// Whether appends to shard 0 wait on a broker.
fn holds_appends(world: &World, node: u32) -> bool {
    let process = world.machines[&node].process.as_ref().unwrap();
    !process.core.replicas[&(GROUP.0, 0)].pending.is_empty()
}

#[test]
fn leader_that_is_cut_off_answers_its_appends_once_it_is_replaced() {
    let (mut world, isr) = calm_world(true);
    world.separate(isr[0], (1..=BROKERS).filter(|other| *other != isr[0]));
    world.run(LIMIT_MS).unwrap();
    assert!(holds_appends(&world, isr[0]));
    world.run(CUT_MS).unwrap();
    assert_ne!(world.leader_and_followers()[0], isr[0]);
    assert!(!holds_appends(&world, isr[0]));
}

#[test]
fn deposed_leader_without_beats_waits_only_briefly_for_its_successor() {
    let (mut world, isr) = calm_world(false);
    world.separate(isr[0], isr[1..].iter().copied());
    world.run(LIMIT_MS).unwrap();
    assert!(holds_appends(&world, isr[0]));
    world.transfer(0, isr[1]);
    // The appends would time out five seconds after the lag limit.
    world.run(LAG_MS - 2 * LIMIT_MS).unwrap();
    assert!(!holds_appends(&world, isr[0]));
}

#[test]
fn leader_without_the_center_answers_its_appends_once_a_peer_names_a_successor() {
    let (mut world, isr) = calm_world(true);
    world.separate(isr[0], (CENTER..=BROKERS).filter(|other| *other != isr[0]));
    world.run(FENCE_MS).unwrap();
    assert!(holds_appends(&world, isr[0]));
    world
        .cuts
        .retain(|(from, to), _| [*from, *to].contains(&CENTER));
    world.run(2 * LIMIT_MS).unwrap();
    assert!(!holds_appends(&world, isr[0]));
}

#[test]
fn broker_that_keeps_freezing_becomes_suspect_and_stops_no_shard() {
    for (fails_over_fast, load, freeze_ms, period_ms) in [
        (true, 2 * LOAD, 2_500, 12_000),
        (true, 0, 2_500, 12_000),
        (false, 2 * LOAD, 2_500, 12_000),
        (true, 2 * LOAD, 3_000, 5_000),
    ] {
        let (mut world, isr) = calm_world(fails_over_fast);
        world.load = load;
        for _ in 0..72_000 / period_ms {
            world.history.slowest_ms.clear();
            world.machine(isr[0]).resumes_ms = world.now() + freeze_ms;
            world.run(period_ms).unwrap();
        }
        let case = format!("fast: {fails_over_fast}, load {load}, every {period_ms} ms");
        let broker = world.center.state().broker(node_key(isr[0])).unwrap();
        assert!(broker.suspicion.is_some(), "{case}");
        let is_in_sync = |number| world.isr(number).contains(&isr[0]);
        assert!(!(0..SHARDS).any(is_in_sync), "{case}");
        let slowest_ms = world.history.slowest_ms.values().max();
        assert!(slowest_ms < Some(&LIMIT_MS), "{case}: {slowest_ms:?} ms");
    }
}
