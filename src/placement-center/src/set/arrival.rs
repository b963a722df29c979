//! Gets a server of a set its cluster: it resumes, joins or bootstraps.

use super::decide::{self, Newcomer, Peer, Start, WaitReason};
use super::inquire::Observation;
use super::volume::Enrollment;
use super::{SURVEY_INTERVAL, SetMember, WaitLog, administrator, new_id, notices, pod};
use crate::node::StartError;
use crate::node::inquiry::{Report, ServerState, encode};
use crate::node::peer_settings;
use crate::node::predecessor::objection_to_bootstrap;
use admin_service::monitoring::log_level::LogLevel;
use anyhow::{Context, Result, bail};
use config::{Config, SetConfig, short_name};
use frontend::tls::Tls;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use replica::peer::{self, NEWCOMER_ID, Settings};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// The pause after a failed attempt. It also makes the next id a new one.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// How the wait for a cluster ended.
enum Arrival {
    Restored,
    Join(String),
    Bootstrap,
}

impl SetMember {
    /// Returns the configuration of the node's first start, once there is a cluster to resume, join or bootstrap. The
    /// server's ports must be free. It can be cancelled at any point.
    ///
    /// # Errors
    /// The volume or a port is unusable.
    pub fn first_start(&self, logging: Arc<dyn LogLevel>) -> BoxFuture<'_, Result<Config>> {
        Box::pin(async move {
            if let Some(pod) = &self.pod {
                pod.warn_of_wrong_domain().await;
            }
            let force_new_cluster =
                self.volume.take_force_request()? || self.config.force_new_cluster;
            match self.volume.enrollment()? {
                Some(enrollment) => Ok(Config {
                    force_new_cluster,
                    ..self.node_config(enrollment)
                }),
                None if force_new_cluster => {
                    bail!("cannot force a new cluster: this volume has no member's data")
                }
                None => self.arrive(logging).await,
            }
        })
    }

    /// Like [`SetMember::first_start`], after the node has failed. `is_rejected` says that its data directory cannot
    /// serve again.
    ///
    /// # Errors
    /// Also `failure` itself, unless a new join can overcome it.
    pub fn next_start(
        &self,
        failure: anyhow::Error,
        is_rejected: bool,
        logging: Arc<dyn LogLevel>,
    ) -> BoxFuture<'_, Result<Config>> {
        Box::pin(async move {
            if matches!(failure.downcast_ref(), Some(StartError::Join(_)))
                && !self.volume.has_identity()
            {
                self.volume.discard()?;
            } else if !is_rejected {
                return Err(failure);
            }
            log::warn!(
                "{failure:#}. This server is part of a set, so it tries to join with a new id"
            );
            sleep(RETRY_PAUSE).await;
            self.arrive(logging).await
        })
    }

    async fn arrive(&self, logging: Arc<dyn LogLevel>) -> Result<Config> {
        let set = &self.config.set;
        let join = match Box::pin(self.wait()).await? {
            Arrival::Restored => {
                log::info!("starting from the restored backup");
                let enrollment = self
                    .volume
                    .enrollment()?
                    .context("the restored data directory has no identity")?;
                return Ok(self.node_config(enrollment));
            }
            // A rejected directory has stayed in place until now, when a cluster serves without it.
            Arrival::Join(through) => {
                self.volume.retire()?;
                vec![through]
            }
            Arrival::Bootstrap => {
                log::info!("bootstrapping a cluster: every member has an empty volume");
                Vec::new()
            }
        };
        let position = set
            .members
            .iter()
            .take_while(|address| **address != self.address)
            .count();
        let enrollment = Enrollment {
            node_id: new_id(position),
            join,
        };
        self.volume.enroll(&enrollment)?;
        let config = self.node_config(enrollment);
        if config.join.is_empty() && !set.admin.is_empty() {
            let scratch = self.volume.scratch("bootstrapping")?;
            let password = administrator::password(&self.config)?;
            let private = Config {
                data_path: scratch.clone(),
                ..config.clone()
            };
            let creating = Box::pin(administrator::bootstrap(
                private, &set.admin, &password, logging,
            ));
            creating.await.context("bootstrap with set.admin")?;
            self.volume.install(&scratch)?;
        }
        Ok(config)
    }

    fn node_config(&self, Enrollment { node_id, join }: Enrollment) -> Config {
        Config {
            node_id,
            nodes: BTreeMap::from_iter(join.is_empty().then(|| (node_id, self.address.clone()))),
            join,
            force_new_cluster: false,
            set: SetConfig::default(),
            set_size: self.config.set.members.len(),
            wants_logins: !self.config.set.admin.is_empty(),
            ..self.config.clone()
        }
    }

    /// Responds to the others while it waits. It uses the node's own ports, so the two can never run together.
    async fn wait(&self) -> Result<Arrival> {
        let config = &self.config;
        let tls = Tls::open(&config.tls, config.limits.handshakes_max)?;
        let settings = Settings {
            node_id: NEWCOMER_ID,
            ..peer_settings(config, 0, tls.peers())
        };
        let listener = TcpListener::bind((config.peer_addr, config.peer_port))
            .await
            .context("listen on peer_port")?;
        let member = self.clone();
        let restore_blocker =
            Mutex::new(Some("the other members have not been asked yet".to_owned()));
        tokio::select! {
            arrival = self.poll(&settings, &restore_blocker) => Ok(arrival),
            () = peer::serve_inquiries(settings.clone(), listener, move || encode(&member.report())) => {
                bail!("the peer port has closed")
            }
            error = notices::serve_waiting(self, &restore_blocker) => Err(error).context("listen on metrics_port"),
            _ = tls.keep(CancellationToken::new()) => bail!("the renewal of certificates has ended"),
        }
    }

    fn report(&self) -> Report {
        let state = if self.volume.is_empty() {
            ServerState::Empty {
                first: self.config.set.members[0].clone(),
            }
        } else {
            ServerState::Unready
        };
        Report {
            from: self.address.clone(),
            state,
            refusal: objection_to_bootstrap(&self.config),
        }
    }

    /// Keeps `restore_blocker` at the reason why a backup must not be restored now.
    async fn poll(&self, settings: &Settings, restore_blocker: &Mutex<Option<String>>) -> Arrival {
        let set = &self.config.set;
        let was_empty = self.volume.is_empty();
        let mut wait_log = WaitLog::default();
        loop {
            let observations = self.survey(settings, &set.members).await;
            if was_empty && self.volume.has_identity() {
                return Arrival::Restored;
            }
            let own = Newcomer {
                is_empty: self.volume.is_empty(),
                has_backups: objection_to_bootstrap(&self.config).is_some(),
                is_first: self.address == set.members[0],
                may_bootstrap: set.bootstrap,
            };
            let peers: Vec<Peer> = observations
                .iter()
                .map(|observation| observation.peer)
                .collect();
            let decision = decide::start(own, &peers);
            let reason = match decision {
                Start::Bootstrap => return Arrival::Bootstrap,
                Start::Join(index) => {
                    let through = observations[index].address;
                    match self.remove_predecessor(settings, through).await {
                        Ok(()) => return Arrival::Join(through.to_owned()),
                        Err(error) => format!(
                            "{through} serves, but cannot free this server's address: {error}"
                        ),
                    }
                }
                Start::Wait(reason) => self.explain(reason, &observations).await,
            };
            wait_log.report(format!("waiting: {reason}"));
            *restore_blocker.lock() =
                (decision != Start::Wait(WaitReason::BootstrapIsOff)).then_some(reason);
            sleep(SURVEY_INTERVAL).await;
        }
    }

    async fn explain(&self, reason: WaitReason, observations: &[Observation<'_>]) -> String {
        match reason {
            WaitReason::OthersMayHaveData
                if self.pod.is_some() && !pod::resolves(&self.address).await =>
            {
                format!(
                    "these names do not resolve: {} and possibly others; if that lasts, check DNS and clusterDomain \
                 (MEMBER_DOMAIN)",
                    self.address
                )
            }
            WaitReason::OthersMayHaveData => {
                let mut names = String::new();
                let mut causes = String::new();
                for observation in observations
                    .iter()
                    .filter(|observation| observation.peer == Peer::Unknown)
                {
                    let name = short_name(observation.address);
                    names += &format!(" {name}");
                    causes += &format!(
                        "; {name}: {}",
                        observation.failure.as_deref().unwrap_or("not ready")
                    );
                }
                format!("no member serves, and these may have data:{names}{causes}")
            }
            WaitReason::OwnData => {
                "no member serves, and the data on this volume was rejected or has no identity"
                    .to_owned()
            }
            WaitReason::FirstBootstraps => {
                format!(
                    "every volume is empty, and {} bootstraps the cluster",
                    short_name(&self.config.set.members[0])
                )
            }
            WaitReason::Backups => {
                let holders = observations
                    .iter()
                    .filter(|observation| observation.peer == Peer::BackedUp);
                let names =
                    Vec::from_iter(holders.map(|observation| short_name(observation.address)))
                        .join(", ");
                let objection = objection_to_bootstrap(&self.config).unwrap_or_else(|| {
                    format!("these have backups of this center, see their logs: {names}")
                });
                format!("every volume is empty, but {objection}")
            }
            WaitReason::BootstrapIsOff => {
                "every volume is empty, and bootstrapping is turned off".to_owned()
            }
        }
    }
}
