//! A coordinating process: acquires names and locks, joins groups and services, uses counters and barriers, runs as a
//! broker and sends broadcasts. It uses a lease that an owner keeps alive.

use crate::model::{CLUSTER, Change};
use crate::ops::OpResult;
use crate::workload::Request;
use placement_model::Session;
use placement_model::entity::{BrokerKey, Caps, Labels, Liveness};
use registry::entity::*;
use registry::{ClaimRequest, Command, Registration};
use state_machine::machine::Reply;
use std::collections::BTreeMap;
use test_random::Random;

/// The health check configured for service instances.
pub(crate) const CHECK: Check = Check {
    probe: Probe::Tcp,
    interval: 2_000,
    timeout: 1_000,
    unhealthy_after: 3,
    healthy_after: 2,
};

/// One process, with one request at a time.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) rng: Random,
    number: u32,
    /// Number of bids so far. Each uses a new holder id, so leftovers of an earlier bid are not mistaken for it.
    bids: u64,
    claim: Option<ClaimAttempt>,
    /// The process's broker session, and whether it is serving.
    broker: Option<(Session, bool)>,
    /// The previous broker session, which a long-stalled part of the process may still use.
    earlier: Option<Session>,
    /// The latest broadcast that it knows of.
    broadcast: u64,
}

/// A claim that it wants or holds.
#[derive(Clone, Debug)]
struct ClaimAttempt {
    purpose: Purpose,
    holder: Holder,
    /// The process has started to release the claim, and retries until that is acknowledged.
    is_leaving: bool,
}

const NAME: &str = "a";

impl Peer {
    pub(crate) fn new(number: usize, rng: Random) -> Peer {
        Peer {
            rng,
            number: u32::try_from(number).unwrap_or(0) + 1,
            bids: 0,
            claim: None,
            broker: None,
            earlier: None,
            broadcast: 0,
        }
    }

    /// The next request, owned by `lease` if there is one.
    pub(crate) fn request(&mut self, lease: Option<i64>) -> Request {
        let of_broker = |session: Session| Owner::Node(session.node.node, session.epoch);
        let hung = self.earlier.filter(|_| self.rng.chance(50));
        let broker = self.broker.filter(|(_, serves)| *serves);
        let broker = broker.map(|(session, _)| of_broker(session));
        let owner = hung.map(of_broker).or(lease.map(Owner::Lease)).or(broker);
        let Some(owner) = owner else {
            return self.broker_step();
        };
        if self
            .claim
            .as_ref()
            .is_some_and(|claim| claim.holder.owner != owner)
        {
            self.claim = None;
        }
        let command = match self.rng.below(100) {
            0..=44 => self.claim_step(owner),
            45..=62 => self.member_step(owner),
            63..=66 => Command::SetService {
                cluster: CLUSTER,
                name: "served".to_owned(),
                check: Some(CHECK),
                protect: 30,
            },
            67..=78 => Command::Add {
                cluster: CLUSTER,
                name: "counter".to_owned(),
                add: 1,
                expected: None,
            },
            79..=82 => Command::Publish {
                cluster: CLUSTER,
                subject: "news".to_owned(),
                payload: String::new(),
                timeout: self.rng.between(500, 20_000),
            },
            83..=90 => match self.broker {
                Some((session, _)) => Command::Acknowledge {
                    cluster: CLUSTER,
                    node: session.node.node,
                    epoch: session.epoch,
                    broadcast: self.broadcast,
                    ack: Ack::Applied,
                },
                None => return self.broker_step(),
            },
            _ => return self.broker_step(),
        };
        Request::Write(Change::Registry(command))
    }

