//! Which members are left over after a set has shrunk, and in which order they are removed. No I/O.

/// The N of a host or an address whose first label is `SET-N`.
pub fn ordinal(set: &str, address: &str) -> Option<usize> {
    let label = address.split(['.', ':']).next()?;
    label.strip_prefix(set)?.strip_prefix('-')?.parse().ok()
}

/// Whether the member at `address` is left over after the set named `set` has shrunk to `count` members.
pub fn is_surplus(set: &str, count: usize, address: &str) -> bool {
    ordinal(set, address).is_some_and(|ordinal| ordinal >= count)
}

/// What the container of a surplus member is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The container runs without announcing a stop, so it may join again after its removal.
    Running,
    /// The container has been sent SIGTERM, and serves until the quorum can spare it.
    Stopping,
    /// The container does not respond.
    Gone,
}

/// The addresses of the surplus members that can be removed now.
///
/// Members are removed in the order in which they stop. The leader counts a voter as reachable for an election timeout
/// after it has stopped, so it would agree to remove the one that has stayed for the quorum's sake.
pub fn removable<'a>(surplus: &[(&'a str, Presence)]) -> Vec<&'a str> {
    let with = |wanted| {
        surplus
            .iter()
            .filter(move |(_, presence)| *presence == wanted)
            .map(|(address, _)| *address)
    };
    // A member that has begun its shutdown no longer announces it, so one that seems to run may be the next to go.
    if with(Presence::Stopping).count() == surplus.len() {
        with(Presence::Stopping).max().into_iter().collect()
    } else {
        with(Presence::Gone).collect()
    }
}
