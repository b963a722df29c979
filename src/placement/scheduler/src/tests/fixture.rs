//! A small test cluster.

use placement_model::entity::*;
use placement_model::*;
use scheduler::*;

/// The cluster that every test has.
pub const CLUSTER: ClusterId = ClusterId(1);

/// Its UUID, where a test gives it one.
pub const UUID: &str = "c1";

/// A state, its log index and its clock.
pub struct Fixture {
    pub state: State,
    pub index: u64,
    pub now: Millis,
}

pub fn key(node: u32) -> BrokerKey {
    BrokerKey {
        cluster: CLUSTER,
        node: BrokerId(node),
    }
}

pub fn registration(node: u32, incarnation: Incarnation, rack: &str) -> Registration {
    Registration {
        node: key(node),
        incarnation,
        alias: String::new(),
        addresses: vec![format!("10.0.0.{node}:9092")],
        labels: Labels {
            rack: rack.to_owned(),
            ..Labels::default()
        },
        weight: 100,
        caps: Caps::default(),
        clean_shutdown_of: None,
        run: Default::default(),
        ..Registration::default()
    }
}

impl Fixture {
    /// Serving brokers `1..=nodes`, assigned round-robin to racks a, b and c.
    pub fn new(nodes: u32) -> Fixture {
        let mut fixture = Fixture {
            state: State::default(),
            index: 0,
            now: 1_000_000,
        };
        fixture.done(Command::CreateCluster {
            name: "main".to_owned(),
            kind: "log".to_owned(),
        });
        for node in 1..=nodes {
            let rack = ["a", "b", "c"][(node as usize - 1) % 3];
            fixture.start(node, rack);
        }
        fixture
    }

    /// Registers a new incarnation of a broker and puts it into service.
    pub fn start(&mut self, node: u32, rack: &str) -> Session {
        self.done(Command::RegisterBroker(registration(
            node,
            u128::from(self.index) + 1,
            rack,
        )));
        let session = self.session(node);
        self.done(Command::ServeBroker(session));
        session
    }

    pub fn apply(&mut self, command: Command) -> Outcome {
        self.index += 1;
        self.now += 1;
        let before = self.state.clone();
        let outcome = self.state.apply(self.index, self.now, command);
        if matches!(outcome.reply, Reply::Refused(_)) {
            assert_eq!(before, self.state, "a refusal changes nothing");
        }
        outcome
    }

    /// Applies a command that must be accepted.
    pub fn done(&mut self, command: Command) -> Reply {
        let text = format!("{command:?}");
        match self.apply(command).reply {
            Reply::Refused(rejection) => panic!("{text}: {rejection}"),
            reply => reply,
        }
    }

    /// Applies a command that must be rejected.
    pub fn refused(&mut self, command: Command) -> Rejection {
        let text = format!("{command:?}");
        match self.apply(command).reply {
            Reply::Refused(rejection) => rejection,
            reply => panic!("{text}: {reply:?}"),
        }
    }

    /// Creates a group and returns its id.
    pub fn group(&mut self, name: &str, shards: u32, policy: Policy) -> GroupId {
        let name = name.to_owned();
        let group = NewGroup {
            cluster: CLUSTER,
            name,
            policy,
            shards,
            assignment: None,
            ..NewGroup::default()
        };
        let command = Command::CreateGroup(group);
        match self.done(command) {
            Reply::Group(id) => id,
            reply => panic!("{reply:?}"),
        }
    }

    pub fn session(&self, node: u32) -> Session {
        let known = self
            .state
            .broker(key(node))
            .expect("the node is registered");
        Session {
            node: key(node),
            epoch: known.epoch,
        }
    }

    pub fn shard(&self, id: ShardId) -> &Shard {
        self.state.shard(id).expect("the shard exists")
    }

    /// Applies the checkers' commands until the state stops changing, for at most `rounds` rounds.
    pub fn settle(&mut self, rounds: u32) {
        for _ in 0..rounds {
            let before = self.state.revision();
            let stepped_down = self
                .state
                .deposed_leaders()
                .map(|(from, _)| (from, u64::MAX));
            let observed = Observations {
                stepped_down: stepped_down.collect(),
                ..Observations::default()
            };
            for command in checkers(&self.state, &observed, self.now) {
                self.apply(command);
            }
            if self.state.revision() == before {
                return;
            }
        }
    }

    /// Reports an ISR as the shard's leader.
    pub fn report(&mut self, id: ShardId, isr: &[u32]) -> Outcome {
        let shard = self.shard(id).clone();
        let leader = shard.leader.expect("the shard has a leader");
        let isr = isr
            .iter()
            .map(|node| (BrokerId(*node), self.session(*node).epoch))
            .collect();
        self.apply(Command::ReportIsr(IsrReport {
            leader: Session {
                node: key(leader.node.0),
                epoch: leader.epoch,
            },
            shard: id,
            leader_epoch: shard.leader_epoch,
            shard_epoch: shard.shard_epoch,
            isr,
        }))
    }
}
