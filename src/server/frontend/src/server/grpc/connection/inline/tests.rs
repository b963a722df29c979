//! Tests of where requests run and of their wake-ups.

use super::*;
use std::future::pending;
use std::pin::pin;
use tokio::sync::oneshot;
use tokio::task::id;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

/// Runs a fake connection in a task. The timeout is outside that task, so that it cannot mask a lost wake-up.
async fn serve<F>(connection: impl FnOnce(mpsc::Sender<Request>) -> F) -> F::Output
where
    F: Future<Output: Send> + Send + 'static,
{
    let tracker = TaskTracker::new();
    let (inline, arrived_tx) = Inline::new(Spawner {
        tracker: tracker.clone(),
        backlog: Arc::default(),
    });
    let connection = connection(arrived_tx);
    let serving = tracker.spawn(async move { inline.run_with(pin!(connection)).await });
    let ended = timeout(Duration::from_secs(20), serving).await;
    ended.expect("no wake-up is lost").expect("no panic")
}

/// Starts a request that runs `before`, reports its task id, and runs `after`.
async fn task_of(
    arrived_tx: &mpsc::Sender<Request>,
    before: impl Future<Output = ()> + Send + 'static,
    after: impl Future<Output = ()> + Send + 'static,
) -> tokio::task::Id {
    let (id_tx, id_rx) = oneshot::channel();
    let request = Box::pin(async move {
        before.await;
        id_tx.send(id()).expect("it is waited for");
        after.await;
    });
    assert!(arrived_tx.try_send(request).is_ok());
    id_rx.await.expect("the request runs")
}

#[tokio::test]
async fn request_runs_inline_unless_it_asks_for_a_task() {
    serve(|arrived_tx| async move {
        assert_ne!(task_of(&arrived_tx, own_task(), async {}).await, id());
        assert_eq!(task_of(&arrived_tx, async {}, async {}).await, id());
        // HTTP/1 requests are part of their connection and cannot move.
        own_task().await;
    })
    .await;
}

#[tokio::test]
async fn requests_beyond_the_inline_limit_are_spawned() {
    serve(|arrived_tx| async move {
        for _ in 0..INLINE_MAX {
            assert_eq!(task_of(&arrived_tx, async {}, pending()).await, id());
        }
        assert_ne!(task_of(&arrived_tx, async {}, pending()).await, id());
    })
    .await;
}

#[tokio::test]
async fn slow_request_moves_the_others_to_their_own_tasks() {
    serve(|arrived_tx| async move {
        let slow = async {
            let started = Instant::now();
            while started.elapsed() <= INLINE_TIME_MAX {}
        };
        assert!(arrived_tx.try_send(Box::pin(slow)).is_ok());
        assert_ne!(task_of(&arrived_tx, async {}, async {}).await, id());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_wake_up_from_another_thread_is_lost() {
    serve(|arrived_tx| async move {
        for _ in 0..5_000 {
            let elsewhere = async { tokio::task::spawn_blocking(|| ()).await.expect("no panic") };
            task_of(&arrived_tx, elsewhere, async {}).await;
        }
    })
    .await;
}

#[tokio::test]
async fn requests_end_with_their_connection() {
    let held = Arc::new(());
    let gone = Arc::downgrade(&held);
    serve(|arrived_tx| async move {
        let holding = async move {
            let _held = held;
            pending().await
        };
        task_of(&arrived_tx, async {}, holding).await;
    })
    .await;
    assert!(gone.upgrade().is_none());
}
