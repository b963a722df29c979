//! Simulated brokers with a known load under the real controller and state machine, on a virtual clock. The `load`
//! benchmark includes this module, so it uses only the public API.

mod brokers;
mod loads;

pub use brokers::{Machine, Process};
pub use loads::{log_load, zipf};
pub use test_random::Random;

use controller::{Core, Host, Turn};
use placement_model::entity::*;
use placement_model::unlogged::intents::{Intent, IntentKind};
use placement_model::unlogged::load::Report;
use placement_model::unlogged::settings::Settings;
use placement_model::*;
use scheduler::load::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

pub const CLUSTER: ClusterId = ClusterId(1);
/// The default report interval.
pub const STEP_MS: Millis = 5_000;
/// Most controller passes per second.
const PASSES: u32 = 10;

/// The leader of the center. Every command commits at once.
#[derive(Default)]
pub struct Member {
    pub state: State,
    pub now: Millis,
    pub turn: Option<Turn>,
    uncordoned: std::cell::Cell<BTreeSet<BrokerKey>>,
}

impl Host for Member {
    fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.state)
    }

    fn now_ms(&self) -> u64 {
        self.now
    }

    fn log_time_ms(&self) -> Millis {
        self.now
    }

    fn turns(&self) -> Vec<Turn> {
        Vec::from_iter(self.turn)
    }

    fn take_uncordoned(&self) -> BTreeSet<BrokerKey> {
        self.uncordoned.take()
    }

    fn take_restarted(&self) -> BTreeSet<BrokerKey> {
        BTreeSet::new()
    }
}

/// A shard's replica or leadership has gone from one broker to another.
#[derive(Clone, Copy, Debug)]
pub struct Moved {
    pub time: Millis,
    pub shard: ShardId,
    pub from: BrokerId,
    pub to: BrokerId,
    /// The bytes that were copied; `None` for a change of leader.
    pub copied: Option<u64>,
}

pub struct Fleet {
    pub core: Core<Member>,
    pub machines: BTreeMap<BrokerId, Machine>,
    /// The true load of each shard.
    pub loads: BTreeMap<ShardId, ShardLoad>,
    /// Each reported rate is off by up to this many percent.
    pub noise_percent: u64,
    /// Whether an overloaded broker slows its clients down, so that it reports less than they would send elsewhere.
    pub saturates: bool,
    /// Whether the center also balances counts by itself.
    pub balances_counts: bool,
    /// How long a copy takes.
    pub copy_seconds: u64,
    /// How long the memory of a shard takes to grow back on a new leader or owner.
    pub growth_ms: Millis,
    /// Replicas that never catch up.
    pub lagging: BTreeSet<(ShardId, BrokerId)>,
    /// Replicas on a failed disk. They leave the ISR, and once there are any, all brokers report their shards.
    pub broken: BTreeSet<(ShardId, BrokerId)>,
    /// Whether a temporary group comes and goes while each plan is made.
    pub churns: bool,
    pub random: Random,
    pub moved: Vec<Moved>,
    /// Runs after every command.
    pub check: Box<dyn FnMut(&State)>,
    has_shard_reports: bool,
    term: u64,
    /// Seconds since the start.
    seconds: u64,
    leaders: BTreeMap<ShardId, BrokerId>,
    /// How many seconds each learner has copied.
    copied: BTreeMap<(ShardId, BrokerId), u64>,
    /// Reports on their way, each with the time of its arrival.
    in_transit: Vec<(Millis, Session, Report)>,
}

impl Deref for Fleet {
    type Target = Member;

    fn deref(&self) -> &Member {
        &self.core.host
    }
}

