//! Hidden brokers are observers: nothing is ever placed on them.

use super::fixture::*;
use crate::entity::*;
use crate::*;

#[test]
fn a_hidden_node_never_serves_and_gets_nothing() {
    let mut fixture = Fixture::new(3);
    let run = Run {
        hidden: true,
        ..Run::default()
    };
    fixture.done(Command::RegisterNode(Registration {
        run,
        ..registration(4, 99, "d")
    }));
    let session = fixture.session(4);
    let refused = fixture.refused(Command::ServeNode(session));
    assert_eq!(refused, Refusal::Hidden(NodeId(4)));
    let soft = Soft {
        caught_up: vec![session],
        ..Soft::default()
    };
    assert_eq!(checkers(&fixture.state, &soft, fixture.now), []);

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
        assignment: Some(vec![vec![NodeId(1), NodeId(2), NodeId(4)]]),
    };
    let refused = fixture.refused(Command::CreateGroup(named));
    let hidden = Refusal::Node {
        node: NodeId(4),
        constraint: Constraint::Hidden,
    };
    assert_eq!(refused, hidden);
    fixture.now += 10 * 60 * 60 * 1000;
    fixture.settle(100);
    assert_eq!(fixture.state.tally(key(4)).replicas, 0);
    let outlines = fixture.state.outlines(CLUSTER, fixture.now);
    let plans = outlines.iter().filter_map(Outline::rebalance);
    assert_eq!(plans.count(), 0, "it gets no share of {group:?}");
}
