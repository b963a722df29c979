//! A local table of one group's leaders and their addresses.

use super::{ClusterName, ShardLeader, shard_of};
use super::{KeyRanges, key_hash};
use crate::backoff::Backoff;
use crate::client::{CallOptions, Client, hung};
use crate::members::Member;
use crate::{Code, Error};
use protocol::placement::v1::shard_service_client::ShardServiceClient;
use protocol::placement::v1::{WatchLeadersRequest, WatchLeadersResponse};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::Streaming;

/// A member confirms the table every two seconds. One that is silent for this long hangs or is cut off, even if it
/// passes probes.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(4);

/// The leaders of a group, updated in the background while any clone exists. While the center is unreachable, the last
/// known ones stay.
#[derive(Clone, Debug)]
pub struct Leaders(pub(super) watch::Receiver<Table>);

#[derive(Debug, Default)]
pub(super) struct Table {
    /// By shard number. Empty while the group does not exist.
    leaders: Vec<ShardLeader>,
    /// A new table that is not complete yet.
    next: Option<(Vec<ShardLeader>, KeyRanges)>,
    ranges: KeyRanges,
    /// See [`Leaders::is_silent`].
    silent: Vec<u32>,
    trouble: Option<Error>,
}

impl Table {
    /// Returns whether readers can see a change.
    pub(super) fn apply(&mut self, mut message: WatchLeadersResponse) -> bool {
        if !message.leaders.is_empty() {
            self.silent = message.silent_nodes;
        }
        if message.reset {
            self.next = Some((Vec::new(), KeyRanges::new(&message.ranges)));
        }
        if let Some((leaders, _)) = &mut self.next {
            leaders.append(&mut message.leaders);
        }
        if let Some((leaders, ranges)) = self.next.take_if(|_| message.complete) {
            self.leaders = leaders;
            self.leaders.sort_by_key(|leader| leader.number);
            self.ranges = ranges;
            self.trouble = None;
            return true;
        }
        let has_changed = !message.leaders.is_empty() && !self.leaders.is_empty();
        for leader in message.leaders {
            if let Some(index) = self.position(leader.number) {
                self.leaders[index] = leader;
            }
        }
        has_changed
    }

    fn position(&self, number: u32) -> Option<usize> {
        if self.ranges.is_empty() {
            return Some(number as usize).filter(|index| *index < self.leaders.len());
        }
        self.leaders
            .binary_search_by_key(&number, |leader| leader.number)
            .ok()
    }

    fn leader(&self, number: u32) -> Option<ShardLeader> {
        Some(self.leaders[self.position(number)?].clone())
    }

    pub(super) fn fail(&mut self, error: Error) {
        if error.code() == Some(Code::NotFound) {
            self.leaders.clear();
            self.ranges = KeyRanges::default();
        }
        self.trouble = Some(error);
    }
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
            listener: String::new(),
            elastic: true,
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
        let table = self.0.borrow();
        table.leader(if table.ranges.is_empty() {
            shard_of(key.as_ref(), table.leaders.len().try_into().ok()?)?
        } else {
            table.ranges.find(key_hash(key))?.number
        })
    }

    /// The key ranges of an elastic group.
    pub fn ranges(&self) -> KeyRanges {
        self.0.borrow().ranges.clone()
    }

    /// The leader of the shard with this number, if there is such a shard and it is not sealed.
    pub fn shard(&self, number: u32) -> Option<ShardLeader> {
        self.0.borrow().leader(number)
    }

    /// Whether the center took broker `node` for [silent](super::Layout::is_silent) when this table last changed. A
    /// request to a leader that was replaced for that reason is not worth waiting for.
    pub fn is_silent(&self, node: u32) -> bool {
        self.0.borrow().silent.contains(&node)
    }

    /// Calls `read` with the leaders of all shards, by number; with none for an elastic group. Updates wait meanwhile.
    pub fn read<T>(&self, read: impl FnOnce(&[ShardLeader]) -> T) -> T {
        let table = self.0.borrow();
        read(if table.ranges.is_empty() {
            &table.leaders
        } else {
            &[]
        })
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
                let members = client.rotation();
                let status = tokio::select! {
                    status = read(members.at(cursor).1, stream, table, &mut backoff) => status,
                    () = members.hangs(cursor) => hung(),
                };
                client.advance(cursor);
                Error::Unavailable {
                    message: crate::retry::text(&status),
                    leader: None,
                }
            }
            Err(error) => error,
        };
        table.send_modify(|table| table.fail(error));
        sleep(backoff.next_delay()).await;
    }
}

/// Applies the stream's messages, and returns why it has ended.
async fn read(
    member: &Member,
    mut stream: Streaming<WatchLeadersResponse>,
    table: &watch::Sender<Table>,
    backoff: &mut Backoff,
) -> Status {
    loop {
        let message = match receive(&mut stream).await {
            Ok(message) => message,
            Err(status) => return status,
        };
        member.mark_heard();
        if table.send_if_modified(|table| table.apply(message)) {
            backoff.reset();
        }
    }
}

/// The next message, or why the stream has ended.
pub(super) async fn receive<T>(stream: &mut Streaming<T>) -> Result<T, Status> {
    let message = timeout(SILENCE_MAX, stream.message())
        .await
        .unwrap_or(Ok(None))?;
    message.ok_or_else(|| Status::unavailable("the member has stopped confirming the leaders"))
}
