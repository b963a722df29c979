//! Reads of the last known state, for a person who looks at a member that has no leader. They skip the read barrier,
//! and leave out what only a leader knows.

tokio::task_local! {
    static IS_ACCEPTED: ();
}

/// Runs a request that only reads, and whose response is marked as outdated.
pub async fn accept<F: Future>(request: F) -> F::Output {
    IS_ACCEPTED.scope((), request).await
}

/// Whether the running task is such a request.
pub fn is_accepted() -> bool {
    IS_ACCEPTED.try_with(|()| ()).is_ok()
}
