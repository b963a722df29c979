//! The broker's side of placement: registration, heartbeats, the leadership lease and shard reports.
//!
//! `docs/reference/placement.md` of the placement center explains the rules that keep records from being lost.
//!
//! ```no_run
//! # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
//! use placement_client::broker::{DataDirectory, Registration};
//! use placement_client::cluster::cluster;
//!
//! let registration = Registration::new(cluster("mqtt", "eu"), 7)?
//!     .directory(&DataDirectory::open("/var/lib/broker")?, true)
//!     .address("10.0.0.7:1883")
//!     .rack("b");
//! let broker = client.register(&registration, |reason| println!("not yet: {reason}")).await?;
//! let mut view = broker.follow();
//! loop {
//!     tokio::select! {
//!         // Another incarnation has taken over: exit.
//!         reason = broker.ended() => return Err(reason),
//!         layout = view.changed() => {
//!             let layout = layout?;
//!             // Lead and follow the shards in the layout while `broker.lease()` holds. Then:
//!             broker.acted_on(layout.revision, layout.config_version());
//!         }
//!     }
//! }
//! # }
//! ```

mod assignments;
mod commands;
mod crashes;
mod directory;
pub(crate) mod fence;
mod heartbeat;
mod lease;
mod load;
mod load_report;
mod offsets;
mod readiness;
mod registration;
mod reports;
mod shutdown;

pub use assignments::{Assignment, Assignments, OwnedShard, Stopping};
pub use commands::{BroadcastRequest, FleetCommand, FleetCommands};
pub use crashes::CrashedPeer;
pub use directory::DataDirectory;
pub use fence::ShardWriter;
pub use lease::LeadershipLease;
pub use load::LoadReporter;
pub use load_report::LoadReport;
pub use offsets::ConsumerOffsets;
pub use readiness::{CopyProgress, ShardReporter};
pub use registration::Registration;
pub use reports::{ShardOffsets, TimeLookup};
pub use shutdown::{Shutdown, ShutdownEnd};

use crate::backoff::Backoff;
use crate::client::{CallOptions, Client};
use crate::cluster::{ClusterName, ClusterView, IsrMember, Load, NodeState};
use crate::{Code, Error};
use heartbeat::{Heartbeater, Report};
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::{RegisterNodeResponse, Session};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::sleep;

/// A registered broker. Sends heartbeats in the background until dropped.
#[derive(Debug)]
pub struct Broker {
    client: Client,
    session: Session,
    cluster_uuid: String,
    lease: LeadershipLease,
    report: watch::Sender<Report>,
    state: watch::Receiver<NodeState>,
    end: watch::Receiver<Option<Error>>,
    other_epoch: Arc<OnceLock<u64>>,
    origin: Arc<fence::Origin>,
    hurries_reports: AtomicBool,
    _held: oneshot::Sender<()>,
    /// Keeps the directory locked.
    _directory: Option<DataDirectory>,
}

impl Client {
    /// Registers a broker incarnation. Retries while an earlier incarnation may be alive or the center is unavailable,
    /// and calls `waiting` with each new reason.
    ///
    /// # Errors
    /// [`Error::Refused`], when waiting does not help, as when the broker's [`DataDirectory`] belongs elsewhere.
    /// [`Error::Invalid`], when its identity file cannot be written.
    pub async fn register(
        &self,
        registration: &Registration,
        mut waiting: impl FnMut(&Error),
    ) -> Result<Broker, Error> {
        if registration.lacks_directory() {
            let message = "`durable` and `adopt` need the broker's `directory`";
            return Err(Error::Invalid(message.to_owned()));
        }
        let mut backoff = Backoff::new(1);
        let mut last = None;
        loop {
            let error = match self.register_once(registration).await {
                Ok(response) => return Ok(self.begin(registration, &response)),
                Err(error @ Error::Invalid(_)) => return Err(error),
                Err(error) => error,
            };
            let may_change = error
                .code()
                .is_none_or(|code| code == Code::FailedPrecondition);
            if !may_change {
                return Err(error);
            }
            if last.as_ref() != Some(&error) {
                waiting(&error);
                last = Some(error);
            }
            sleep(backoff.next_delay()).await;
        }
    }

    /// Idempotent: the same incarnation gets the same epoch. The result is on disk before this returns.
    async fn register_once(&self, run: &Registration) -> Result<RegisterNodeResponse, Error> {
        let request = run.request();
        let pending = self.call(
            CallOptions::IDEMPOTENT,
            request,
            |channel, request| async move {
                crate::level::require(&channel, request.metadata()).await?;
                PlacementServiceClient::new(channel)
                    .register_node(request)
                    .await
            },
        );
        let response = pending.await?;
        if let Some(directory) = &run.directory {
            let uuid = response.cluster_uuid.clone();
            directory
                .registered(uuid, response.epoch, run.place.clone().unwrap_or_default())
                .await?;
        }
        Ok(response)
    }

