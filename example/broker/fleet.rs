//! Fleet-wide operations: broadcasts and rolling restarts.

use std::sync::Arc;
use std::time::Duration;

use placement_client::Error;
use placement_client::broker::Broker as Registered;
use placement_client::registry::{
    Entry, EntryKind, Event, Filter, Registry, Update, entry, receipt,
};
use tokio::time::sleep;

/// Backoff after a rejection: the broker may not be serving yet, or its role may still be granted.
const BACKOFF: Duration = Duration::from_secs(1);

/// Returns when it is this broker's turn in a rolling restart.
pub async fn restart_requested(registry: &Registry, registered: &Registered) {
    while registry.turn_to_restart(registered).await.is_err() {
        sleep(BACKOFF).await;
    }
}

/// Prints and acknowledges every broadcast; a real broker would act on it first. Never returns.
pub async fn handle_broadcasts(registry: Registry, registered: Arc<Registered>) {
    while acknowledge_all(&registry, &registered).await.is_err() {
        sleep(BACKOFF).await;
    }
}

async fn acknowledge_all(registry: &Registry, registered: &Registered) -> Result<(), Error> {
    let node = registered.member().node;
    let mut watcher = registry.watch(Filter {
        kinds: vec![EntryKind::Broadcast.into()],
        node,
        ..Filter::default()
    });
    let mut handled = 0;
    loop {
        let entries: Vec<Entry> = match watcher.next().await? {
            Update::Everything { entries, .. } => entries,
            Update::Changed {
                event: Event::Set(entry),
                ..
            } => vec![entry],
            _ => continue,
        };
        for entry in entries {
            let Some(entry::Entry::Broadcast(broadcast)) = entry.entry else {
                continue;
            };
            let mut receipts = broadcast.receipts.iter();
            let is_pending =
                receipts.any(|it| it.node == node && it.state() == receipt::State::Pending);
            // Each receipt from another broker redelivers the broadcast.
            if is_pending && !broadcast.closed && broadcast.id > handled {
                registry
                    .acknowledge(registered, broadcast.id, Ok(()))
                    .await?;
                println!(
                    "broadcast {}: {:?} {:?}",
                    broadcast.id, broadcast.subject, broadcast.payload
                );
                handled = broadcast.id;
            }
        }
    }
}