    fn claim_step(&mut self, owner: Owner) -> Command {
        if self.claim.is_none() {
            self.bids += 1;
            let purposes = [
                Purpose::Lock,
                Purpose::Lock,
                Purpose::Name,
                Purpose::Election,
            ];
            self.claim = Some(ClaimAttempt {
                purpose: *self.rng.pick(&purposes),
                holder: Holder {
                    owner,
                    id: format!("{}/{}", self.number, self.bids),
                    value: String::new(),
                    identity: Identity::default(),
                },
                is_leaving: false,
            });
        }
        let claim = self.claim.as_mut().expect("it was made if there was none");
        claim.is_leaving |= self.rng.chance(250);
        if claim.is_leaving {
            return Command::Release {
                cluster: CLUSTER,
                purpose: claim.purpose,
                name: NAME.to_owned(),
                holder: claim.holder.clone(),
                token: None,
            };
        }
        let hold = self.rng.between(100, 5_000);
        Command::Acquire(ClaimRequest {
            cluster: CLUSTER,
            purpose: claim.purpose,
            name: NAME.to_owned(),
            holder: claim.holder.clone(),
            // Measured by the center's clock, which jumps in the simulation, so it guarantees nothing.
            hold: (claim.purpose == Purpose::Election).then_some(hold),
            waits: self.rng.chance(700),
        })
    }

    /// Joins or leaves a group, a service or a barrier.
    fn member_step(&mut self, owner: Owner) -> Command {
        let service = (*self.rng.pick(&["group", "served", "served", "barrier"])).to_owned();
        let id = self.number.to_string();
        if self.rng.chance(200) {
            return Command::Unregister {
                cluster: CLUSTER,
                service,
                id,
                epoch: None,
            };
        }
        let address = match service.as_str() {
            "served" => format!("10.0.0.{}:80", self.number),
            _ => String::new(),
        };
        Command::Register(Registration {
            cluster: CLUSTER,
            gather: if service == "barrier" { 2 } else { 0 },
            service,
            id,
            owner: Some(owner),
            address,
            weight: 100,
            metadata: BTreeMap::new(),
            process: Process::default(),
            incarnation: 0,
        })
    }

    /// Takes the next step in a broker's life: register, serve, get fenced.
    fn broker_step(&mut self) -> Request {
        let node = BrokerKey {
            cluster: CLUSTER,
            node: BrokerId(self.number),
        };
        let command = match self.broker {
            None if self.rng.chance(300) => placement_model::Command::CreateCluster {
                name: "one".to_owned(),
                kind: "test".to_owned(),
            },
            None => placement_model::Command::RegisterBroker(placement_model::Registration {
                node,
                incarnation: u128::from(self.rng.bits()),
                alias: String::new(),
                addresses: Vec::new(),
                labels: Labels::default(),
                weight: 1,
                caps: Caps::default(),
                clean_shutdown_of: None,
                run: Default::default(),
                ..placement_model::Registration::default()
            }),
            Some((session, false)) => placement_model::Command::ServeBroker(session),
            Some((session, true)) => {
                self.broker = None;
                self.earlier = Some(session);
                placement_model::Command::FenceBroker(session)
            }
        };
        Request::Write(Change::Placement(command))
    }

    /// Updates its state from a result.
    pub(crate) fn learn(&mut self, request: &Request, result: &OpResult) {
        let OpResult::Written { reply, .. } = result else {
            return;
        };
        match (request, reply) {
            (Request::Write(Change::Registry(Command::Release { .. })), _) => self.claim = None,
            (_, Reply::RegistryReply(answered)) => {
                if let registry::Reply::Created(id) = answered.reply {
                    self.broadcast = id;
                }
            }
            (Request::Write(Change::Placement(command)), Reply::PlacementReply(placed)) => {
                match (command, &placed.reply) {
                    (
                        placement_model::Command::RegisterBroker(registration),
                        placement_model::Reply::Registered { epoch, liveness },
                    ) => {
                        let session = Session {
                            node: registration.node,
                            epoch: *epoch,
                        };
                        self.broker = Some((session, *liveness == Liveness::Serving));
                    }
                    (
                        placement_model::Command::ServeBroker(session),
                        placement_model::Reply::Refused(_),
                    ) => {
                        self.broker.take_if(|known| known.0 == *session);
                    }
                    (placement_model::Command::ServeBroker(session), _) => {
                        self.broker = Some((*session, true));
                    }
                    _ => {}
                }
            }
            _ => {}
        }
    }
}
