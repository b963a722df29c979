//! Administrative changes persist and reach watchers.

use super::fixture::*;
use placement_model::entity::*;
use placement_model::*;

#[test]
fn adding_shards_publishes_the_group() {
    let mut cluster = Fixture::new(3);
    let group = cluster.group("orders", 2, Policy::default());
    let shards = Some(3);
    let grown = cluster.apply(Command::UpdateGroup(GroupChange {
        group,
        shards,
        ..GroupChange::default()
    }));
    // Watchers receive the shard count with the group, and route keys by it.
    assert!(grown.changes.contains(&Key::Group(group)), "{grown:?}");
}

/// Registers broker 1 as a new incarnation, or as the same one if `again`, and returns its effective labels.
fn registered(cluster: &mut Fixture, labels: Labels, again: bool) -> Labels {
    let known = cluster
        .state
        .broker(key(1))
        .expect("registered")
        .incarnation;
    let incarnation = if again { known } else { known + 100 };
    if !again {
        cluster.done(Command::FenceBroker(cluster.session(1)));
    }
    cluster.done(Command::RegisterBroker(Registration {
        labels,
        ..registration(1, incarnation, "")
    }));
    let node = cluster.state.broker(key(1)).expect("just registered");
    node.labels.clone()
}

#[test]
fn label_overrides_survive_broker_restart() {
    let labels = |rack: &str, host: &str, disk: &str| Labels {
        rack: rack.to_owned(),
        host: host.to_owned(),
        others: [("disk".to_owned(), disk.to_owned())].into(),
        ..Labels::default()
    };
    let mut cluster = Fixture::new(3);
    registered(&mut cluster, labels("a", "h", "hdd"), false);
    cluster.done(Command::DescribeBroker(Description {
        node: key(1),
        weight: None,
        labels: Some(labels("b", "h", "ssd")),
        caps: None,
    }));
    let cases = [
        // The same incarnation registers again, then a new one with the same labels.
        (true, labels("a", "h", "hdd"), labels("b", "h", "ssd")),
        (false, labels("a", "h", "hdd"), labels("b", "h", "ssd")),
        // The host is not overridden, so it follows the broker.
        (false, labels("a", "i", "hdd"), labels("b", "i", "ssd")),
        // The broker now reports the overridden rack, which ends the override. Then the machine moves.
        (false, labels("b", "i", "hdd"), labels("b", "i", "ssd")),
        (false, labels("c", "i", "hdd"), labels("c", "i", "ssd")),
    ];
    for (again, reported, expected) in cases {
        let after = registered(&mut cluster, reported.clone(), again);
        assert_eq!(after, expected, "after the broker said {reported:?}");
    }
}

#[test]
fn settings_of_a_scope_are_size_limited() {
    let mut cluster = Fixture::new(1);
    let set = |names: std::ops::Range<u32>, bytes: usize| {
        let value = "x".repeat(bytes);
        let values = names.map(|name| (name.to_string(), Some(value.clone())));
        Command::SetConfig(ConfigChange {
            scope: ConfigScope {
                cluster: CLUSTER,
                node: None,
            },
            expected: None,
            values: values.collect(),
        })
    };
    cluster.done(set(10..25, 64 * 1024));
    let rejection = cluster.refused(set(30..31, 64 * 1024));
    let text = "limit reached: 1048576 bytes of settings";
    assert_eq!(rejection.to_string(), text);
    cluster.done(set(10..20, 1024));
    cluster.done(set(30..31, 64 * 1024));
}
