use super::*;
use protocol::placement::v1 as native;

/// A message with one put for each of `revisions`, which is complete up to `revision`.
pub(in crate::watch) fn puts(revisions: &[i64], revision: i64) -> WatchResponse {
    let event = |revision: &i64| KeyEvent {
        item: Some(native::Item {
            key: "k".into(),
            mod_revision: *revision,
            ..native::Item::default()
        }),
        ..KeyEvent::default()
    };
    WatchResponse {
        events: revisions.iter().map(event).collect(),
        revision,
        ..WatchResponse::default()
    }
}

fn opened(revision: i64, newest_revision: i64) -> WatchResponse {
    WatchResponse {
        newest_revision,
        ..puts(&[], revision)
    }
}

/// Drains the buffered events as revision and number of changes.
fn drain(position: &mut Position) -> Vec<(i64, usize)> {
    let count = |event| match event {
        WatchEvent::Changes { revision, changes } => (revision, changes.len()),
        WatchEvent::Compacted { from, until } => panic!("compacted from {from} to {until}"),
    };
    std::iter::from_fn(|| position.next()).map(count).collect()
}

#[test]
fn starts_after_creation_or_at_requested_revision() {
    let mut new = Position::new(None);
    assert!(!new.is_open());
    new.take(opened(7, 7));
    assert!(new.is_open());
    assert_eq!(new.after(), Some(7));

    let mut old = Position::new(Some(2));
    old.take(opened(2, 7));
    assert_eq!(old.after(), Some(2), "what is between has yet to come");
    old.take(puts(&[3, 5], 5));
    assert_eq!(drain(&mut old), [(3, 1), (5, 1)]);
    assert_eq!(old.after(), Some(5));
}

#[test]
fn revision_is_delivered_whole_and_once() {
    let mut position = Position::new(Some(1));
    position.take(puts(&[2, 2, 3], 2));
    assert_eq!(drain(&mut position), [(2, 2)]);
    position.restart();
    position.take(puts(&[3, 3], 2));
    assert_eq!(drain(&mut position), []);
    position.take(puts(&[3, 4], 4));
    assert_eq!(drain(&mut position), [(3, 3), (4, 1)]);
}

#[test]
fn progress_advances_resume_point() {
    let mut position = Position::new(None);
    position.take(puts(&[], 90));
    position.take(puts(&[], 50));
    assert_eq!(position.after(), Some(90), "it never goes back");
}

#[test]
fn compaction_reports_missing_range() {
    let mut position = Position::new(Some(2));
    let compacted = WatchResponse {
        compacted_revision: 8,
        ..puts(&[], 2)
    };
    position.take(compacted.clone());
    assert_eq!(
        position.next(),
        Some(WatchEvent::Compacted { from: 3, until: 8 })
    );
    assert_eq!(position.after(), Some(7));
    position.take(compacted);
    assert_eq!(position.next(), None, "nothing is missing any more");
}

#[test]
fn a_center_that_has_lost_changes_is_noticed() {
    let mut position = Position::new(Some(9));
    position.take(opened(9, 9));
    assert!(!position.is_ahead());
    position.take(opened(9, 4));
    assert!(position.is_ahead());
}
