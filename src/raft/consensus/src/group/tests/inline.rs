//! Quick commands, which the driver applies while the apply thread is idle.

use super::fixture::*;
use crate::machine::MachineError;
use crate::{FatalError, ProposeError};
use bytes::Bytes;
use std::assert_matches;

fn is_apply_thread() -> bool {
    std::thread::current().name() == Some("apply")
}

#[tokio::test]
async fn driver_applies_only_quick_commands_and_its_failure_is_fatal() {
    let (_disk, mut node) = ready().await;
    *node.probe.on_apply.lock().unwrap() = Some(Box::new(|_| {
        if is_apply_thread() {
            Ok(())
        } else {
            Err(MachineError::Command("on the driver".into()))
        }
    }));
    for command in ["slow".to_owned(), "quick".repeat(10_000)]
        .iter()
        .cycle()
        .take(20)
    {
        node.put(command).await.unwrap();
    }
    // The apply thread may still be finishing the previous batch.
    let mut applied = 20;
    let error = loop {
        match node.put("quick").await {
            Ok(count) => applied = count,
            Err(error) => break error,
        }
        assert!(applied < 10_000, "the driver applied no command");
    };
    let outcome_unknown = true;
    assert_eq!(error, ProposeError::Stopping { outcome_unknown });
    let error = in_time(node.group.failed()).await;
    assert_matches!(error, FatalError::Apply { .. });
    assert_eq!(count(&node.state), applied);
}

#[tokio::test]
async fn quick_commands_queue_behind_a_slow_one_without_blocking_the_driver() {
    let (_disk, node) = ready().await;
    let (release_tx, release_rx) = crossbeam_channel::bounded::<()>(0);
    *node.probe.on_apply.lock().unwrap() = Some(Box::new(move |_| {
        let _ = release_rx.recv();
        Ok(())
    }));
    let mut replies = Vec::new();
    for command in ["slow", "quick 1", "quick 2"] {
        let before = node.handle.status().committed_index;
        replies.push(node.handle.submit(Bytes::from(command)).unwrap());
        node.until(|status| status.committed_index > before).await;
    }
    drop(release_tx);
    for (reply, number) in replies.into_iter().zip(1..) {
        assert_eq!(in_time(reply).await, Ok(number));
    }
    node.stop().await;
}
