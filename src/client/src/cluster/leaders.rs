//! A local table of one group's leaders and their addresses.

use super::{ClusterName, ShardLeader, shard_of};
use crate::backoff::Backoff;
use crate::client::{CallOptions, Client};
use crate::{Code, Error};
use protocol::placement::v1::shard_service_client::ShardServiceClient;
use protocol::placement::v1::{WatchLeadersRequest, WatchLeadersResponse};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Streaming;

/// A member confirms the table every two seconds. One that is silent for this long hangs or is cut off.
const SILENCE_MAX: Duration = Duration::from_secs(4);

/// The leaders of a group, updated in the background while any clone exists. While the center is unreachable, the last
/// known ones stay.
#[derive(Clone, Debug)]
pub struct Leaders(watch::Receiver<Table>);

#[derive(Debug, Default)]
struct Table {
    /// By shard number. Empty while the group does not exist.
    leaders: Vec<ShardLeader>,
    trouble: Option<Error>,
}

impl Client {
    /// Follows the leaders of a group, and returns once all are known.
    ///
    /// # Errors
    /// As for any request, such as when the group does not exist.
    pub async fn leaders(
        &self,
        cluster: ClusterName,
        group: impl Into<String>,
    ) -> Result<Leaders, Error> {
        let request = WatchLeadersRequest {
            cluster: Some(cluster),
            group: group.into(),
        };
        let (table, receiver) = watch::channel(Table::default());
        let (client, mut leaders) = (self.clone(), Leaders(receiver));
        self.spawn(async move {
            tokio::select! {
                () = follow(&client, &request, &table) => {}
                () = table.closed() => {}
            }
        });
        leaders.changed().await?;
        leaders.trouble().map_or(Ok(leaders), Err)
    }
}

impl Leaders {
    /// The leader of a key's shard, without a request. `None` while the group does not exist.
    pub fn locate(&self, key: impl AsRef<[u8]>) -> Option<ShardLeader> {
        let leaders = &self.0.borrow().leaders;
        let number = shard_of(key.as_ref(), leaders.len().try_into().ok()?)?;
        leaders.get(number as usize).cloned()
    }

    /// Calls `read` with the leaders of all shards, by number. Updates wait meanwhile.
    pub fn read<T>(&self, read: impl FnOnce(&[ShardLeader]) -> T) -> T {
        read(&self.0.borrow().leaders)
    }

    /// Waits for an update since the last call. Cancel-safe.
    ///
    /// # Errors
    /// [`Error::Lost`], when the client was shut down.
    pub async fn changed(&mut self) -> Result<(), Error> {
        self.0.changed().await.map_err(|_| super::ended())
    }

    /// The error that currently prevents updates, if any.
    pub fn trouble(&self) -> Option<Error> {
        self.0.borrow().trouble.clone()
    }
}

async fn follow(client: &Client, request: &WatchLeadersRequest, table: &watch::Sender<Table>) {
    let mut backoff = Backoff::new(1);
    loop {
        let call = |channel, request| async move {
            ShardServiceClient::new(channel)
                .watch_leaders(request)
                .await
        };
        let error = match client
            .call_member(CallOptions::STREAM, request.clone(), call)
            .await
        {
            Ok((cursor, stream)) => {
                let message = read(stream, table, &mut backoff).await;
                client.advance(cursor);
                Error::Unavailable {
                    message,
                    leader: None,
                }
            }
            Err(error) => error,
        };
        table.send_modify(|table| {
            if error.code() == Some(Code::NotFound) {
                table.leaders.clear();
            }
            table.trouble = Some(error);
        });
        sleep(backoff.next_delay()).await;
    }
}

/// Applies the stream's messages, and returns why it has ended.
async fn read(
    mut stream: Streaming<WatchLeadersResponse>,
    table: &watch::Sender<Table>,
    backoff: &mut Backoff,
) -> String {
    let mut next_table: Option<Vec<ShardLeader>> = None;
    loop {
        let mut message = match timeout(SILENCE_MAX, stream.message()).await {
            Ok(Ok(Some(message))) => message,
            Ok(Err(status)) => return crate::retry::text(&status),
            Ok(Ok(None)) | Err(_) => {
                return "the member has stopped confirming the leaders".to_owned();
            }
        };
        if message.reset {
            next_table = Some(Vec::new());
        }
        if let Some(leaders) = &mut next_table {
            leaders.append(&mut message.leaders);
        }
        if let Some(leaders) = next_table.take_if(|_| message.complete) {
            table.send_replace(Table {
                leaders,
                trouble: None,
            });
            backoff.reset();
        } else if !message.leaders.is_empty() {
            table.send_modify(|table| {
                for leader in message.leaders {
                    if let Some(known) = table.leaders.get_mut(leader.number as usize) {
                        *known = leader;
                    }
                }
            });
        }
    }
}
