//! What administrators ask of every broker: broadcasts and rolling restarts.

use super::Broker;
use crate::Error;
use crate::client::{CallOptions, Client};
use crate::cluster::NodeState;
use crate::registry::{Broadcast, Entry, Event, RegistryWatcher, Update, entry, receipt};
use protocol::placement::v1::coordination_service_client::CoordinationServiceClient;
use protocol::placement::v1::{AcknowledgeRequest, Session};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The center's limits for a receipt.
const RESULT_BYTES_MAX: usize = 1024;
const ERROR_BYTES_MAX: usize = 256;

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Something that a broker is asked to do.
#[derive(Debug)]
#[non_exhaustive]
pub enum FleetCommand {
    /// It is this broker's turn in a rolling restart. [Shut down](Broker::shut_down_within), and then either register
    /// again, or exit for a supervisor to start a new process.
    Restart,
    /// A message to all brokers.
    Broadcast(BroadcastRequest),
}

/// A broadcast that waits for this broker. Dropping it without an [answer](BroadcastRequest::answer) declines it.
#[derive(Debug)]
pub struct BroadcastRequest {
    subject: String,
    payload: String,
    time_limit: Duration,
    receipt: Option<Box<(Sender, u64)>>,
}

/// The commands for one broker. See [`Broker::commands`].
#[derive(Debug)]
pub struct FleetCommands {
    watcher: RegistryWatcher,
    sender: Sender,
    received: VecDeque<Entry>,
    /// The ids of the newest broadcast and restart that were delivered. Ids increase.
    last_broadcast: u64,
    last_restart: u64,
}

/// Sends receipts.
#[derive(Clone, Debug)]
struct Sender {
    client: Client,
    session: Session,
    state: watch::Receiver<NodeState>,
}

impl Broker {
    /// The broadcasts and restarts that wait for this broker, each once. Use only one such stream.
    pub fn commands(&self) -> FleetCommands {
        FleetCommands {
            watcher: self
                .client
                .registry(self.cluster())
                .watch_due(self.session.node),
            sender: Sender {
                client: self.client.clone(),
                session: self.session.clone(),
                state: self.state.clone(),
            },
            received: VecDeque::new(),
            last_broadcast: 0,
            last_restart: 0,
        }
    }
}

impl FleetCommands {
    /// Waits for the next command. Cancel-safe.
    ///
    /// # Errors
    /// [`Error::Refused`]. The next call tries again.
    pub async fn next(&mut self) -> Result<FleetCommand, Error> {
        loop {
            while let Some(received) = self.received.pop_front() {
                if let Some(command) = self.command_of(received) {
                    return Ok(command);
                }
            }
            match self.watcher.next().await? {
                Update::Everything { entries, .. } => self.received.extend(entries),
                Update::Changed {
                    event: Event::Set(changed),
                    ..
                } => self.received.push_back(changed),
                Update::Changed { .. } => {}
            }
        }
    }

    /// A new snapshot repeats entries.
    fn command_of(&mut self, received: Entry) -> Option<FleetCommand> {
        let Session { node, epoch, .. } = self.sender.session;
        match received.entry? {
            entry::Entry::Restart(restart)
                if restart.id > self.last_restart
                    && (restart.node, restart.epoch) == (node, epoch) =>
            {
                self.last_restart = restart.id;
                Some(FleetCommand::Restart)
            }
            entry::Entry::Broadcast(broadcast)
                if broadcast.id > self.last_broadcast && waits_for(&broadcast, node) =>
            {
                self.last_broadcast = broadcast.id;
                Some(FleetCommand::Broadcast(BroadcastRequest {
                    subject: broadcast.subject,
                    payload: broadcast.payload,
                    time_limit: Duration::from_millis(
                        broadcast.until_ms.saturating_sub(broadcast.published_ms),
                    ),
                    receipt: Some(Box::new((self.sender.clone(), broadcast.id))),
                }))
            }
            _ => None,
        }
    }
}

fn waits_for(broadcast: &Broadcast, node: u32) -> bool {
    let mut receipts = broadcast.receipts.iter();
    !broadcast.closed
        && receipts.any(|own| own.node == node && own.state() == receipt::State::Pending)
}

impl BroadcastRequest {
    /// The id of the broadcast.
    pub fn id(&self) -> u64 {
        self.receipt.as_ref().map_or(0, |receipt| receipt.1)
    }

    /// The topic of the message.
    pub fn subject(&self) -> &str {
        &self.subject
    }

    /// The body of the message.
    pub fn payload(&self) -> &str {
        &self.payload
    }

    /// Sends the receipt: a result, which may be empty, or why the broker has failed. A result above 1,024 bytes is
    /// reported as a failure, and an error is cut to 256 bytes. A center below data format 3 records no results.
    ///
    /// # Errors
    /// [`Error::Refused`] or [`Error::Lost`], when the broadcast has timed out or the registration has ended.
    pub async fn answer(mut self, outcome: Result<String, String>) -> Result<(), Error> {
        match self.sending(outcome) {
            Some(sending) => sending.await,
            None => Ok(()),
        }
    }

    /// `None` after the first call.
    fn sending(
        &mut self,
        outcome: Result<String, String>,
    ) -> Option<impl Future<Output = Result<(), Error>> + use<>> {
        let (sender, broadcast) = *self.receipt.take()?;
        let mut request = AcknowledgeRequest {
            session: Some(sender.session.clone()),
            broadcast,
            ..AcknowledgeRequest::default()
        };
        match outcome {
            Ok(result) if result.len() <= RESULT_BYTES_MAX => request.result = result,
            Ok(_) => {
                request.error =
                    format!("it was applied, but its result exceeds {RESULT_BYTES_MAX} bytes")
            }
            Err(error) if error.is_empty() => request.error = "it has failed".to_owned(),
            Err(error) => {
                request.error = error[..error.floor_char_boundary(ERROR_BYTES_MAX)].to_owned()
            }
        }
        let sending = timeout(self.time_limit, Box::pin(sender.send(request)));
        Some(async {
            sending
                .await
                .map_err(|_| Error::Lost("the broadcast has timed out".to_owned()))?
        })
    }
}

impl Drop for BroadcastRequest {
    fn drop(&mut self) {
        let client = self
            .receipt
            .as_ref()
            .map(|receipt| receipt.0.client.clone());
        if let Some(client) = client.filter(|_| tokio::runtime::Handle::try_current().is_ok())
            && let Some(sending) =
                self.sending(Err("declined: the broker has not handled it".to_owned()))
        {
            client.spawn(async { drop(sending.await) });
        }
    }
}

impl Sender {
    /// Retries while the center is unavailable. It takes a receipt only from a broker that serves.
    async fn send(mut self, request: AcknowledgeRequest) -> Result<(), Error> {
        loop {
            drop(
                self.state
                    .wait_for(|state| matches!(state, NodeState::Serving | NodeState::Draining))
                    .await,
            );
            let pending = self.client.call(
                CallOptions::IDEMPOTENT,
                request.clone(),
                |channel, request| async move {
                    CoordinationServiceClient::new(channel)
                        .acknowledge(request)
                        .await
                },
            );
            match pending.await {
                Err(error) if error.may_retry() => sleep(RETRY_PAUSE).await,
                result => return result.map(drop),
            }
        }
    }
}
