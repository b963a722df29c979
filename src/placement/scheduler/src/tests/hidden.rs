//! Hidden brokers are observers: nothing is ever placed on them.

use super::fixture::*;
use placement_model::entity::*;
use placement_model::*;
use scheduler::*;

#[test]
fn a_hidden_node_never_serves_and_gets_nothing() {
    let mut fixture = Fixture::new(3);
    let run = Run {
        hidden: true,
        ..Run::default()
    };
    fixture.done(Command::RegisterBroker(Registration {
        run,
        ..registration(4, 99, "d")
    }));
    let session = fixture.session(4);
    let refused = fixture.refused(Command::ServeBroker(session));
    assert_eq!(refused, Rejection::Hidden(BrokerId(4)));
    let observed = Observations {
        caught_up: vec![session],
        ..Observations::default()
    };
    assert_eq!(checkers(&fixture.state, &observed, fixture.now), []);

    // Strict, one replica per rack: the hidden broker's rack must not count.
    let policy = Policy {
        strictness: Strictness::Strict,
        ..Policy::default()
    };
    let group = fixture.group("g", 12, policy.clone());
    let named = NewGroup {
        cluster: CLUSTER,
        name: "h".to_owned(),
        policy,
        shards: 1,
        assignment: Some(vec![vec![BrokerId(1), BrokerId(2), BrokerId(4)]]),
        ..NewGroup::default()
    };
    let refused = fixture.refused(Command::CreateGroup(named));
    let hidden = Rejection::Broker {
        node: BrokerId(4),
        constraint: Constraint::Hidden,
    };
    assert_eq!(refused, hidden);
    fixture.now += 10 * 60 * 60 * 1000;
    fixture.settle(100);
    assert_eq!(fixture.state.broker_counts(key(4)).replicas, 0);
    let inputs = scheduler::planner_inputs(&fixture.state, CLUSTER, fixture.now);
    let plans = inputs.iter().filter_map(PlannerInput::rebalance);
    assert_eq!(plans.count(), 0, "it gets no share of {group:?}");
}
