//! Assembles and runs a server: storage, state machine, consensus group, gRPC and HTTP.
//!
//! This module owns every task and the order of startup and shutdown. The embedding binary provides the configuration
//! and handles signals.

mod admission;
mod announce;
mod bootstrap;
mod controllers;
mod error;
pub(crate) mod inquiry;
mod listeners;
mod open;
mod other_center;
pub(crate) mod peer_probes;
mod peers;
pub(crate) mod predecessor;
pub mod preflight;
mod probes;
mod replay;
pub(crate) mod services;
mod start;
mod tasks;

pub(crate) use bootstrap::peer_settings;
pub use error::{NotAMember, NotReady, RunError, StartError, is_corruption};
pub use listeners::{BindError, Listeners};
pub use other_center::OtherCenter;

use admin_service::members::{Admin, Cluster};
use admin_service::monitoring::log_level::LogLevel;
use config::Addresses;
use config::Config;
use consensus::{FatalError, Group, Handle, Role};
use frontend::auth::service::AuthService;
use frontend::raft::peers::Requester;
use frontend::tls::{Renewal, Tls};
use futures::future::BoxFuture;
use inquiry::Responder;
use state_machine::machine::Reply;
use std::sync::Arc;
use std::time::Duration;
use tasks::{TaskEnd, Tasks};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

/// The leadership transfer gets 1/N of the shutdown timeout, since a target that is also stopping never takes over.
const TRANSFER_SHARE: u32 = 4;

/// Requests in flight get 1/N of the shutdown timeout before they fail; the rest is for the flush.
const DRAIN_SHARE: u32 = 2;

/// Minimum time for the flush, even past the deadline. Stopping without a flush loses nothing, but the next start
/// replays more.
const FLUSH_TIME_MIN: Duration = Duration::from_millis(500);

/// How long the listeners may take to send their last responses after the group has stopped.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// A running server.
pub struct RunningMember {
    addresses: Addresses,
    pub(crate) tls: Tls,
    pub(crate) auth: Arc<AuthService>,
    pub(crate) responder: Arc<Responder>,
    shutdown_timeout: Duration,
    handle: Handle<Reply>,
    group: Group,
    requester: Requester,
    pub(crate) cluster: Arc<Cluster>,
    transfer_timeout: Duration,
    tasks: Tasks,
    stop: CancellationToken,
    cut: CancellationToken,
}

/// Why a node stops.
enum Cause {
    Requested,
    Group(FatalError),
    Task(TaskEnd),
}

