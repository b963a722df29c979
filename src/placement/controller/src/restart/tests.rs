//! The states of a turn while its broker exits and returns. The simulation in `tests/jobs` covers the stages.

use super::*;
use placement_model::{Registration, Reply, State};

const BROKER: BrokerKey = BrokerKey {
    cluster: ClusterId(1),
    node: BrokerId(1),
};

fn apply(state: &mut State, command: Command) {
    let reply = state.apply(0, 0, command).reply;
    assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
}

/// Registers a new process of the broker, and lets it serve.
fn start(state: &mut State, incarnation: u128) -> Session {
    let registration = Registration {
        node: BROKER,
        incarnation,
        weight: 100,
        ..Registration::default()
    };
    apply(state, Command::RegisterBroker(registration));
    let epoch = state.broker(BROKER).expect("registered").epoch;
    let session = Session {
        node: BROKER,
        epoch,
    };
    apply(state, Command::ServeBroker(session));
    session
}

#[test]
fn a_turn_follows_its_process_and_remembers_a_crash() {
    let mut state = State::default();
    let (name, kind) = ("main".to_owned(), "log".to_owned());
    apply(&mut state, Command::CreateCluster { name, kind });
    let old = start(&mut state, 1);
    let mut turn = TurnProgress::first(old);
    let stopping = |previous| TurnState::Stopping {
        previous,
        deleted_at: None,
    };
    let returned = |process| TurnState::Serving {
        process,
        stage: Stage::AwaitingShards,
    };

    apply(&mut state, Command::FenceBroker(old));
    turn.track_process(&state, 0);
    assert_eq!(turn.state, stopping(PreviousTurn::Unknown));
    assert_eq!(turn.next(old).state, stopping(PreviousTurn::NeverReturned));

    let second = start(&mut state, 2);
    turn.track_process(&state, 0);
    assert_eq!(
        (turn.state, turn.history),
        (returned(second), History::Clean)
    );

    turn.enter(Stage::Passed);
    apply(&mut state, Command::FenceBroker(second));
    turn.track_process(&state, 0);
    assert_eq!(turn.state, TurnState::Crashed);
    assert_eq!(turn.next(old).state, stopping(PreviousTurn::Returned));

    let third = start(&mut state, 3);
    turn.track_process(&state, 0);
    assert_eq!(
        (turn.state, turn.history),
        (returned(third), History::Failed)
    );
}

#[test]
fn a_crash_has_its_released_text() {
    assert_eq!(
        RestartFailure::BrokerCrashed(BrokerId(4)).to_string(),
        "broker 4 has stopped serving after its restart"
    );
}
