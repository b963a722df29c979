//! One member of a replicated state machine, from its data directory to its connections. The state machine interprets
//! commands; `consensus` and `storage` provide ordering and durability.

use crate::host::FixedMembership;
use crate::notifying::Notifying;
use crate::peer::{RequestError, Settings, Transport, random};
use crate::{ClusterToken, cluster_id, outcome, wire};
use bytes::Bytes;
use consensus::{
    Config, FatalError, Group, Handle, Links, Priority, ProposeError, ReadError, Role,
};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use storage::{DataDir, Family, OpenOptions, StateStore, View};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

/// Retry delay for a request that found no leader, unless a new leader appears sooner.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Maximum bytes queued for one member.
const QUEUE_BYTES_MAX: usize = 32 << 20;
/// Rate at which a snapshot is sent.
const SNAPSHOT_BYTES_PER_SECOND: u64 = 32 << 20;

/// A member's identity, peers and data directory.
#[derive(Clone, Debug)]
pub struct Options {
    /// This member's id, one of `members`. An id belongs to one data directory forever: a member that lost its disk has
    /// forgotten its votes and must not return under its old id.
    pub node_id: u64,
    /// All members and their `host:port` addresses, identical on each. The ids are fixed when the data directory is
    /// created.
    pub members: BTreeMap<u64, String>,
    /// The data directory; created if missing.
    pub data_path: PathBuf,
    /// The state machine's column families.
    pub families: &'static [Family],
    /// The secret that authenticates members. Without one, any client that reaches the port can impersonate a member.
    pub token: ClusterToken,
    /// Timeout of a command or view, including the wait for a leader. 5 s by default.
    pub patience: Duration,
}

impl Options {
    /// A member without a token.
    pub fn new(
        node_id: u64,
        members: BTreeMap<u64, String>,
        data_path: impl Into<PathBuf>,
        families: &'static [Family],
    ) -> Options {
        Options {
            node_id,
            members,
            data_path: data_path.into(),
            families,
            token: ClusterToken::default(),
            patience: Duration::from_secs(5),
        }
    }
}

