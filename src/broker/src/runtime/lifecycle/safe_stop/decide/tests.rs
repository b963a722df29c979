//! The decision of broker 1, in a cluster of three whose group `orders` has a replica on each.

use placement_client::cluster::Policy;

use super::*;

const GROUP: u32 = 7;
const EPOCH: u64 = 10;
const FIRST_SHARD: ShardId = ShardId {
    group: GROUP,
    number: 0,
};

struct Scene {
    layout: Layout,
    center: Center,
    crashed: Vec<IsrMember>,
    unheard: BTreeSet<u32>,
    machine_groups: BTreeSet<u32>,
    failing: BTreeSet<(u32, u32)>,
}

impl Scene {
    fn new(replicas: u32, min_isr: u32) -> Scene {
        let mut layout = Layout::default();
        for id in 1..=replicas {
            let mut broker = Node {
                id,
                epoch: EPOCH,
                ..Node::default()
            };
            broker.set_state(NodeState::Serving);
            layout.nodes.insert(id, broker);
        }
        let group = Group {
            id: GROUP,
            name: "orders".to_owned(),
            policy: Some(Policy {
                replicas,
                min_isr,
                ..Policy::default()
            }),
            ..Group::default()
        };
        layout.groups.insert(GROUP, group);
        let shard = Shard {
            replicas: (1..=replicas).collect(),
            isr: (1..=replicas).collect(),
            ..Shard::default()
        };
        layout.shards.insert(FIRST_SHARD, shard);
        Scene {
            layout,
            center: Center::Reachable(Announcements::default()),
            crashed: Vec::new(),
            unheard: BTreeSet::new(),
            machine_groups: BTreeSet::new(),
            failing: BTreeSet::new(),
        }
    }

    fn broker(&mut self, node: u32) -> &mut Node {
        self.layout.nodes.get_mut(&node).unwrap()
    }

    fn shard(&mut self) -> &mut Shard {
        self.layout.shards.get_mut(&FIRST_SHARD).unwrap()
    }

    fn announced(&mut self) -> &mut Announcements {
        match &mut self.center {
            Center::Reachable(announced) => announced,
            other => panic!("the center is {other:?}"),
        }
    }

    /// Ends a broker with an orderly stop.
    fn stop(&mut self, node: u32) {
        self.broker(node).stopping = true;
        self.broker(node).set_state(NodeState::Fenced);
        self.shard().isr.retain(|member| *member != node);
    }

    fn check(&self, waiter: &mut Waiter) -> String {
        let facts = Facts {
            layout: &self.layout,
            center: &self.center,
            crashed: &self.crashed,
            unheard: &self.unheard,
            machine_groups: &self.machine_groups,
            failing: &self.failing,
        };
        match waiter.check(facts) {
            Need::Shards(blockers) => blockers.to_string(),
            other => format!("{other:?}"),
        }
    }

    /// The result for a broker that is asked to stop now.
    fn need(&self) -> String {
        self.check(&mut Waiter::new(1, &self.layout))
    }
}

#[test]
fn broker_waits_until_another_is_back_in_sync() {
    let mut scene = Scene::new(3, 2);
    assert_eq!(scene.need(), "Spare");
    scene.stop(3);
    assert_eq!(scene.need(), "orders/0 (broker 3 is down)");
    scene.broker(3).stopping = false;
    scene.broker(3).set_state(NodeState::Serving);
    assert_eq!(scene.need(), "orders/0 (broker 3 is not in sync)");
    scene.shard().isr = vec![2];
    assert_eq!(scene.need(), "Spare");
}

#[test]
fn crash_counts_before_the_center_knows_of_it() {
    let mut scene = Scene::new(3, 2);
    let (node, epoch) = (2, EPOCH);
    scene.crashed.push(IsrMember { node, epoch });
    assert_eq!(scene.need(), "orders/0 (broker 2 is down)");
    scene.broker(2).epoch += 1;
    assert_eq!(scene.need(), "Spare");
}

#[test]
fn silent_broker_is_awaited_although_it_is_listed_as_in_sync() {
    let mut scene = Scene::new(3, 2);
    let mut waiter = Waiter::new(1, &scene.layout);
    scene.unheard.insert(3);
    assert_eq!(scene.check(&mut waiter), "orders/0 (broker 3 is silent)");
    // The silent broker may be back in a moment, so two stops are not those of the whole cluster.
    scene.announced().stopping = [(1, 20), (2, 21)].into();
    assert_eq!(scene.check(&mut waiter), "orders/0 (broker 3 is silent)");
    scene.unheard.clear();
    assert_eq!(scene.check(&mut waiter), "Spare");
}

