//! Rules: placement, repair, blocked repairs and balancing within them.

use super::fleet::{CLUSTER, Fleet};
use placement_model::entity::*;
use placement_model::unlogged::intents::{Intent, IntentKind, IntentState};
use placement_model::*;
use std::assert_matches;

fn rules(require: &[&str], forbid: &[&str], leader_zones: &[&str]) -> Rules {
    let list = |items: &[&str]| items.iter().map(|it| (*it).to_owned()).collect();
    Rules {
        require: list(require),
        forbid: list(forbid),
        leader_zones: list(leader_zones),
    }
}

fn add_broker(fleet: &mut Fleet, tier: &str) {
    let node = fleet.add_broker(Resources::from_fn(|_| 1_000), 100);
    let mut labels = fleet.state.broker(node).expect("just added").labels.clone();
    labels.others.insert("tier".to_owned(), tier.to_owned());
    let description = Description {
        node,
        weight: None,
        labels: Some(labels),
        caps: None,
    };
    fleet.apply(Command::DescribeBroker(description));
}

/// Brokers 1 to 3 have the label `tier=ssd`, and 4 to 6 `tier=hdd`. One group of 30 idle shards has these rules.
fn fleet(rules: Rules) -> (Fleet, GroupId) {
    let mut fleet = Fleet::new(1);
    fleet.check = crate::tests::invariants::asserting();
    for tier in ["ssd", "ssd", "ssd", "hdd", "hdd", "hdd"] {
        add_broker(&mut fleet, tier);
    }
    let options = GroupOptions {
        rules,
        ..GroupOptions::default()
    };
    let group = fleet.add_group(options, &[ShardLoad::default(); 30]);
    (fleet, group)
}

fn intent(fleet: &Fleet) -> Option<Intent> {
    fleet.intent(IntentKind::Rules)
}

#[test]
fn values_of_one_name_are_alternatives_and_names_must_all_match() {
    let labels = Labels {
        zone: "a".to_owned(),
        others: [("tier".to_owned(), "ssd".to_owned())].into(),
        ..Labels::default()
    };
    for (require, forbid, is_allowed) in [
        (&["tier=ssd", "tier=nvme"][..], &[][..], true),
        (&["tier=ssd", "zone=a"], &["tenant=a"], true),
        (&["tier=ssd", "zone=b"], &[], false),
        (&["tenant=a"], &[], false),
        (&[], &["tier=hdd", "zone=a"], false),
    ] {
        assert_eq!(
            rules(require, forbid, &[]).allows(&labels),
            is_allowed,
            "{require:?} {forbid:?}"
        );
    }
}

#[test]
fn malformed_rules_are_refused() {
    let (mut fleet, group) = fleet(Rules::default());
    for (rules, text) in [
        (rules(&["ssd"], &[], &[]), "name=value"),
        (rules(&[], &["tier="], &[]), "a name must be"),
        (
            rules(&["a=b"], &["a=b"], &[]),
            "both required and forbidden",
        ),
        (rules(&[], &[], &["z"; 33]), "at most 32"),
    ] {
        let reply = fleet.apply(Command::UpdateGroup(GroupChange::of_rules(group, rules)));
        assert_matches!(&reply, Reply::Refused(it) if it.to_string().contains(text));
    }
}

#[test]
fn a_new_group_is_placed_by_its_rules_and_balanced_within_them() {
    let (mut fleet, _) = fleet(rules(&["tier=ssd"], &[], &["a"]));
    assert_eq!(fleet.counts(|it| it.replicas), [30, 30, 30, 0, 0, 0]);
    assert_eq!(fleet.counts(|it| it.leaders), [30, 0, 0, 0, 0, 0]);
    assert!(!fleet.balance_counts());
    add_broker(&mut fleet, "ssd");
    assert!(fleet.balance_counts());
    assert_eq!(fleet.counts(|it| it.replicas), [15, 30, 30, 0, 0, 0, 15]);
    assert_eq!(fleet.counts(|it| it.leaders), [15, 0, 0, 0, 0, 0, 15]);
    assert!(!fleet.balance_counts());
}

#[test]
fn violations_are_repaired() {
    let (mut fleet, group) = fleet(Rules::default());
    fleet.apply(Command::UpdateGroup(GroupChange::of_rules(
        group,
        rules(&[], &["tier=ssd"], &["b"]),
    )));
    assert_eq!(
        intent(&fleet).map(|it| it.state),
        Some(IntentState::Progressing)
    );
    fleet.run(60);
    assert_eq!(fleet.counts(|it| it.replicas), [0, 0, 0, 30, 30, 30]);
    assert_eq!(fleet.counts(|it| it.leaders), [0, 0, 0, 0, 30, 0]);
    assert_eq!(
        (
            intent(&fleet),
            scheduler::rule_violations(&fleet.state, CLUSTER)
        ),
        (None, 0)
    );
    let shard = ShardId { group, number: 0 };
    let away = Command::TransferLeader {
        shard,
        to: Some(BrokerId(4)),
        expected: None,
    };
    let (node, constraint) = (BrokerId(4), Constraint::LeaderZone);
    assert_eq!(
        fleet.apply(away),
        Reply::Refused(Rejection::Broker { node, constraint })
    );
}

#[test]
fn violations_that_cannot_be_repaired_are_blocked_with_the_reason() {
    for (rules, reason) in [
        (rules(&["tier=nvme"], &[], &[]), "rules do not allow"),
        (
            rules(&[], &[], &["z"]),
            "no in-sync replica in a preferred zone",
        ),
    ] {
        let (mut fleet, group) = fleet(Rules::default());
        fleet.apply(Command::UpdateGroup(GroupChange::of_rules(group, rules)));
        fleet.run(30);
        let intent = intent(&fleet).expect("violations");
        assert_eq!((intent.state, intent.remaining), (IntentState::Blocked, 30));
        assert!(
            intent.reason.as_ref().is_some_and(|it| it.contains(reason)),
            "{intent:?}"
        );
        assert!(fleet.moved.is_empty());
    }
}

#[test]
fn a_rule_is_named_before_a_cause_that_passes() {
    let (mut fleet, group) = fleet(rules(&["tier=ssd"], &[], &[]));
    for node in [4, 5, 6].map(BrokerId) {
        let node = fleet.session(node).node;
        fleet.apply(Command::Cordon { node, on: true });
    }
    fleet.drain(BrokerId(1), true);
    fleet.run(60);
    let drain = fleet.intent(IntentKind::Drain).expect("a drain");
    let explained = scheduler::explain(&fleet.state, ShardId { group, number: 0 });
    let explained = explained.expect("a shard").nodes.remove(3).text;
    for text in [drain.reason.expect("it is blocked"), explained] {
        assert!(text.contains("it lacks tier=ssd"), "{text}");
    }
}
