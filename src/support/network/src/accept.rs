//! A TCP server for short exchanges with clients that have no login.

use futures::StreamExt;
use futures::future::{AbortHandle, abortable};
use futures::stream::FuturesUnordered;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

/// Pause after `accept` has failed, as it does without free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Runs `handle` for each connection, within the calling task. Beyond `connections_max` the oldest is closed, so idle
/// connections cannot keep a new client out.
pub async fn serve<F: Future<Output = ()>>(
    listener: &TcpListener,
    connections_max: usize,
    handle: impl Fn(TcpStream) -> F,
) -> ! {
    let (mut running, mut count) = (FuturesUnordered::new(), 0_u64);
    let mut open = BTreeMap::<u64, AbortHandle>::new();
    loop {
        tokio::select! {
            biased;
            Some(number) = running.next() => drop(open.remove(&number)),
            accepted = listener.accept() => {
                let Ok((stream, _)) = accepted else {
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                };
                if open.len() >= connections_max && let Some((_, oldest)) = open.pop_first() {
                    oldest.abort();
                }
                let (connection, closer) = abortable(handle(stream));
                count += 1;
                open.insert(count, closer);
                running.push(async move {
                    let _ = connection.await;
                    count
                });
                // Lets a request that has already arrived be answered before its connection is the oldest.
                tokio::task::yield_now().await;
            }
        }
    }
}