#[test]
fn silent_broker_holds_nothing_up_while_enough_others_stay() {
    let mut scene = Scene::new(4, 2);
    scene.unheard.insert(3);
    assert_eq!(scene.need(), "Spare");
}

#[test]
fn earlier_announcement_goes_first() {
    let mut scene = Scene::new(3, 2);
    scene.announced().stopping = [(1, 20), (2, 21)].into();
    assert_eq!(scene.need(), "Spare");
    scene.announced().stopping = [(1, 21), (2, 20)].into();
    assert_eq!(scene.need(), "orders/0 (broker 2 is stopping)");
    scene.announced().stopping = [(2, 20)].into();
    assert_eq!(scene.need(), "orders/0 (broker 2 is stopping)");
}

#[test]
fn brokers_that_are_all_stopped_do_not_wait() {
    let mut scene = Scene::new(3, 2);
    let mut waiter = Waiter::new(1, &scene.layout);
    scene.stop(3);
    assert_eq!(scene.check(&mut waiter), "orders/0 (broker 3 is down)");
    scene.announced().stopping = [(1, 20), (2, 21)].into();
    assert_eq!(scene.check(&mut waiter), "WholeCluster");
    scene.announced().stopping.remove(&2);
    scene.stop(2);
    assert_eq!(scene.check(&mut waiter), "WholeCluster");
}

#[test]
fn last_broker_waits_for_one_that_had_stopped_before() {
    let mut scene = Scene::new(2, 1);
    scene.broker(2).stopping = true;
    scene.announced().stopping = [(2, 20), (1, 21)].into();
    assert_eq!(scene.need(), "orders/0 (broker 2 is stopping)");
}

#[test]
fn shard_that_needs_every_replica_holds_nothing_up() {
    assert_eq!(Scene::new(1, 1).need(), "Spare");
    let mut scene = Scene::new(2, 2);
    assert_eq!(scene.need(), "Spare");
    scene.stop(2);
    assert_eq!(scene.need(), "Spare");
}

#[test]
fn learner_is_worth_waiting_for() {
    let mut scene = Scene::new(3, 2);
    scene.shard().replicas = vec![1, 2];
    scene.shard().isr = vec![1, 2];
    scene.shard().learners = vec![3];
    assert_eq!(scene.need(), "orders/0 (broker 3 is not in sync)");
}

#[test]
fn state_machine_needs_one_successor_with_its_state() {
    let mut scene = Scene::new(3, 2);
    scene.announced().rebuilding = [2, 3].into();
    assert_eq!(scene.need(), "Spare");
    scene.machine_groups.insert(GROUP);
    assert_eq!(
        scene.need(),
        "orders/0 (a state on broker 2 is rebuilding or failing)"
    );
    scene.announced().rebuilding.remove(&3);
    assert_eq!(scene.need(), "Spare");
}

#[test]
fn broker_waits_for_the_center_only_while_it_serves() {
    let mut scene = Scene::new(3, 2);
    scene.center = Center::Away;
    assert_eq!(scene.need(), "orders/0 (the center does not respond)");
    scene.center = Center::Lost;
    assert_eq!(scene.need(), "Spare");
}

#[test]
fn only_the_first_shards_are_named() {
    let mut scene = Scene::new(3, 2);
    scene.stop(3);
    for number in 1..12 {
        let (id, shard) = (
            ShardId {
                number,
                ..FIRST_SHARD
            },
            scene.shard().clone(),
        );
        scene.layout.shards.insert(id, shard);
    }
    let named = [0, 1, 2].map(|number| format!("orders/{number} (broker 3 is down)"));
    assert_eq!(scene.need(), format!("{} and 9 more", named.join(", ")));
}

#[test]
fn failing_broker_waits_only_while_its_shard_works() {
    let mut scene = Scene::new(3, 2);
    scene.machine_groups.insert(GROUP);
    scene.failing.insert((GROUP, 0));
    scene.stop(3);
    assert_eq!(scene.need(), "orders/0 (broker 3 is down)");
    scene.announced().rebuilding.insert(2);
    assert_eq!(scene.need(), "Spare");
}
