//! Keeps a server without data from serving an empty center in place of the one that it has belonged to.
//!
//! Two things reveal that center: its backups in `backup.path`, and its other members. The first member of a center
//! that has grown does not know their addresses, but they keep calling it.

use super::bootstrap::peer_settings;
use super::error::{NotAMember, StartError};
use super::inquiry::has_quorum;
use super::open::blocking;
use super::other_center::{CONTACT_PAUSE, CONTACT_TIME};
use backup::Series;
use config::Config;
use consensus::Handle;
use frontend::tls::Tls;
use futures::future::join_all;
use replica::peer::{self, Dismissal, Reaction, Settings, Visit};
use state_machine::machine::Reply;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;
use storage::Marker;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Marks the data directory of an empty center that has met the members of the real one.
const SUPERSEDED: Marker = Marker("SUPERSEDED");

/// Members call one that is down at least every 1.25 seconds.
const CALL_TIME: Duration = Duration::from_secs(2);
/// Members that were refused call again within this time. A later caller may be a forgotten server of a center that was
/// given up, so it takes two of those, which may be a quorum.
const REFUSED_CALL_TIME: Duration = Duration::from_secs(15);
/// How often one caller is asked.
const CONTACTS_MAX: usize = 20;
/// Visits that wait to be examined. Callers repeat those that are dropped.
const VISITS_MAX: usize = 16;

/// Says why this server must not create a cluster, if `backup.path` holds backups of one with its name. Blocks on the
/// disk.
pub(crate) fn objection_to_bootstrap(config: &Config) -> Option<String> {
    let directory = config.backup.path.as_ref()?;
    match Series::new(directory, &config.cluster_name).any_backup() {
        Ok(backup) => backup.map(|path| {
            format!(
                "{} is a backup of this center, and a new one would be empty: correct \
                 data_path, or restore a backup (docs/guides/backup.md). To start an empty \
                 center, move the backups out of backup.path",
                path.display()
            )
        }),
        Err(error) => Some(format!(
            "{} may hold backups of this center, but cannot be read: {error}",
            directory.display()
        )),
    }
}

/// Fails if this server would start an empty center although it knows of the real one. Creates nothing, so that a
/// backup can be restored into `data_path`.
pub(super) async fn check(config: &Config, tls: &Tls) -> Result<(), StartError> {
    if SUPERSEDED.is_set(&config.data_path) {
        return Err(NotAMember::Superseded(config.node_id).into());
    }
    // The servers of a set have asked each other.
    if config.is_founded() || !config.join.is_empty() || config.set_size > 0 {
        return Ok(());
    }
    let objection = blocking(config.clone(), |config| Ok(objection_to_bootstrap(&config)));
    let Some(objection) = objection.await? else {
        return Ok(());
    };
    // An initial member may start late, when the others have saved backups into a directory that they share.
    let settings = peer_settings(config, 0, tls.peers());
    let others = config.nodes.iter().filter(|(id, _)| **id != config.node_id);
    let quorums = join_all(others.map(|(_, address)| has_quorum(&settings, address))).await;
    if quorums.contains(&true) {
        Ok(())
    } else {
        Err(StartError::HasBackups(objection))
    }
}

/// Watches for the members of an earlier center, in the run in which a server bootstraps a center of one member.
pub(super) struct Lookout {
    visits_rx: mpsc::Receiver<Visit>,
    data_path: PathBuf,
    /// How long clients wait. A center without a token is confined to one machine, and serves at once.
    pub(super) quiet_time: Duration,
}

impl Lookout {
    /// Must be called before the data directory is opened. The sender takes the visits of the peer port.
    pub(super) fn new(config: &Config) -> (mpsc::Sender<Visit>, Option<Lookout>) {
        let (visits_tx, visits_rx) = mpsc::channel(VISITS_MAX);
        let is_alone = config.join.is_empty() && config.nodes.len() == 1 && config.set_size <= 1;
        let lookout = (is_alone && !config.is_founded()).then(|| Lookout {
            visits_rx,
            data_path: config.data_path.clone(),
            quiet_time: if config.cluster_token.is_set() {
                CALL_TIME
            } else {
                Duration::ZERO
            },
        });
        (visits_tx, lookout)
    }

    /// Runs until stopped. `settings` are those of this member's transport.
    ///
    /// # Errors
    /// A caller knows another data directory at this server's address.
    pub(super) async fn run(
        mut self,
        settings: Settings,
        handle: Handle<Reply>,
        stop: CancellationToken,
    ) -> Result<(), NotAMember> {
        let finding = self.find(&settings, &handle);
        let Some(visit) = stop.run_until_cancelled(finding).await else {
            return Ok(());
        };
        log::error!(
            "member {} at {} expects member {} of cluster {:016x} at this server's address",
            visit.from,
            visit.address,
            visit.to,
            visit.cluster_id
        );
        let marking = tokio::task::spawn_blocking(move || SUPERSEDED.set(&self.data_path));
        if let Ok(Err(error)) = marking.await {
            log::warn!("{:#}", anyhow::Error::from(error));
        }
        Err(NotAMember::Superseded(settings.node_id))
    }

    async fn find(&mut self, settings: &Settings, handle: &Handle<Reply>) -> Visit {
        let started = Instant::now();
        let mut witnesses = BTreeSet::new();
        while let Some(visit) = self.visits_rx.recv().await {
            // A center that has grown was chosen by an operator. The member records do not show that, because a
            // caller with the same cluster id may announce itself here.
            let status = handle.status();
            if status.voters.len() + status.learners.len() > 1 {
                break;
            }
            let caller = (visit.cluster_id, visit.from);
            if witnesses.contains(&caller) || !knows_predecessor(settings, &visit).await {
                continue;
            }
            witnesses.insert(caller);
            if started.elapsed() < REFUSED_CALL_TIME || witnesses.len() > 1 {
                return visit;
            }
        }
        std::future::pending().await
    }
}

/// Whether the caller has a record of another data directory at this server's address.
async fn knows_predecessor(settings: &Settings, visit: &Visit) -> bool {
    let expected = Settings {
        node_id: visit.to,
        cluster_id: visit.cluster_id,
        ..settings.clone()
    };
    // A caller with this center's cluster id is admitted and does not call again, but may still be replaying its log.
    let attempts = if visit.cluster_id == settings.cluster_id {
        CONTACTS_MAX
    } else {
        1
    };
    for _ in 0..attempts {
        let reaction = peer::contact(&expected, visit.from, &visit.address, CONTACT_TIME).await;
        if reaction == Reaction::Dismissed(Dismissal::OtherInstance) {
            return true;
        }
        sleep(CONTACT_PAUSE).await;
    }
    false
}
