//! A one-cluster registry with brokers and leases that checks the invariants after every step.

use crate::entity::*;
use crate::invariants::Previous;
use crate::{
    ClaimRequest, Command, CommandContext, Event, Outcome, Registration, Rejection, Reply, State,
};
use std::collections::BTreeSet;

pub const CLUSTER: ClusterId = ClusterId(7);

pub struct Fixture {
    pub state: State,
    pub now: Millis,
    index: u64,
    leases: BTreeSet<i64>,
    previous: Previous,
}

impl Fixture {
    /// Brokers 1, 2 and 3 are serving; leases 1 and 2 are alive.
    pub fn new() -> Fixture {
        let mut fixture = Fixture {
            state: State::default(),
            now: 1_000_000,
            index: 0,
            leases: BTreeSet::from([1, 2]),
            previous: Previous::default(),
        };
        for node in 1..=3 {
            fixture.start(node);
        }
        fixture
    }

    fn turn<T>(
        &mut self,
        step: impl FnOnce(&mut State, &CommandContext<'_>) -> T,
        observed: fn(&T) -> &[Event],
    ) -> T {
        self.index += 1;
        let leases = &self.leases;
        let lease_lives = |lease| leases.contains(&lease);
        let turn = CommandContext {
            index: self.index,
            time: self.now,
            lease_lives: &lease_lives,
        };
        let done = step(&mut self.state, &turn);
        let violations = self
            .previous
            .advance(&self.state, observed(&done), lease_lives);
        assert_eq!(violations, [], "after {:?}", observed(&done));
        done
    }

    pub fn apply(&mut self, command: Command) -> Outcome {
        let is_due = self.state.next_due().is_some_and(|due| due <= self.now);
        let outcome = self.turn(
            |state, turn| state.apply(turn, command),
            |outcome| &outcome.events,
        );
        if matches!(outcome.reply, Reply::Refused(_)) && !is_due {
            assert_eq!(outcome.events, [], "a refusal changes nothing");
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

    pub fn see(&mut self, node: u32, presence: Option<Presence>) -> Vec<Event> {
        let see = |state: &mut State, turn: &CommandContext<'_>| {
            state.update_presence(turn, CLUSTER, BrokerId(node), presence)
        };
        self.turn(see, |events| events)
    }

    /// Starts a new incarnation of a broker.
    pub fn start(&mut self, node: u32) -> Owner {
        let epoch = self.index + 1;
        self.see(node, Some(present(epoch)));
        Owner::Node(BrokerId(node), epoch)
    }

    pub fn fence(&mut self, node: u32) -> Vec<Event> {
        let presence = self
            .state
            .presence(CLUSTER, BrokerId(node))
            .expect("it is known");
        self.see(
            node,
            Some(Presence {
                up: false,
                ..presence
            }),
        )
    }

    pub fn node(&self, node: u32) -> Owner {
        let presence = self
            .state
            .presence(CLUSTER, BrokerId(node))
            .expect("it is known");
        Owner::Node(BrokerId(node), presence.epoch)
    }

    pub fn end_lease(&mut self, lease: i64) -> Vec<Event> {
        self.leases.remove(&lease);
        self.turn(
            |state, turn| state.end_leases(turn, &[lease]),
            |events| events,
        )
    }

    pub fn grant(&mut self, lease: i64) {
        self.leases.insert(lease);
    }

    /// Tries to acquire the lock "a".
    pub fn bid(&mut self, owner: Owner, waits: bool) -> (bool, Claim) {
        match self.done(lock(owner, waits)) {
            Reply::Claim { acquired, claim } => (acquired, claim),
            reply => panic!("{reply:?}"),
        }
    }

    pub fn entry(&self, key: Key) -> Option<Entry> {
        let cluster = CLUSTER;
        let entry = self.state.get(&EntryKey { cluster, key });
        entry.map(|entry| Entry::clone(entry))
    }
}

pub fn holder(owner: Owner) -> Holder {
    Holder {
        owner,
        id: String::new(),
        value: String::new(),
        identity: Identity::default(),
    }
}

/// The presence of a serving broker.
pub fn present(epoch: u64) -> Presence {
    Presence {
        epoch,
        up: true,
        hidden: false,
    }
}

pub fn lock(owner: Owner, waits: bool) -> Command {
    Command::Acquire(ClaimRequest {
        cluster: CLUSTER,
        purpose: Purpose::Lock,
        name: "a".to_owned(),
        holder: holder(owner),
        hold: None,
        waits,
    })
}

pub fn release(owner: Owner, token: Option<u64>) -> Command {
    Command::Release {
        cluster: CLUSTER,
        purpose: Purpose::Lock,
        name: "a".to_owned(),
        holder: holder(owner),
        token,
    }
}

pub fn registration(service: &str, id: &str, owner: Option<Owner>) -> Registration {
    Registration {
        cluster: CLUSTER,
        service: service.to_owned(),
        id: id.to_owned(),
        owner,
        address: "10.0.0.1:80".to_owned(),
        weight: 100,
        metadata: Default::default(),
        process: Process::default(),
        gather: 0,
        incarnation: 0,
    }
}

pub fn check(unhealthy_after: u8, healthy_after: u8) -> Check {
    Check {
        probe: Probe::Tcp,
        interval: 2_000,
        timeout: 1_000,
        unhealthy_after,
        healthy_after,
    }
}
