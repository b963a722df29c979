//! The events that tell a subscriber how the topology has changed, in Sentinel's formats. Pure.

use super::topology::{Instance, Service, Topology};
use std::collections::BTreeSet;

/// A channel and its message.
pub(super) type Event = (&'static str, String);

/// Each client library listens to another of these.
const REPLICA_UP: &[&str] = &[
    "+slave",
    "-sdown",
    "+slave-reconf-done",
    "+replica-reconf-done",
];
const SENTINEL_UP: &[&str] = &["+sentinel", "-sdown"];

pub(super) fn between(before: &Topology, after: &Topology) -> Vec<Event> {
    let absent = Service::default();
    let names: BTreeSet<_> = before
        .services
        .keys()
        .chain(after.services.keys())
        .collect();
    let mut events = Vec::new();
    for name in names {
        let old = before.services.get(name).unwrap_or(&absent);
        let new = after.services.get(name).unwrap_or(&absent);
        let Some(primary) = new.primary.as_ref().or(old.primary.as_ref()) else {
            continue;
        };
        events.extend(of_primary(name, old, new, primary));
        for (role, old, new, up_channels) in [
            ("slave", &old.replicas, &new.replicas, REPLICA_UP),
            ("sentinel", &before.sentinels, &after.sentinels, SENTINEL_UP),
        ] {
            let message = |instance: &Instance| {
                format!("{role} {} {instance} @ {name} {primary}", instance.name())
            };
            let lost = up_only_in(old, new).filter(|instance| !instance.is_at(primary));
            events.extend(lost.map(|instance| ("+sdown", message(instance))));
            for instance in up_only_in(new, old) {
                events.extend(
                    up_channels
                        .iter()
                        .map(|channel| (*channel, message(instance))),
                );
            }
        }
    }
    events
}

/// ioredis drops its connection at `+switch-master`, so that is sent only for another address. node-redis never
/// receives it, so every switch also has the `sdown` events, at which it asks again.
fn of_primary(name: &str, old: &Service, new: &Service, primary: &Instance) -> Vec<Event> {
    let previous = old.primary.as_ref().unwrap_or(primary);
    let has_moved = !previous.is_at(primary);
    let was_up = old.leader().is_some();
    let is_up = new.leader().is_some();
    let mut events = Vec::new();
    if was_up && (has_moved || !is_up) {
        events.push(("+sdown", format!("master {name} {previous}")));
    }
    match (old.is_leaderless(), new.is_leaderless()) {
        (false, true) => events.push(("+odown", format!("master {name} {previous} #quorum 1/1"))),
        (true, false) => events.push(("-odown", format!("master {name} {previous}"))),
        _ => {}
    }
    if has_moved {
        events.push(("+switch-master", format!("{name} {previous} {primary}")));
    }
    if is_up && (has_moved || !was_up) {
        events.push(("-sdown", format!("master {name} {primary}")));
    }
    events
}

fn up_only_in<'a>(
    these: &'a [Instance],
    others: &'a [Instance],
) -> impl Iterator<Item = &'a Instance> {
    // The usual case, which need not compare every pair.
    let candidates = if these == others { &[] } else { these };
    candidates.iter().filter(|instance| {
        instance.is_up
            && !others
                .iter()
                .any(|other| other.is_up && other.is_at(instance))
    })
}
