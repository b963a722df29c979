use super::*;
use protocol::etcdserverpb::ResponseHeader;

fn at(revision: i64) -> WatchResponse {
    WatchResponse {
        header: Some(ResponseHeader {
            revision,
            ..ResponseHeader::default()
        }),
        ..WatchResponse::default()
    }
}

fn created(revision: i64) -> WatchResponse {
    WatchResponse {
        created: true,
        ..at(revision)
    }
}

/// A message with one put for each revision.
pub(in crate::watch) fn puts(revisions: &[i64]) -> WatchResponse {
    let event = |revision: &i64| {
        let kv = KeyValue {
            key: "k".into(),
            mod_revision: *revision,
            ..KeyValue::default()
        };
        let event = Event {
            kv: Some(kv),
            ..Event::default()
        };
        event.encode_to_vec().into()
    };
    WatchResponse {
        events: revisions.iter().map(event).collect(),
        ..at(revisions.last().copied().unwrap_or(0))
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
    let mut new = Position::new(0);
    assert!(!new.is_open());
    new.take(created(7)).expect("served");
    assert!(new.is_open());
    assert_eq!((new.first(), new.revision()), (8, 7));

    let mut old = Position::new(3);
    old.take(created(7)).expect("served");
    assert_eq!(old.first(), 3, "what is between has yet to come");
    old.take(puts(&[3, 5])).expect("served");
    assert_eq!(drain(&mut old), [(3, 1), (5, 1)]);
    assert_eq!(old.first(), 6);
}

#[test]
fn revision_is_delivered_whole_and_once() {
    let mut position = Position::new(0);
    position.take(created(1)).expect("served");
    position.take(puts(&[2, 2, 3])).expect("served");
    assert_eq!(drain(&mut position), [(2, 2), (3, 1)]);
    // A new stream that starts too early.
    position.take(created(9)).expect("served");
    position.take(puts(&[2, 2, 3, 4, 4])).expect("served");
    assert_eq!(drain(&mut position), [(4, 2)]);
}

#[test]
fn progress_advances_resume_point() {
    let mut position = Position::new(0);
    position.take(created(1)).expect("served");
    position.take(at(90)).expect("served");
    assert_eq!(position.first(), 91);
    position.take(at(50)).expect("served");
    assert_eq!(position.first(), 91, "it never goes back");
}

#[test]
fn compaction_reports_missing_range() {
    let mut position = Position::new(3);
    let compacted = WatchResponse {
        canceled: true,
        compact_revision: 8,
        ..at(0)
    };
    assert_eq!(position.take(compacted.clone()), Err(End::Retry));
    assert_eq!(
        position.next(),
        Some(WatchEvent::Compacted { from: 3, until: 8 })
    );
    assert_eq!(position.first(), 8);
    assert_eq!(position.take(compacted), Err(End::Retry));
    assert_eq!(position.next(), None, "nothing is missing any more");
}

#[test]
fn only_a_rejection_ends_the_watch() {
    let canceled = |reason: &str| WatchResponse {
        canceled: true,
        cancel_reason: reason.to_owned(),
        ..at(0)
    };
    let mut position = Position::new(3);
    let passing = [
        "",
        "etcdserver: the local store could not be read",
        "too many watchers on this node: limits.watchers_max is 3",
        "rpc error: code = InvalidArgument desc = etcdserver: user name is empty",
        "rpc error: code = InvalidArgument desc = etcdserver: revision of auth store is old",
    ];
    for reason in passing {
        assert_eq!(position.take(canceled(reason)), Err(End::Retry), "{reason}");
    }
    let denied = "etcdserver: permission denied".to_owned();
    assert_eq!(position.take(canceled(&denied)), Err(End::Refused(denied)));
    let mut garbled = puts(&[3]);
    garbled.events = vec![Bytes::from_static(b"\xff\xff")];
    assert_eq!(position.take(garbled), Err(End::Retry));
}
