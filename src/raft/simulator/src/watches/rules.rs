//! The watch rules. Each returns `Err` with a description of the violation.

use super::{Change, Delivery, StoreHistory, WatchHistory};
use std::collections::BTreeSet;

type Rule = fn(&StoreHistory, &WatchHistory) -> Result<(), String>;

/// All rules, by name.
pub(super) const ALL: [(&str, Rule); 9] = [
    ("filter", filter),
    ("ordered", ordered),
    ("unique", unique),
    ("atomic", atomic),
    ("resumable", resumable),
    ("reliable", reliable),
    ("bookmarkable", bookmarkable),
    ("previous", previous),
    ("created", created),
];

fn events(watched: &WatchHistory) -> impl Iterator<Item = &Change> {
    watched.received.iter().flat_map(batch)
}

fn batch(received: &Delivery) -> &[Change] {
    match received {
        Delivery::Events(events) => events,
        _ => &[],
    }
}

/// The changes from a revision on.
fn from(past: &StoreHistory, revision: i64) -> impl Iterator<Item = &Change> {
    let first = past
        .changes
        .partition_point(|change| change.revision < revision);
    past.changes[first..].iter()
}

/// The index of an event's change in the history.
fn position_of(past: &StoreHistory, event: &Change) -> Option<usize> {
    let first = past
        .changes
        .partition_point(|change| change.revision < event.revision);
    let rest = past.changes[first..].iter();
    let mut rest = rest.take_while(|change| change.revision == event.revision);
    Some(first + rest.position(|change| change.key == event.key)?)
}

/// Checks that only matching events are delivered.
fn filter(_: &StoreHistory, watched: &WatchHistory) -> Result<(), String> {
    match events(watched).find(|event| !watched.options.wants(event)) {
        Some(event) => Err(format!("{event:?} was delivered to {:?}", watched.options)),
        None => Ok(()),
    }
}

/// Events arrive in history order, also within a revision.
fn ordered(past: &StoreHistory, watched: &WatchHistory) -> Result<(), String> {
    let rank = |event: &Change| (event.revision, position_of(past, event));
    let received: Vec<&Change> = events(watched).collect();
    match received
        .windows(2)
        .find(|pair| rank(pair[0]) > rank(pair[1]))
    {
        Some(pair) => Err(format!("{:?} was delivered before {:?}", pair[0], pair[1])),
        None => Ok(()),
    }
}

/// No change is delivered twice.
fn unique(_: &StoreHistory, watched: &WatchHistory) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    match events(watched).find(|event| !seen.insert((event.revision, &event.key))) {
        Some(event) => Err(format!("{event:?} was delivered again")),
        None => Ok(()),
    }
}

/// The events of one revision arrive together.
fn atomic(_: &StoreHistory, watched: &WatchHistory) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for received in &watched.received {
        let revisions: BTreeSet<i64> = batch(received).iter().map(|event| event.revision).collect();
        if let Some(revision) = revisions.iter().find(|revision| seen.contains(*revision)) {
            return Err(format!("revision {revision} came in parts"));
        }
        seen.extend(revisions);
    }
    Ok(())
}

/// The first event is the first matching change, so that a client can resume where it stopped.
fn resumable(past: &StoreHistory, watched: &WatchHistory) -> Result<(), String> {
    let Some(first) = events(watched).next() else {
        return Ok(());
    };
    match from(past, watched.options.start).find(|change| watched.options.wants(change)) {
        Some(expected) if (expected.revision, &expected.key) == (first.revision, &first.key) => {
            Ok(())
        }
        expected => Err(format!(
            "{first:?} was delivered first, and not {expected:?}"
        )),
    }
}

/// No change is skipped between two events, and each event matches its change.
fn reliable(past: &StoreHistory, watched: &WatchHistory) -> Result<(), String> {
    let mut received = events(watched).peekable();
    let Some(first) = received.peek().map(|event| event.revision) else {
        return Ok(());
    };
    let mut expected = from(past, first).filter(|change| watched.options.wants(change));
    for event in received {
        match expected.next() {
            Some(expected) if same(expected, event) => {}
            expected => {
                return Err(format!(
                    "{event:?} was delivered where {expected:?} was expected"
                ));
            }
        }
    }
    Ok(())
}

/// Compares two changes, ignoring the previous version.
fn same(change: &Change, event: &Change) -> bool {
    (change.revision, &change.key, &change.now) == (event.revision, &event.key, &event.now)
}

/// After progress up to a revision, everything up to it has been delivered and none of it follows. A watch ends by
/// compaction only if undelivered revisions were compacted.
fn bookmarkable(past: &StoreHistory, watched: &WatchHistory) -> Result<(), String> {
    let (mut newest, mut progress) = (0, 0);
    for received in &watched.received {
        match received {
            Delivery::Events(events) => {
                if let Some(event) = events.iter().find(|event| event.revision <= progress) {
                    return Err(format!(
                        "{event:?} was delivered after progress up to {progress}"
                    ));
                }
                newest = events.last().map_or(newest, |event| event.revision);
            }
            Delivery::Progress(revision) => {
                let seen = newest.max(progress) + 1;
                let mut expected =
                    from(past, seen).take_while(|change| change.revision <= *revision);
                if let Some(change) = expected.find(|change| watched.options.wants(change)) {
                    return Err(format!(
                        "progress up to {revision} was delivered before {change:?}"
                    ));
                }
                if *revision < watched.options.start - 1 {
                    return Err(format!(
                        "progress up to {revision} was delivered before the start"
                    ));
                }
                progress = progress.max(*revision);
            }
            Delivery::Compacted(revision) => {
                let next = watched.options.start.max(newest + 1);
                if *revision <= next.max(progress) {
                    return Err(format!(
                        "it ended by a compaction at {revision}, but had seen all below {next}"
                    ));
                }
            }
        }
    }
    Ok(())
}

/// The previous version is correct, and is included exactly when requested, unless it was compacted.
fn previous(past: &StoreHistory, watched: &WatchHistory) -> Result<(), String> {
    for event in events(watched) {
        let Some(index) = position_of(past, event) else {
            continue;
        };
        let before = &past.changes[index].before;
        let may_miss = !watched.options.previous || event.revision <= past.compacted;
        let is_right = match &event.before {
            Some(received) => watched.options.previous && Some(received) == before.as_ref(),
            None => before.is_none() || may_miss,
        };
        if !is_right {
            return Err(format!(
                "{event:?} was delivered, but the previous version was {before:?}"
            ));
        }
    }
    Ok(())
}

/// An event marks a key as new exactly when it did not exist before.
fn created(past: &StoreHistory, watched: &WatchHistory) -> Result<(), String> {
    for event in events(watched) {
        let (Some(now), Some(index)) = (&event.now, position_of(past, event)) else {
            continue;
        };
        let is_new = past.changes[index].before.is_none();
        let says_new = now.create_revision == event.revision;
        if is_new != says_new || says_new != (now.version == 1) {
            return Err(format!(
                "{event:?} was delivered but the key is new: {is_new}"
            ));
        }
    }
    Ok(())
}
