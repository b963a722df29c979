use super::*;
use crate::Outcome;
use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

/// A client for two members that do not exist. The tests supply the responses.
fn client() -> Client {
    let options = Options::new(["127.0.0.1:1", "127.0.0.1:2"]);
    options
        .deadline(Duration::from_millis(400))
        .client()
        .expect("valid")
}

fn status_with_outcome(code: Code, message: &str, outcome: &'static str) -> Status {
    let mut status = Status::new(code, message);
    let outcome = MetadataValue::from_static(outcome);
    status.metadata_mut().insert("placement-outcome", outcome);
    status
}

/// Makes a call that fails with each status of `script` and then succeeds. Also returns the number of attempts.
async fn run_script(how: CallOptions, mut script: Vec<Status>) -> (Result<u8, Error>, usize) {
    script.reverse();
    let script = RefCell::new(script);
    let attempts = RefCell::new(0);
    let client = client();
    let response = client.call(how, (), |_, _| {
        *attempts.borrow_mut() += 1;
        let next = script.borrow_mut().pop();
        async { next.map_or(Ok(Response::new(7)), Err) }
    });
    let response = response.await;
    let attempts = *attempts.borrow();
    (response, attempts)
}

#[tokio::test]
async fn retries_when_not_applied() {
    let no_leader = || status_with_outcome(Code::Unavailable, "no leader", "not-applied");
    for how in [CallOptions::IDEMPOTENT, CallOptions::AT_MOST_ONCE] {
        let (response, attempts) = run_script(how, vec![no_leader(), no_leader()]).await;
        assert_eq!((response, attempts), (Ok(7), 3));
    }
}

#[tokio::test]
async fn write_with_unknown_outcome_is_not_retried() {
    let lost = [
        status_with_outcome(Code::Unavailable, "leader lost", "unknown"),
        Status::unavailable("the connection broke"),
        Status::deadline_exceeded("no answer"),
    ];
    for status in lost {
        let (response, attempts) =
            run_script(CallOptions::AT_MOST_ONCE, vec![status.clone()]).await;
        let error = response.expect_err("unknown outcome");
        assert_eq!((error.outcome(), attempts), (Outcome::Unknown, 1));
        assert!(!error.may_retry() && error.to_string().contains(status.message()));
        assert_eq!(
            run_script(CallOptions::IDEMPOTENT, vec![status]).await,
            (Ok(7), 2)
        );
    }
}

#[tokio::test]
async fn rejection_is_not_retried() {
    let refusal = status_with_outcome(Code::InvalidArgument, "key is not provided", "not-applied");
    let (response, attempts) = run_script(CallOptions::IDEMPOTENT, vec![refusal]).await;
    let error = response.expect_err("refused");
    assert_eq!((error.code(), attempts), (Some(Code::InvalidArgument), 1));
}

#[tokio::test]
async fn deadline_error_names_every_member_tried() {
    let script = vec![status_with_outcome(Code::Unavailable, "no leader", "not-applied"); 1000];
    let (response, attempts) = run_script(CallOptions::AT_MOST_ONCE, script).await;
    let error = response.expect_err("no leader");
    assert!(
        error.may_retry() && (5..1000).contains(&attempts),
        "{attempts}"
    );
    let text = error.to_string();
    for member in [
        "http://127.0.0.1:1: no leader",
        "http://127.0.0.1:2: no leader",
    ] {
        assert!(text.contains(member), "{text}");
    }
}

#[tokio::test]
async fn unreachable_members_are_reported_with_cause() {
    let error = client().get("a").await.expect_err("no server");
    assert!(error.may_retry(), "{error:?}");
    assert!(error.to_string().contains("refused"), "{error}");
    let error = client().put("a", "b").await.expect_err("no server");
    assert_eq!(
        error.outcome(),
        Outcome::NotApplied,
        "nothing was sent: {error}"
    );
}

#[tokio::test]
async fn hung_member_leaves_time_for_the_next() {
    let client = client();
    let attempts = RefCell::new(0);
    let response = client.call(CallOptions::IDEMPOTENT, (), |_, _| {
        *attempts.borrow_mut() += 1;
        let hangs = *attempts.borrow() == 1;
        async move {
            if hangs {
                std::future::pending::<()>().await;
            }
            Ok(Response::new(7))
        }
    });
    assert_eq!(response.await, Ok(7));
}

#[tokio::test]
async fn unpolled_request_does_not_block_login() {
    let options = Options::new(["127.0.0.1:1"]).user("ann", "secret");
    let deadline = Duration::from_millis(400);
    let client = options.deadline(deadline).client().expect("valid");
    let mut first = pin!(client.get("a"));
    let begun = poll_fn(|task| Poll::Ready(first.as_mut().poll(task).is_pending()));
    assert!(begun.await, "it logs in");
    let second = timeout(25 * deadline, client.get("b")).await;
    let error = second.expect("it waits for the first");
    assert!(error.expect_err("no server").may_retry());
}

#[test]
fn seen_revision_is_monotonic() {
    let client = client();
    client.saw(7);
    client.clone().saw(5);
    assert_eq!(client.seen(), 7);
}
