//! Leader election. A candidate leads for as long as its lease is alive.

use crate::backoff::{Backoff, FOREVER};
use crate::client::{CallOptions, Client, RESPONSE_BYTES_MAX};
use crate::lock::lost;
use crate::members::MemberCursor;
use crate::{Condition, Error, Item, Lease};
use bytes::Bytes;
use conventions::refusal::Refusal;
use protocol::v3electionpb::election_client::ElectionClient;
use protocol::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
};
use std::time::Duration;
use tokio::time::sleep;
use tonic::Streaming;
use tonic::transport::Channel;

/// A won election. Lasts until resigned or dropped, or until its lease ends.
#[derive(Debug)]
pub struct Leadership {
    client: Client,
    lease: Lease,
    key: LeaderKey,
    token: i64,
}

/// A stream of an election's leaders. See [`Client::observe`].
#[derive(Debug)]
pub struct Observer {
    client: Client,
    name: Bytes,
    stream: Option<(MemberCursor, Streaming<LeaderResponse>)>,
    /// The last item returned.
    last: Option<Item>,
    backoff: Backoff,
}

fn election(channel: Channel) -> ElectionClient<Channel> {
    ElectionClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

impl Client {
    /// Campaigns in election `name` and waits until this client leads. `value` is the leader's published value, such as
    /// its address. If this process dies, another candidate takes over after `time`.
    ///
    /// ```no_run
    /// # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
    /// use std::time::Duration;
    ///
    /// let time = Duration::from_secs(10);
    /// let leadership = client.campaign("controller", "10.0.0.1:9092", time).await?;
    /// while leadership.holds() {
    ///     // Lead: one step at a time.
    /// #   break;
    /// }
    /// leadership.resign().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Lost`] if the lease ends while waiting, otherwise as for any request.
    pub async fn campaign(
        &self,
        name: impl Into<Bytes>,
        value: impl Into<Bytes>,
        time: Duration,
    ) -> Result<Leadership, Error> {
        let lease = self.lease(time).await?;
        let message = CampaignRequest {
            name: name.into(),
            lease: lease.id(),
            value: value.into(),
        };
        // A retry with the same lease keeps its position in the queue.
        let waiting = self.call(
            CallOptions::BLOCKING.within(FOREVER),
            message,
            |channel, request| async move { election(channel).campaign(request).await },
        );
        let response = tokio::select! {
            response = waiting => response?,
            () = lease.ended() => return Err(lost("candidate")),
        };
        Ok(Leadership {
            client: self.clone(),
            lease,
            key: response
                .leader
                .ok_or_else(|| Error::missing_field("leadership"))?,
            token: self.observe_header(response.header)?,
        })
    }

    /// The leader of election `name` with its published value, or `None` if there is no leader.
    ///
    /// # Errors
    /// [`Error::Refused`] and [`Error::Unavailable`].
    pub async fn leader(&self, name: impl Into<Bytes>) -> Result<Option<Item>, Error> {
        let leader_request = LeaderRequest { name: name.into() };
        let pending = self.call(
            CallOptions::IDEMPOTENT,
            leader_request,
            |channel, request| async move { election(channel).leader(request).await },
        );
        match pending.await {
            Ok(response) => {
                self.observe_header(response.header)?;
                Ok(response.kv.map(Item::from))
            }
            // etcd's error text.
            Err(Error::Refused { message, .. })
                if Refusal::of(&message) == Some(Refusal::NoElectedLeader) =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Observes the current leader of election `name` and every change.
    pub fn observe(&self, name: impl Into<Bytes>) -> Observer {
        Observer {
            client: self.clone(),
            name: name.into(),
            stream: None,
            last: None,
            backoff: Backoff::new(self.members()),
        }
    }
}

impl Leadership {
    /// The fencing token: higher than that of every earlier leader.
    pub fn token(&self) -> i64 {
        self.token
    }

    /// A transaction condition that is true while this leadership lasts.
    pub fn condition(&self) -> Condition {
        Condition::created_at(self.key.key.clone(), self.key.rev)
    }

    /// Whether this client certainly still leads: see [`Lease::holds`]. Check right before each leader-only action.
    pub fn holds(&self) -> bool {
        self.lease.holds()
    }

    /// Returns once the leadership is lost, or may be.
    pub async fn lost(&self) {
        self.lease.ended().await;
    }

    /// Updates the leader's published value without a new election.
    ///
    /// # Errors
    /// [`Error::Refused`] when this client does not lead any more.
    pub async fn proclaim(&self, value: impl Into<Bytes>) -> Result<(), Error> {
        let message = ProclaimRequest {
            leader: Some(self.key.clone()),
            value: value.into(),
        };
        // Idempotent.
        let pending = self.client.call(
            CallOptions::IDEMPOTENT,
            message,
            |channel, request| async move { election(channel).proclaim(request).await },
        );
        self.client.observe_header(pending.await?.header).map(drop)
    }

    /// Lets the next candidate lead. Dropping the leadership does the same asynchronously.
    ///
    /// # Errors
    /// [`Error::Unavailable`]: the next candidate leads once the lease expires.
    pub async fn resign(self) -> Result<(), Error> {
        self.lease.release().await
    }
}

impl Observer {
    /// Waits for the next leader or the current leader's next value. Returns every leader in order, except those that
    /// came and went while no member was reachable.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Error::Refused`].
    pub async fn next(&mut self) -> Result<Item, Error> {
        loop {
            let Some((cursor, stream)) = &mut self.stream else {
                self.stream = self.open().await?;
                continue;
            };
            match stream.message().await {
                Ok(Some(response)) => {
                    self.backoff.reset();
                    self.client.observe_header(response.header)?;
                    // A new stream starts with the current leader, which may be a duplicate. Revisions cannot detect
                    // that: a queued candidate wrote its key before its predecessor's last update.
                    let current = response.kv.map(Item::from);
                    if let Some(item) =
                        current.filter(|current| self.last.as_ref() != Some(current))
                    {
                        self.last = Some(item.clone());
                        return Ok(item);
                    }
                }
                Ok(None) | Err(_) => {
                    self.client.advance(*cursor);
                    self.stream = None;
                    sleep(self.backoff.next_delay()).await;
                }
            }
        }
    }

    async fn open(&self) -> Result<Option<(MemberCursor, Streaming<LeaderResponse>)>, Error> {
        let message = LeaderRequest {
            name: self.name.clone(),
        };
        let options = CallOptions::STREAM.since(self.client.seen());
        let pending = self
            .client
            .call_member(options, message, |channel, request| async move {
                election(channel).observe(request).await
            });
        match pending.await {
            Ok(stream) => Ok(Some(stream)),
            Err(error) if error.may_retry() => Ok(None),
            Err(error) => Err(error),
        }
    }
}
