//! Violates each rule on purpose and checks that exactly the expected rules report it.

use super::*;

fn version(revision: i64, create_revision: i64, version: i64) -> Version {
    Version {
        revision,
        create_revision,
        version,
        value: format!("v{revision}").into_bytes(),
    }
}

fn change(revision: i64, key: &str, now: Option<Version>, before: Option<Version>) -> Change {
    Change {
        revision,
        key: key.as_bytes().to_vec(),
        now,
        before,
    }
}

/// `a` is put twice, deleted, and put again; `b` changes along with it.
fn past() -> StoreHistory {
    let first = version(2, 2, 1);
    let second = version(3, 2, 2);
    StoreHistory {
        changes: vec![
            change(2, "a", Some(first.clone()), None),
            change(3, "a", Some(second.clone()), Some(first)),
            change(3, "b", Some(version(3, 3, 1)), None),
            change(4, "a", None, Some(second)),
            change(5, "a", Some(version(5, 5, 1)), None),
        ],
        compacted: 0,
    }
}

fn options() -> WatchOptions {
    WatchOptions {
        key: b"a".to_vec(),
        range_end: b"c".to_vec(),
        start: 2,
        previous: true,
        ..WatchOptions::default()
    }
}

/// The correct responses for a watcher of all keys: one batch per revision.
fn correct_responses() -> Vec<Delivery> {
    let changes = past().changes;
    let batches = [2, 3, 4, 5].map(|revision| {
        let of = changes.iter().filter(|change| change.revision == revision);
        Delivery::Events(of.cloned().collect())
    });
    batches.to_vec()
}

fn broken(options: WatchOptions, received: Vec<Delivery>) -> Vec<&'static str> {
    let broken = check(&past(), &WatchHistory { options, received });
    broken.into_iter().map(|broken| broken.rule).collect()
}

fn edited(edit: impl FnOnce(&mut Vec<Delivery>)) -> Vec<&'static str> {
    let mut received = correct_responses();
    edit(&mut received);
    broken(options(), received)
}

fn batch(received: &mut [Delivery], index: usize) -> &mut Vec<Change> {
    match &mut received[index] {
        Delivery::Events(events) => events,
        other => panic!("no events but {other:?}"),
    }
}

#[test]
fn valid_histories_pass() {
    assert_eq!(edited(|_| {}), [""; 0]);
    // The whole history in one batch, and a prefix of it.
    let together = correct_responses()
        .into_iter()
        .flat_map(|received| match received {
            Delivery::Events(events) => events,
            _ => Vec::new(),
        });
    assert_eq!(
        broken(options(), vec![Delivery::Events(together.collect())]),
        [""; 0]
    );
    assert_eq!(edited(|received| received.truncate(2)), [""; 0]);
    assert_eq!(
        edited(|received| received.insert(1, Delivery::Progress(2))),
        [""; 0]
    );
    assert_eq!(
        edited(|received| received.push(Delivery::Progress(9))),
        [""; 0]
    );
    let compacted = |received: &mut Vec<Delivery>| {
        received.truncate(1);
        received.push(Delivery::Compacted(4));
    };
    assert_eq!(edited(compacted), [""; 0]);
}

#[test]
fn each_rule_detects_its_violation() {
    let filtered = WatchOptions {
        no_delete: true,
        ..options()
    };
    assert_eq!(
        broken(filtered, correct_responses()),
        ["filter", "reliable"]
    );
    let elsewhere = WatchOptions {
        range_end: Vec::new(),
        ..options()
    };
    assert_eq!(
        broken(elsewhere, correct_responses()),
        ["filter", "reliable"]
    );
    let later = WatchOptions {
        start: 3,
        ..options()
    };
    assert_eq!(
        broken(later, correct_responses()),
        ["filter", "resumable", "reliable"]
    );
    assert_eq!(
        edited(|received| batch(received, 1).reverse()),
        ["ordered", "reliable"]
    );
    assert_eq!(
        edited(|received| received.swap(1, 2)),
        ["ordered", "reliable"]
    );
    let again = |received: &mut Vec<Delivery>| received.insert(1, received[0].clone());
    assert_eq!(edited(again), ["unique", "atomic", "reliable"]);
    let parted = |received: &mut Vec<Delivery>| {
        let last = batch(received, 1).pop().expect("two events");
        received.insert(2, Delivery::Events(vec![last]));
    };
    assert_eq!(edited(parted), ["atomic"]);
    assert_eq!(edited(|received| drop(received.remove(0))), ["resumable"]);
    assert_eq!(edited(|received| drop(received.remove(1))), ["reliable"]);
    assert_eq!(
        edited(|received| drop(batch(received, 1).pop())),
        ["reliable"]
    );
    let altered = |received: &mut Vec<Delivery>| {
        batch(received, 1)[0].now.as_mut().expect("a put").value = b"other".to_vec();
    };
    assert_eq!(edited(altered), ["reliable"]);
}

#[test]
fn progress_and_compaction_are_checked() {
    let ahead = |received: &mut Vec<Delivery>| received.insert(1, Delivery::Progress(3));
    assert_eq!(edited(ahead), ["bookmarkable"]);
    let at_last = |received: &mut Vec<Delivery>| {
        received.truncate(3);
        received.push(Delivery::Progress(5));
    };
    assert_eq!(edited(at_last), ["bookmarkable"]);
    let early = WatchOptions {
        start: 9,
        ..options()
    };
    assert_eq!(broken(early, vec![Delivery::Progress(7)]), ["bookmarkable"]);
    let needless = |received: &mut Vec<Delivery>| {
        received.truncate(2);
        received.push(Delivery::Compacted(4));
    };
    assert_eq!(edited(needless), ["bookmarkable"]);
}

#[test]
fn previous_versions_and_creations_are_checked() {
    let missing = |received: &mut Vec<Delivery>| batch(received, 2)[0].before = None;
    assert_eq!(edited(missing), ["previous"]);
    let unasked = WatchOptions {
        previous: false,
        ..options()
    };
    assert_eq!(broken(unasked, correct_responses()), ["previous"]);
    let wrong =
        |received: &mut Vec<Delivery>| batch(received, 2)[0].before = Some(version(2, 2, 1));
    assert_eq!(edited(wrong), ["previous"]);
    let old = |received: &mut Vec<Delivery>| {
        batch(received, 3)[0]
            .now
            .as_mut()
            .expect("a put")
            .create_revision = 2;
    };
    assert_eq!(edited(old), ["reliable", "created"]);
    let mut compacted = past();
    compacted.compacted = 4;
    let mut received = correct_responses();
    batch(&mut received, 2)[0].before = None;
    let options = options();
    assert_eq!(check(&compacted, &WatchHistory { options, received }), []);
}