/// Why a member did not start. Nothing keeps running then, and the directory is unlocked.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory is locked, corrupt or unreadable, or the state machine cannot read its state.
    #[error("open the data directory")]
    Open(#[from] storage::Error),
    /// The group refused to start.
    #[error("start the consensus group")]
    Group(#[from] consensus::StartError),
    /// The random number generator or the listener failed.
    #[error("start the connections to other members")]
    Connections(#[from] std::io::Error),
    /// Opening panicked: a bug.
    #[error("opening the member panicked")]
    Panicked(#[from] tokio::task::JoinError),
}

/// Opens the data directory and starts the group under its stored cluster id, since addresses may have changed after
/// bootstrap. Blocks.
fn open_group<S: consensus::StateMachine<Reply = Bytes>>(
    mut config: Config,
    data_path: &Path,
    families: &'static [Family],
    links: Links,
    open: impl FnOnce(&StateStore) -> storage::Result<S>,
) -> Result<(Handle<Bytes>, Group, StateStore, u64), StartError> {
    let (directory, stores) = DataDir::open(data_path, &OpenOptions::new(families))?;
    if let Some(known) = directory.identity() {
        config.cluster_id = known.cluster_id;
    }
    let cluster_id = config.cluster_id;
    config.seed = cluster_id;
    let state = stores.state.clone();
    let machine = open(&state)?;
    let (handle, group) = Group::start(config, directory, stores, machine, links)?;
    Ok((handle, group, state, cluster_id))
}

/// A running member. Dropping it without [`Replica::shutdown`] acts like a crash: nothing acknowledged is lost.
pub struct Replica {
    handle: Handle<Bytes>,
    group: Group,
    state: StateStore,
    transport: Transport,
    applied_rx: watch::Receiver<u64>,
    node_id: u64,
    patience: Duration,
}

impl Replica {
    /// Opens the data directory, lets `open` make the state machine from what is in it, and starts the group on a
    /// listener that is already bound. Must be called on a tokio runtime. The first command or view waits until the
    /// members have elected a leader.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn start<S, F>(
        options: Options,
        listener: TcpListener,
        open: F,
    ) -> Result<Replica, StartError>
    where
        S: consensus::StateMachine<Reply = Bytes>,
        F: FnOnce(&StateStore) -> storage::Result<S> + Send + 'static,
    {
        let Options {
            node_id,
            members,
            data_path,
            families,
            token,
            patience,
        } = options;
        let config = Config {
            cluster_id: cluster_id("", &members),
            new_instance: u128::from_be_bytes(random()?),
            ..Config::new(node_id, members.keys().copied().collect())
        };
        let dead_after = config.election;
        let (links, wire) = wire();
        let (applied_tx, applied_rx) = watch::channel(0);
        let runtime = tokio::runtime::Handle::current();
        let opening = tokio::task::spawn_blocking(move || {
            let _entered = runtime.enter();
            let machine = |state: &StateStore| {
                let machine = open(state)?;
                Ok(Notifying {
                    machine,
                    applied_tx,
                })
            };
            open_group(config, &data_path, families, links, machine)
        });
        let (handle, group, state, cluster_id) = opening.await??;
        let (instance, incarnation) = group.instance();
        let settings = Settings {
            node_id,
            cluster_id,
            token,
            tls: None,
            instance: instance.to_be_bytes(),
            incarnation,
            boot: u64::from_be_bytes(random()?),
            queue_bytes_max: QUEUE_BYTES_MAX,
            snapshot_bytes_per_second: SNAPSHOT_BYTES_PER_SECOND,
            dead_after,
        };
        let host = Arc::new(FixedMembership {
            members: members.keys().copied().collect(),
            handle: handle.clone(),
        });
        let transport = wire.connect(settings, listener, host, state.clone())?;
        transport.set_members(&members);
        Ok(Replica {
            handle,
            group,
            state,
            transport,
            applied_rx,
            node_id,
            patience,
        })
    }

    /// Replicates a command through the current leader and returns the state machine's reply. Concurrent commands may
    /// be applied in any order. Dropping the future abandons the reply, not the command.
    ///
    /// # Errors
    /// [`ProposeError`]; each variant says whether the command was applied.
    pub async fn command(&self, command: Bytes) -> Result<Bytes, ProposeError> {
        let deadline = Instant::now() + self.patience;
        loop {
            let leader = self.handle.status().leader;
            let outcome = timeout_at(deadline, self.attempt(leader, command.clone())).await;
            let refused = match outcome.unwrap_or(Err(ProposeError::OutcomeUnknown { leader })) {
                Err(
                    refused @ (ProposeError::NotLeader { .. } | ProposeError::Superseded { .. }),
                ) => refused,
                ended => return ended,
            };
            if !self.wait_to_retry(deadline).await {
                return Err(refused);
            }
        }
    }

    async fn attempt(&self, leader: Option<u64>, command: Bytes) -> Result<Bytes, ProposeError> {
        let leader = match leader {
            Some(leader) if leader != self.node_id => leader,
            _ => return self.handle.propose(command).await,
        };
        let response = self.transport.request(leader, Priority::Ordinary, command);
        match response.await {
            Ok(Ok(response)) => outcome::decode(response, leader),
            Ok(Err(RequestError::NotSent)) => Err(ProposeError::NotLeader { leader: None }),
            Ok(Err(RequestError::Overloaded)) => Err(ProposeError::Overloaded),
            Ok(Err(RequestError::Unknown)) | Err(_) => Err(ProposeError::OutcomeUnknown {
                leader: Some(leader),
            }),
        }
    }

    /// A linearizable view on any member: it includes every command acknowledged before the call. Cancel-safe.
    ///
    /// # Errors
    /// [`ReadError`]; always safe to retry.
    pub async fn view(&self) -> Result<View, ReadError> {
        let deadline = Instant::now() + self.patience;
        loop {
            let passed = timeout_at(deadline, self.handle.read_barrier()).await;
            let refused = match passed.unwrap_or(Err(ReadError::NoLeader)) {
                Ok(()) => return Ok(self.state.view()),
                Err(refused @ (ReadError::NoLeader | ReadError::LeaderChanged)) => refused,
                Err(error) => return Err(error),
            };
            if !self.wait_to_retry(deadline).await {
                return Err(refused);
            }
        }
    }

    /// This member's local state, which may be stale.
    pub fn local_view(&self) -> View {
        self.state.view()
    }

    /// Subscribes to the last log index visible in [`Replica::local_view`]. Rapid updates are coalesced; read the state
    /// to see every change.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.applied_rx.clone()
    }

    /// The consensus handle: status, counters and leadership transfer.
    pub fn handle(&self) -> &Handle<Bytes> {
        &self.handle
    }

    /// Resolves only if the member dies by itself (failed sync, corruption, panic): the process must stop. Cancel-safe.
    pub async fn failed(&mut self) -> FatalError {
        tokio::select! {
            error = self.group.failed() => error,
            () = self.transport.failed() => FatalError::Ended { part: "connections to other members" },
        }
    }

    /// Transfers leadership, finishes in-flight requests for at most `time`, and syncs the state.
    ///
    /// # Errors
    /// [`FatalError`] if the member failed before or during shutdown. Acknowledged commands are safe even then.
    pub async fn shutdown(self, time: Duration) -> Result<(), FatalError> {
        let status = self.handle.status();
        if status.role == Role::Leader && status.voters.len() > 1 {
            // Without it the others elect a new leader after an election timeout.
            let _ = timeout(time, self.handle.transfer_leader(None)).await;
        }
        let stopped = self.group.shutdown(time).await;
        self.transport.shutdown().await;
        stopped
    }

    /// Waits for a leader change or the retry delay; false if the deadline has passed.
    async fn wait_to_retry(&self, deadline: Instant) -> bool {
        let next_leader = timeout(RETRY_PAUSE, self.handle.leader_changed());
        timeout_at(deadline, next_leader).await.is_ok()
    }
}
