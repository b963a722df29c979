//! Balancing by counts while a broker is down, and is expected back.

use super::*;

#[test]
fn leaders_are_balanced_among_the_brokers_that_serve_and_replicas_wait() {
    let second = BrokerId(2);
    let mut fleet = brokers(3);
    fleet.balances_counts = true;
    fleet.change_settings(LoadSettingsChange {
        enabled: Some(false),
        ..LoadSettingsChange::default()
    });
    fleet.add_group(GroupOptions::default(), &[requests(1); 24]);
    fleet.run(30);
    fleet.machine(FIRST).process = Process::Dead;
    fleet.run(30);
    fleet.machine(second).process = Process::Dead;
    fleet.run(10);
    assert_eq!(leaders(&fleet), [0, 0, 24]);

    fleet.machine(second).process = Process::Starting;
    fleet.add_broker(CAPACITY, 100);
    fleet.run(60);
    assert_eq!(leaders(&fleet), [0, 12, 12, 0]);
    assert_eq!(replicas(&fleet), [24, 24, 24, 0]);

    fleet.machine(FIRST).process = Process::Starting;
    fleet.run(120);
    assert!(fleet.copies() > 0);
    assert_eq!(leaders(&fleet), [6; 4]);
}
