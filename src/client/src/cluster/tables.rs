//! The leaders of many groups over one stream.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tonic::transport::Channel;

use futures::{Stream, StreamExt, stream};
use parking_lot::{Mutex, MutexGuard};
use protocol::placement::v1::shard_service_client::ShardServiceClient;
use protocol::placement::v1::{FollowLeadersRequest, FollowLeadersResponse, GroupLeaders};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep};
use tonic::{Code, Request, Response, Status};

use super::leaders::{SILENCE_MAX, Table, receive};
use super::{ClusterName, Leaders};
use crate::backoff::Backoff;
use crate::client::{CallOptions, hung};
use crate::members::Member;
use crate::{Client, Error};

const NAMES_PER_REQUEST: usize = 1_000;

/// Follows the leaders of up to 100,000 groups over one stream. Clones share it. It ends when they and all their
/// [`Leaders`] are dropped.
#[derive(Clone, Debug)]
pub struct LeaderTables {
    shared: Arc<Shared>,
    _held: Arc<oneshot::Sender<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    has_unsent: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct State {
    tables: BTreeMap<String, watch::Sender<Table>>,
    /// The names that are not sent to the member yet: added if they have a table, and else removed.
    unsent: BTreeSet<String>,
    /// Counts the streams, so that an abandoned one takes no names.
    stream: u64,
}

impl Client {
    /// Tables of leaders for many groups. With a `listener`, they have the brokers' addresses of that name.
    pub fn leader_tables(&self, cluster: ClusterName, listener: Option<&str>) -> LeaderTables {
        let first = FollowLeadersRequest {
            cluster: Some(cluster),
            listener: listener.unwrap_or_default().to_owned(),
            ..FollowLeadersRequest::default()
        };
        let (held, dropped) = oneshot::channel();
        let shared = Arc::<Shared>::default();
        let tables = LeaderTables {
            shared: Arc::clone(&shared),
            _held: Arc::new(held),
        };
        let client = self.clone();
        self.spawn(async move {
            let unused = async {
                let _ = dropped.await;
                let tables: Vec<_> = shared.lock().tables.values().cloned().collect();
                for table in tables {
                    table.closed().await;
                }
            };
            tokio::select! {
                () = shared.follow(&client, &first) => {}
                () = unused => {}
            }
        });
        tables
    }
}

impl LeaderTables {
    /// Follows a group while the result or a clone of it exists, and returns once all its leaders are known.
    ///
    /// # Errors
    /// As [`Client::leaders`].
    pub async fn group(&self, name: &str) -> Result<Leaders, Error> {
        let mut leaders = Leaders(
            self.shared
                .lock()
                .tables
                .entry(name.to_owned())
                .or_default()
                .subscribe(),
        );
        if leaders.locate([]).is_some() {
            return Ok(leaders);
        }
        self.shared.lock().unsent.insert(name.to_owned());
        self.shared.has_unsent.send_replace(());
        leaders.changed().await?;
        leaders.trouble().map_or(Ok(leaders), Err)
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    async fn follow(self: &Arc<Self>, client: &Client, first: &FollowLeadersRequest) {
        let mut backoff = Backoff::new(1);
        loop {
            let call = |channel, request| Arc::clone(self).open(channel, request);
            match client
                .call_member(CallOptions::STREAM, first.clone(), call)
                .await
            {
                Ok((cursor, stream)) => {
                    backoff.reset();
                    let members = client.rotation();
                    let status = tokio::select! {
                        status = self.read(members.at(cursor).1, stream) => status,
                        () = members.hangs(cursor) => hung(),
                    };
                    let message = crate::retry::text(&status);
                    client.advance(cursor);
                    // A first lookup goes on waiting, for the next member.
                    self.fail(
                        &Error::Unavailable {
                            message,
                            leader: None,
                        },
                        |leaders| leaders.locate([]).is_some(),
                    );
                }
                Err(error) => self.fail(&error, |_| true),
            }
            sleep(backoff.next_delay()).await;
        }
    }

    async fn open(
        self: Arc<Self>,
        channel: Channel,
        request: Request<FollowLeadersRequest>,
    ) -> Result<Response<tonic::Streaming<FollowLeadersResponse>>, Status> {
        let requests = request.map(|first| self.requests(first));
        let mut response = ShardServiceClient::new(channel)
            .follow_leaders(requests)
            .await?;
        // A refusal comes in place of the first response, which has no groups.
        receive(response.get_mut()).await?;
        Ok(response)
    }

    fn fail(&self, error: &Error, is_affected: impl Fn(Leaders) -> bool) {
        for table in self
            .lock()
            .tables
            .values()
            .filter(|table| is_affected(Leaders(table.subscribe())))
        {
            table.send_modify(|table| table.fail(error.clone()));
        }
    }

    fn requests(
        self: Arc<Self>,
        first: FollowLeadersRequest,
    ) -> impl Stream<Item = FollowLeadersRequest> + Send {
        let number = {
            let mut state = self.lock();
            state.unsent = state.tables.keys().cloned().collect();
            state.stream += 1;
            state.stream
        };
        let later = stream::unfold(
            (self.has_unsent.subscribe(), Arc::downgrade(&self)),
            move |(mut has_unsent, shared)| async move {
                loop {
                    let request = shared.upgrade()?.take_request(number)?;
                    if request != FollowLeadersRequest::default() {
                        return Some((request, (has_unsent, shared)));
                    }
                    has_unsent.changed().await.ok()?;
                }
            },
        );
        stream::iter([first]).chain(later)
    }

    fn take_request(&self, stream: u64) -> Option<FollowLeadersRequest> {
        let State {
            tables,
            unsent,
            stream: current,
        } = &mut *self.lock();
        (*current == stream).then(|| {
            let names = std::iter::from_fn(|| unsent.pop_first()).take(NAMES_PER_REQUEST);
            let (add, remove) = names.partition(|name| tables.contains_key(name));
            FollowLeadersRequest {
                add,
                remove,
                ..FollowLeadersRequest::default()
            }
        })
    }

    /// Applies the stream's messages, and returns why it has ended.
    async fn read(
        &self,
        member: &Member,
        mut stream: tonic::Streaming<FollowLeadersResponse>,
    ) -> Status {
        let mut swept = Instant::now();
        loop {
            let message = match receive(&mut stream).await {
                Ok(message) => message,
                Err(status) => return status,
            };
            member.mark_heard();
            let State { tables, unsent, .. } = &mut *self.lock();
            for GroupLeaders {
                group,
                table: update,
            } in message.groups
            {
                let Some((table, update)) = tables.get(&group).zip(update) else {
                    continue;
                };
                if update.reset && update.shards == 0 && update.ranges.is_empty() {
                    let missing = Error::Refused {
                        code: Code::NotFound,
                        message: format!("there is no group {group:?}"),
                    };
                    table.send_modify(|table| table.fail(missing));
                } else {
                    table.send_if_modified(|table| table.apply(update));
                }
            }
            if swept.elapsed() > SILENCE_MAX {
                swept = Instant::now();
                unsent.extend(
                    tables
                        .extract_if(.., |_, table| table.is_closed())
                        .map(|(name, _)| name),
                );
                self.has_unsent.send_replace(());
            }
        }
    }
}
