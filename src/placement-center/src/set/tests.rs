use super::decide::*;
use pods::surplus::{Presence, is_surplus, removable};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::time::Duration;

const ADDRESSES: [&str; 7] = ["a", "b", "c", "d", "e", "f", "g"];

/// The states of all servers. Drawing them from a few kinds makes uniform sets likely.
fn states() -> impl Strategy<Value = Vec<Peer>> {
    let kinds = vec(
        select(vec![
            Peer::Empty,
            Peer::BackedUp,
            Peer::Ready,
            Peer::Stopping,
            Peer::Unknown,
        ]),
        1..4,
    );
    kinds.prop_flat_map(|kinds| vec(select(kinds), 1..=ADDRESSES.len()))
}

/// Pairs of a server and another one whose response it does not get.
fn losses() -> impl Strategy<Value = Vec<(usize, usize)>> {
    vec((0..ADDRESSES.len(), 0..ADDRESSES.len()), 0..8)
}

fn view(own: usize, states: &[Peer], losses: &[(usize, usize)]) -> Vec<(&'static str, Peer)> {
    let seen = |other| {
        if losses.contains(&(own, other)) {
            (ADDRESSES[other], Peer::Unknown)
        } else {
            (ADDRESSES[other], states[other])
        }
    };
    (0..states.len())
        .filter(|other| *other != own)
        .map(seen)
        .collect()
}

fn count(states: &[Peer], wanted: Peer) -> usize {
    states.iter().filter(|state| **state == wanted).count()
}

/// How many members stop at the same moment.
fn leaving(states: &[Peer], losses: &[(usize, usize)], intent: Intent) -> usize {
    let stopping = (0..states.len()).filter(|own| states[*own] == Peer::Stopping);
    stopping
        .filter(|own| can_be_spared(ADDRESSES[*own], &view(*own, states, losses), intent))
        .count()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn only_the_first_server_bootstraps_and_only_if_all_are_known_to_be_empty(
        states in states(), losses in losses(), may_bootstrap: bool
    ) {
        for own in 0..states.len() {
            let peers: Vec<Peer> = view(own, &states, &losses).into_iter().map(|(_, peer)| peer).collect();
            let has_backups = states[own] == Peer::BackedUp;
            let is_empty = has_backups || states[own] == Peer::Empty;
            let newcomer = Newcomer { is_empty, has_backups, is_first: own == 0, may_bootstrap };
            let decision = start(newcomer, &peers);
            let is_new = count(&states, Peer::Empty) == states.len() && !peers.contains(&Peer::Unknown);
            prop_assert_eq!(decision == Start::Bootstrap, is_new && own == 0 && may_bootstrap);
            let serves = |peer: &Peer| matches!(peer, Peer::Ready | Peer::Stopping);
            match decision {
                Start::Join(index) => prop_assert!(serves(&peers[index])),
                _ => prop_assert!(!peers.iter().any(serves)),
            }
        }
    }

    #[test]
    fn as_many_stop_as_the_quorum_can_spare_unless_all_are_stopping(states in states()) {
        let stopping = count(&states, Peer::Stopping);
        let serving = stopping + count(&states, Peer::Ready);
        let quorum = states.len() / 2 + 1;
        let expected = if stopping == serving && serving >= quorum { stopping } else { stopping.min(serving.saturating_sub(quorum)) };
        prop_assert_eq!(leaving(&states, &[], Intent::Unknown), expected);
    }

    #[test]
    fn lost_responses_never_let_a_minority_or_a_shrinking_set_break_the_quorum(states in states(), losses in losses()) {
        let stopping = count(&states, Peer::Stopping);
        let quorum = states.len() / 2 + 1;
        let spare = (stopping + count(&states, Peer::Ready)).saturating_sub(quorum);
        prop_assert!(stopping >= quorum || leaving(&states, &losses, Intent::Unknown) <= spare);
        prop_assert!(states.len() == 1 || leaving(&states, &losses, Intent::ShrinkToOne) <= spare);
    }

    #[test]
    fn a_stop_needs_a_reason_that_lasts(
        runs in vec((select(vec![Need::Spare, Need::Needed, Need::Unready]), 1..14_usize), 1..6)
    ) {
        let checks: Vec<Need> = runs.into_iter().flat_map(|(need, seconds)| vec![need; seconds]).collect();
        let mut timer = StopTimer::default();
        for (second, need) in checks.iter().enumerate() {
            let lasts = |need, time: Duration| checks[..=second].ends_with(&vec![need; time.as_secs() as usize + 1]);
            let expected = lasts(Need::Spare, SETTLE_TIME) || lasts(Need::Unready, ELECTION_TIME);
            prop_assert_eq!(timer.is_due(*need, Duration::from_secs(second as u64)), expected);
        }
    }
}

#[test]
fn an_uninstall_ends_the_wait_unless_a_member_stays() {
    let stops = |other| {
        leaving(
            &[Peer::Stopping, Peer::Unknown, other],
            &[],
            Intent::Uninstall,
        )
    };
    assert_eq!([stops(Peer::Unknown), stops(Peer::Ready)], [1, 0]);
}

#[test]
fn only_high_ordinals_of_the_same_set_are_surplus() {
    for address in [
        "pc-3:8872",
        "pc-4.pc-members.a.svc.cluster.local:8872",
        "pc-10:1",
    ] {
        assert!(is_surplus("pc", 3, address), "{address}");
    }
    for address in [
        "pc-2:8872",
        "pc-b-4:8872",
        "pc4:8872",
        "a.pc-4:8872",
        "10.0.0.4:8872",
        "",
    ] {
        assert!(!is_surplus("pc", 3, address), "{address}");
    }
}

#[test]
fn pruning_keeps_the_member_that_stays_for_the_quorum() {
    // Five members shrink to three while `a` is down.
    let is_spare = |own, other| {
        let others = [
            ("a", Peer::Unknown),
            ("b", Peer::Ready),
            ("c", Peer::Ready),
            (other, Peer::Stopping),
        ];
        can_be_spared(own, &others, Intent::Unknown)
    };
    assert!(is_spare("e", "d") && !is_spare("d", "e"));
    let staying = ("d", Presence::Stopping);
    assert_eq!(removable(&[staying, ("e", Presence::Stopping)]), ["e"]);
    assert_eq!(removable(&[("e", Presence::Stopping), staying]), ["e"]);
    assert!(removable(&[staying, ("e", Presence::Running)]).is_empty());
    assert_eq!(removable(&[staying, ("e", Presence::Gone)]), ["e"]);
    assert_eq!(removable(&[staying]), ["d"]);
}

#[test]
fn pruning_begins_with_the_members_that_are_gone() {
    for last in [Presence::Running, Presence::Stopping] {
        let surplus = [("c", Presence::Gone), ("d", Presence::Gone), ("e", last)];
        assert_eq!(removable(&surplus), ["c", "d"]);
    }
}
