//! Tests of maintenance scheduling and log retention.

use super::*;
use crossbeam_channel::Receiver;

fn maintenance() -> (Maintenance, Receiver<Task>) {
    let config = Config {
        node_id: 1,
        founding_voters: vec![1],
        joining: false,
        new_instance: 1,
        cluster_id: 1,
        heartbeat: Duration::from_millis(100),
        election: Duration::from_secs(1),
        seed: 1,
        proposals_count_max: 1,
        proposals_bytes_max: 1,
        command_bytes_max: 1,
        log_retention_entries: 10,
        log_retention_bytes: 1000,
        tuning: crate::Tuning::default(),
    };
    let (tx, rx) = crossbeam_channel::bounded(crate::maintenance::TASKS_MAX);
    (Maintenance::new(&config, tx, 0), rx)
}

fn next_save(rx: &Receiver<Task>) -> Option<Save> {
    match rx.try_recv().ok()? {
        Task::Save(save) => Some(save),
        Task::Snapshot { to } => panic!("unexpected snapshot task for node {to}"),
        Task::Halt { index } => panic!("no entries up to {index} were lost"),
    }
}

#[test]
fn watermark_is_saved_once_per_second() {
    let (mut maintenance, rx) = maintenance();
    let counters = Counters::default();
    let mut saved = 0;
    for tick in 1..=100 {
        maintenance.tick(&counters, tick);
        if let Some(save) = next_save(&rx) {
            assert!(!save.flush);
            assert_eq!(save.watermark, tick);
            saved += 1;
            maintenance.in_progress = false;
        }
    }
    assert_eq!(saved, 10);
}

#[test]
fn flush_is_triggered_by_bytes_commands_or_time() {
    for (bytes, commands, ticks) in [
        (UNFLUSHED_BYTES_MAX, 1, 1),
        (1, UNFLUSHED_COMMANDS_MAX, 1),
        (1, 1, 600),
        (0, 0, 600),
    ] {
        let (mut maintenance, rx) = maintenance();
        let counters = Counters::default();
        counters.applied_bytes.store(bytes, Ordering::Relaxed);
        counters
            .proposals_applied
            .store(commands, Ordering::Relaxed);
        for tick in 1..=ticks {
            assert!(rx.try_recv().is_err(), "early, at tick {tick}");
            maintenance.tick(&counters, 0);
        }
        assert!(next_save(&rx).is_some_and(|save| save.flush));
        maintenance.in_progress = false;
        maintenance.tick(&counters, 0);
        assert!(rx.try_recv().is_err(), "once");
    }
}

#[test]
fn one_task_runs_at_a_time() {
    let (mut maintenance, rx) = maintenance();
    let counters = Counters::default();
    counters
        .applied_bytes
        .store(UNFLUSHED_BYTES_MAX, Ordering::Relaxed);
    maintenance.tick(&counters, 0);
    assert!(rx.try_recv().is_ok());
    counters
        .applied_bytes
        .store(3 * UNFLUSHED_BYTES_MAX, Ordering::Relaxed);
    for _ in 0..100 {
        maintenance.tick(&counters, 5);
    }
    assert!(rx.try_recv().is_err(), "the first task has not completed");
}
