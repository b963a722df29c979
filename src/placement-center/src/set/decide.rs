//! The decisions of a server in a set: how it gets a cluster, and when it may stop. No I/O.

use std::time::Duration;

/// How long it must stay safe to stop. Members that are sent SIGTERM together notice each other in that time.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(2);
/// How long a member must stay unready before it stops regardless. An election makes it unready for less.
pub(super) const ELECTION_TIME: Duration = Duration::from_secs(10);

/// What is known of another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Peer {
    /// The server has proved the token, has an empty volume, and agrees on which server bootstraps.
    Empty,
    /// Like `Empty`, but it has backups of the cluster.
    BackedUp,
    /// The server is a voter with a quorum.
    Ready,
    /// The server is a voter with a quorum, and has been sent SIGTERM.
    Stopping,
    /// The server does not serve or does not respond, so it may have data.
    Unknown,
}

/// A server that has no data directory that it can resume.
#[derive(Clone, Copy, Debug)]
pub(super) struct Newcomer {
    pub(super) is_empty: bool,
    pub(super) has_backups: bool,
    pub(super) is_first: bool,
    pub(super) may_bootstrap: bool,
}

/// What a [`Newcomer`] does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// Join through the peer with this index.
    Join(usize),
    Bootstrap,
    Wait(WaitReason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WaitReason {
    OthersMayHaveData,
    OwnData,
    FirstBootstraps,
    BootstrapIsOff,
    Backups,
}

/// A missing response is never taken for an empty volume: a cluster is created only if every server says that it has
/// none. A majority would not do, because the one survivor of a cluster may hold its last copy. A backup on any
/// server shows that the set has lost its data, and is not new.
pub(super) fn start(own: Newcomer, peers: &[Peer]) -> Start {
    let find = |wanted| peers.iter().position(|peer| *peer == wanted);
    if let Some(index) = find(Peer::Ready).or(find(Peer::Stopping)) {
        Start::Join(index)
    } else if peers.contains(&Peer::Unknown) {
        Start::Wait(WaitReason::OthersMayHaveData)
    } else if !own.is_empty {
        Start::Wait(WaitReason::OwnData)
    } else if !own.may_bootstrap {
        Start::Wait(WaitReason::BootstrapIsOff)
    } else if own.has_backups || peers.contains(&Peer::BackedUp) {
        Start::Wait(WaitReason::Backups)
    } else if !own.is_first {
        Start::Wait(WaitReason::FirstBootstraps)
    } else {
        Start::Bootstrap
    }
}

/// What the platform means to do with the set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Intent {
    Unknown,
    /// One member stays, so the others must serve until they are removed.
    ShrinkToOne,
    /// The members' names are deleted, so they cannot ask each other.
    Uninstall,
}

/// Whether the voter at the address `own` may stop: the other voters are a quorum, or the whole set is being stopped.
pub(super) fn can_be_spared(own: &str, others: &[(&str, Peer)], intent: Intent) -> bool {
    let voters = others.len() + 1;
    let quorum = voters / 2 + 1;
    let staying = others
        .iter()
        .filter(|(_, peer)| *peer == Peer::Ready)
        .count();
    let stopping = others.iter().filter(|(_, peer)| *peer == Peer::Stopping);
    // The highest address goes first, so the lower ones are still there when this one has stopped.
    let later = stopping
        .clone()
        .filter(|(address, _)| *address < own)
        .count();
    let is_whole_set = match intent {
        Intent::Unknown => stopping.count() + 1 >= quorum,
        Intent::ShrinkToOne => false,
        Intent::Uninstall => true,
    };
    voters == 1 || staying + later >= quorum || (staying == 0 && is_whole_set)
}

/// The result of one check of a member that has been sent SIGTERM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    Spare,
    Needed,
    /// The others are no quorum, but this member does not make one either.
    Unready,
}

/// Turns a series of checks into the moment to stop.
#[derive(Debug, Default)]
pub(super) struct StopTimer(Option<(Need, Duration)>);

impl StopTimer {
    /// Records a check that ended at `now`, and returns whether the member stops.
    pub(super) fn is_due(&mut self, need: Need, now: Duration) -> bool {
        let unchanged = self.0.filter(|(last, _)| *last == need);
        let since = unchanged.map_or(now, |(_, since)| since);
        self.0 = Some((need, since));
        match need {
            Need::Spare => now >= since + SETTLE_TIME,
            Need::Needed => false,
            Need::Unready => now >= since + ELECTION_TIME,
        }
    }
}