impl Fleet {
    /// An empty cluster whose brokers may report load.
    pub fn new(seed: u64) -> Fleet {
        let mut fleet = Fleet {
            core: Core::new(Member::default(), Settings::default()),
            machines: BTreeMap::new(),
            loads: BTreeMap::new(),
            noise_percent: 0,
            saturates: false,
            balances_counts: false,
            copy_seconds: 1,
            growth_ms: 0,
            lagging: BTreeSet::new(),
            broken: BTreeSet::new(),
            churns: false,
            random: Random::new(seed),
            moved: Vec::new(),
            check: Box::new(|_| ()),
            has_shard_reports: false,
            term: 0,
            seconds: 0,
            leaders: BTreeMap::new(),
            copied: BTreeMap::new(),
            in_transit: Vec::new(),
        };
        let (name, kind) = ("main".to_owned(), "log".to_owned());
        fleet.apply(Command::CreateCluster { name, kind });
        fleet.change_settings(LoadSettingsChange::default());
        fleet.elect_new_center_leader();
        fleet
    }

    /// The center forgets everything that is not replicated.
    pub fn elect_new_center_leader(&mut self) {
        self.term += 1;
        self.core.promote(self.term);
    }

    pub fn change_settings(&mut self, change: LoadSettingsChange) {
        let reply = self.apply(Command::SetLoadSettings(CLUSTER, change));
        assert_eq!(reply, Reply::Done);
    }

    pub fn change_limits(&mut self, change: impl FnOnce(&mut Limits)) {
        let cluster = CLUSTER;
        let mut limits = self.state.cluster(cluster).expect("it").limits.clone();
        change(&mut limits);
        assert_eq!(
            self.apply(Command::SetLimits { cluster, limits }),
            Reply::Done
        );
    }

    pub fn drain(&mut self, node: BrokerId, on: bool) {
        let node = self.session(node).node;
        self.apply(Command::Drain { node, on });
    }

    /// Creates a group with one shard for each load.
    pub fn add_group(&mut self, options: GroupOptions, loads: &[ShardLoad]) -> GroupId {
        let replicas = if options.is_assignment() { 1 } else { 3 };
        let policy = Policy {
            replicas,
            min_isr: replicas / 2 + 1,
            ..Policy::default()
        };
        let created = self.create_group(policy, options, None, loads);
        created.expect("a group")
    }

    pub fn create_group(
        &mut self,
        policy: Policy,
        options: GroupOptions,
        assignment: Option<Vec<Vec<BrokerId>>>,
        loads: &[ShardLoad],
    ) -> Result<GroupId, Reply> {
        let new = NewGroup {
            cluster: CLUSTER,
            name: format!(
                "g{}",
                self.state
                    .groups()
                    .map(|group| group.id.0)
                    .max()
                    .unwrap_or(0)
                    + 1
            ),
            policy,
            shards: loads.len() as u32,
            assignment,
            ..NewGroup::default()
        };
        let reply = self.apply(Command::CreateGroup(NewGroup { options, ..new }));
        let Reply::Group(group) = reply else {
            return Err(reply);
        };
        let numbered = (0..).zip(loads);
        self.loads
            .extend(numbered.map(|(number, load)| (ShardId { group, number }, *load)));
        Ok(group)
    }

    pub fn broker(&self, node: BrokerId) -> &Broker {
        let cluster = CLUSTER;
        let broker = self.state.broker(BrokerKey { cluster, node });
        broker.expect("a broker")
    }

    pub fn session(&self, node: BrokerId) -> Session {
        let (cluster, epoch) = (CLUSTER, self.broker(node).epoch);
        let node = BrokerKey { cluster, node };
        Session { node, epoch }
    }