    fn begin(&self, run: &Registration, response: &RegisterNodeResponse) -> Broker {
        let (session, state) = (run.session(response), response.state());
        let interval = Duration::from_millis(response.heartbeat_ms.into());
        let cluster_uuid = response.cluster_uuid.clone();
        let lease = LeadershipLease::default();
        let (report, report_receiver) = watch::channel(Report::default());
        let (state_sender, state) = watch::channel(state);
        let (ended, end) = watch::channel(None);
        let (held, dropped) = oneshot::channel();
        let other_epoch = Arc::default();
        let heartbeat = Heartbeater {
            other_epoch: Arc::clone(&other_epoch),
            client: self.clone(),
            session: session.clone(),
            lease: lease.clone(),
            lease_length: Duration::from_millis(response.lease_ms.into()).max(2 * interval),
            interval,
            keeps_roles: run.keeps_roles,
            report: report_receiver,
            state: state_sender,
        };
        self.spawn(async move {
            let lease = heartbeat.lease.clone();
            tokio::select! {
                error = heartbeat.run() => drop(ended.send_replace(Some(error))),
                _ = dropped => lease.end(),
            }
        });
        Broker {
            client: self.clone(),
            origin: fence::Origin::new(self.clone(), &session),
            session,
            cluster_uuid,
            lease,
            report,
            state,
            end,
            other_epoch,
            hurries_reports: AtomicBool::new(false),
            _held: held,
            _directory: run.directory.clone(),
        }
    }
}

impl Broker {
    /// The broker's id and the epoch of this registration.
    pub fn member(&self) -> IsrMember {
        IsrMember {
            node: self.session.node,
            epoch: self.session.epoch,
        }
    }

    /// The broker's cluster.
    pub fn cluster(&self) -> ClusterName {
        self.session.cluster.clone().unwrap_or_default()
    }

    /// The leadership lease. Check it right before every response to a client.
    pub fn lease(&self) -> LeadershipLease {
        self.lease.clone()
    }

    /// The broker's state according to the center.
    pub fn state(&self) -> NodeState {
        *self.state.borrow()
    }

    /// A view of the cluster, limited to shards with a replica on this broker.
    pub fn follow(&self) -> ClusterView {
        self.client.follow_node(self.cluster(), self.session.node)
    }

    /// Reports that the broker has applied the cluster's changes up to `revision`, and configuration `config_version`.
    /// Triggers an early heartbeat. The center waits for this before it lets a caught-up broker serve, and before
    /// others take over its former leaderships.
    pub fn acted_on(&self, revision: u64, config_version: u64) {
        self.report.send_if_modified(|report| {
            let before = (report.revision, report.config_version);
            (report.revision, report.config_version) = (Some(revision), config_version);
            before != (Some(revision), config_version)
        });
    }

    /// Reports only that the broker has applied configuration `version`, for one that does not call
    /// [`Broker::acted_on`].
    pub fn config_applied(&self, version: u64) {
        self.report.send_if_modified(|report| {
            std::mem::replace(&mut report.config_version, version) != version
        });
    }

    /// Reports the broker's load with the next heartbeat.
    pub fn busy(&self, load: Load) {
        self.report.send_if_modified(|report| {
            report.load = Some(load);
            // Does not trigger an early heartbeat.
            false
        });
    }

    /// Stops or resumes the heartbeats. They run in the background, so a watchdog needs this to let the lease of a
    /// broker that is stuck expire.
    pub fn suspend_heartbeats(&self, is_suspended: bool) {
        self.report.send_if_modified(|it| {
            std::mem::replace(&mut it.is_suspended, is_suspended) != is_suspended
        });
    }

    /// Returns when the center no longer knows this registration: another incarnation has the id, or the broker was
    /// removed. The process must then exit, unless it is [ephemeral](Registration::ephemeral).
    pub async fn ended(&self) -> Error {
        ended(self.end.clone()).await
    }

    /// Whether the registration has [ended](Broker::ended) because the center was restored from an older backup. No
    /// other process has the id then, and the broker may register again.
    pub fn is_lost_in_restore(&self) -> bool {
        self.other_epoch
            .get()
            .is_some_and(|epoch| *epoch < self.session.epoch)
    }
}

async fn ended(mut end: watch::Receiver<Option<Error>>) -> Error {
    let ended = end.wait_for(Option::is_some).await;
    let error = ended.ok().and_then(|error| error.clone());
    error.unwrap_or_else(|| Error::Lost("the heartbeat task has stopped".to_owned()))
}