impl RunningMember {
    /// Starts a server on bound listeners: validates the configuration, locks and opens the data directory, starts
    /// consensus and serves. Returns once requests are accepted; [`RunningMember::ready`] waits until they can be
    /// served.
    ///
    /// # Errors
    /// The step that failed. Nothing keeps running then, and the directory is unlocked.
    pub fn start(
        config: Config,
        listeners: Listeners,
        log_level: Arc<dyn LogLevel>,
    ) -> BoxFuture<'static, Result<RunningMember, StartError>> {
        Box::pin(start::start(config, listeners, log_level))
    }

    /// Where the node listens; the real ports where the configuration said 0.
    pub fn addresses(&self) -> Addresses {
        self.addresses
    }

    /// A handle that triggers an immediate reload of the TLS files, which are otherwise polled.
    pub fn renewal(&self) -> Renewal {
        self.tls.renewal()
    }

    /// This member's Raft status.
    pub fn status(&self) -> Arc<consensus::Status> {
        self.handle.status()
    }

    /// The administration of the cluster.
    pub fn admin(&self) -> Arc<dyn Admin> {
        self.cluster.clone()
    }

    /// A handle for awaiting readiness while the server runs.
    pub fn readiness(&self) -> Readiness {
        Readiness {
            handle: self.handle.clone(),
            formed: self.cluster.formed.clone(),
        }
    }

    /// [`Readiness::wait`].
    ///
    /// # Errors
    /// When the node is not ready within `time`.
    pub async fn ready(&self, time: Duration) -> Result<(), NotReady> {
        self.readiness().wait(time).await
    }

    /// Runs until `shutdown` resolves, then shuts down gracefully within `limits.shutdown_timeout`. Also shuts down if
    /// the consensus group or a task fails.
    ///
    /// # Errors
    /// What killed the node, or why it could not stop cleanly.
    pub async fn run_until(mut self, shutdown: impl Future<Output = ()>) -> Result<(), RunError> {
        let cause = tokio::select! {
            fatal = self.group.failed() => Cause::Group(fatal),
            ended = self.tasks.next() => Cause::Task(ended),
            () = shutdown => Cause::Requested,
        };
        let time = self.shutdown_timeout;
        match cause {
            Cause::Requested => self.shutdown(time).await,
            Cause::Group(fatal) => {
                // The first error is the one to report; the second follows from it.
                let _ = self.shutdown(time).await;
                Err(RunError::Group(fatal))
            }
            Cause::Task(ended) => {
                let _ = self.shutdown(time).await;
                Err(ended.into_error())
            }
        }
    }

    /// Transfers leadership while still serving. Requests that arrive meanwhile are forwarded, so no client waits for
    /// an election.
    async fn transfer_leadership(&self, time: Duration) {
        let status = self.handle.status();
        if status.role != Role::Leader || status.voters.len() < 2 {
            return;
        }
        let time = time.min(self.transfer_timeout);
        match timeout(time, self.handle.transfer_leader(None)).await {
            Ok(Ok(leader)) => log::info!("transferred leadership to member {leader}"),
            Ok(Err(error)) => log::warn!("leadership transfer failed: {error}"),
            Err(_) => log::warn!("leadership transfer timed out"),
        }
    }

    /// Shuts down: stops accepting requests, lets those in flight finish for half of `time`, fails the rest with
    /// "stopping", flushes the state and joins every task.
    ///
    /// # Errors
    /// When the group could not stop cleanly. Nothing acknowledged is lost even then: the log is
    /// durable before the acknowledgement.
    pub fn shutdown(mut self, time: Duration) -> BoxFuture<'static, Result<(), RunError>> {
        Box::pin(async move {
            let deadline = Instant::now() + time;
            log::info!("stopping: no new requests, those in flight get {time:?}");
            self.transfer_leadership(time / TRANSFER_SHARE).await;
            self.stop.cancel();
            let drained = timeout(time / DRAIN_SHARE, self.tasks.join()).await;
            if drained.is_err() {
                log::warn!("failing the requests that are still in flight");
            }
            self.cut.cancel();
            let flush_time = deadline
                .saturating_duration_since(Instant::now())
                .max(FLUSH_TIME_MIN);
            let stopped = self.group.shutdown(flush_time).await;
            if let Some(transport) = self.requester.transport() {
                transport.shutdown().await;
            }
            if timeout(CLOSE_TIMEOUT, self.tasks.join()).await.is_err() {
                log::warn!("closing connections whose clients do not read");
            }
            let failed = self.tasks.abort().await;
            stopped.map_err(RunError::Group)?;
            failed.map_or(Ok(()), |ended| Err(ended.into_error()))?;
            log::info!("stopped");
            Ok(())
        })
    }
}

/// Waits for a server to become ready.
#[derive(Clone)]
pub struct Readiness {
    handle: Handle<Reply>,
    formed: CancellationToken,
}

impl Readiness {
    /// Waits until the server has a leader, accepts writes and has passed a read barrier, so that it can serve every
    /// kind of request.
    ///
    /// # Errors
    /// When that has not happened within `time`.
    pub async fn wait(&self, time: Duration) -> Result<(), NotReady> {
        let deadline = Instant::now() + time;
        let leader = timeout_at(deadline, self.handle.leader_known()).await;
        leader.map_err(|_| NotReady::NoLeader(time))?;
        let formed = timeout_at(deadline, self.formed.cancelled()).await;
        formed.map_err(|_| NotReady::Forming(time))?;
        match timeout_at(deadline, self.handle.read_barrier()).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(source)) => Err(NotReady::Read(source)),
            Err(_) => Err(NotReady::NoRead(time)),
        }
    }
}

#[cfg(test)]
mod tests;