    pub fn apply(&mut self, command: Command) -> Reply {
        if let Some(preamble) = self.state.plan_preamble(&command) {
            self.apply(preamble);
        }
        let is_step = matches!(command, Command::StepOperator { .. });
        let Member {
            state,
            now,
            uncordoned,
            ..
        } = &mut self.core.host;
        if let Command::Cordon { node, on: false } = command {
            uncordoned.get_mut().insert(node);
        }
        let outcome = state.apply(state.revision() + 1, *now, command);
        (self.check)(state);
        let moves = outcome.changes.iter().filter_map(|key| match *key {
            Key::Shard(id) => {
                let to = state.shard(id)?.leader?.node;
                Some((id, self.leaders.insert(id, to)?, to, None))
            }
            Key::Operator(id) if is_step => {
                let done = state
                    .operator(id)
                    .filter(|it| it.progress == Progress::Done)?;
                let bytes = self.loads[&done.shard].leader.disk;
                Some((done.shard, done.from?, done.to?, Some(bytes)))
            }
            _ => None,
        });
        let moves = moves.filter(|(_, from, to, _)| from != to);
        self.moved
            .extend(moves.map(|(shard, from, to, copied)| Moved {
                time: *now,
                shard,
                from,
                to,
                copied,
            }));
        outcome.reply
    }

    /// Runs the brokers and the center for some seconds.
    pub fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.core.host.now += 1_000;
            let is_due = self.seconds.is_multiple_of(STEP_MS / 1_000);
            self.seconds += 1;
            self.report(is_due);
            let decided = is_due.then(|| self.core.sample(CLUSTER)).flatten();
            let counted = self.balances_counts.then(|| self.core.rebalance(CLUSTER));
            for command in decided.into_iter().flatten().chain(counted.flatten()) {
                if self.churns {
                    self.churn();
                }
                self.apply(command);
            }
            self.control();
        }
    }

    fn churn(&mut self) {
        if let Ok(group) = self.create_group(
            Policy::default(),
            GroupOptions::default(),
            None,
            &[ShardLoad::default()],
        ) {
            self.apply(Command::DeleteGroup { group });
            self.loads.retain(|id, _| id.group != group);
        }
    }

    /// Lets the brokers work for a second, and runs passes until nothing changes.
    fn control(&mut self) {
        self.start_processes();
        self.replicate();
        self.report_broken_replicas();
        for _ in 0..PASSES {
            self.send_heartbeats();
            let revision = self.state.revision();
            for command in self.core.pass(self.term).expect("it leads").commands {
                self.apply(command);
            }
            if self.state.revision() == revision {
                return;
            }
        }
    }

    /// Lets an interval pass, in which the brokers report, and takes a sample that has no consequences.
    pub fn sample(&mut self) -> Snapshot {
        self.core.host.now += STEP_MS;
        self.report(true);
        self.core.sample(CLUSTER);
        self.core.snapshot(CLUSTER).expect("it leads")
    }

    pub fn intents(&self) -> Vec<Intent> {
        self.core.intents(CLUSTER).expect("it leads")
    }

    pub fn intent(&self, kind: IntentKind) -> Option<Intent> {
        self.intents().into_iter().find(|it| it.kind == kind)
    }

    /// Balances replica and leader counts, as the center does without load reports. Returns whether it made a plan.
    pub fn balance_counts(&mut self) -> bool {
        (0..2).for_each(|_| _ = self.sample());
        let Some(plan) = self.core.rebalance(CLUSTER) else {
            return false;
        };
        self.apply(plan);
        self.finish_plan();
        true
    }

    /// Executes the active plan without letting time pass.
    pub fn finish_plan(&mut self) {
        for _ in 0..5_000 {
            if self.state.active_plan(CLUSTER).is_some() {
                self.control();
            }
        }
        self.control();
    }

    /// A count of each broker.
    pub fn counts(&self, count: fn(BrokerCounts) -> u32) -> Vec<u32> {
        let keys = self.machines.keys().map(|node| self.session(*node).node);
        keys.map(|key| count(self.state.broker_counts(key)))
            .collect()
    }

    /// The number of completed copies.
    pub fn copies(&self) -> usize {
        self.moved.iter().filter(|it| it.copied.is_some()).count()
    }

    /// The number of times that a replica or a leadership has returned to a broker that it had left.
    pub fn returns(&self) -> usize {
        let mut left = BTreeSet::new();
        let returned = self.moved.iter().filter(|it| {
            left.insert((it.shard, it.copied.is_some(), it.from));
            left.contains(&(it.shard, it.copied.is_some(), it.to))
        });
        returned.count()
    }
}
