//! Decides when a new cluster admits clients' writes, and warns if it lacks the logins that were asked for.

use super::predecessor::Lookout;
use super::tasks::Tasks;
use admin_service::members::Cluster;
use admin_service::members::formation;
use backup::FORMING;
use config::Config;
use frontend::raft::Raft;
use replica::peer::Settings;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Starts the tasks that end the wait of a new cluster. Returns how long clients must not be served at all.
pub(super) fn start(
    config: &Config,
    cluster: &Arc<Cluster>,
    lookout: Option<(Lookout, Settings)>,
    tasks: &mut Tasks,
    stop: &CancellationToken,
) -> Duration {
    let mut quiet_time = Duration::ZERO;
    if let Some((lookout, settings)) = lookout {
        quiet_time = lookout.quiet_time;
        let handle = cluster.handle.clone();
        tasks.spawn(
            "earlier center",
            lookout.run(settings, handle, stop.clone()),
        );
    }
    if quiet_time.is_zero() && !FORMING.is_set(&config.data_path) {
        cluster.formed.cancel();
        return quiet_time;
    }
    let forming = formation::finish(
        Arc::clone(cluster),
        config.set_size,
        config.data_path.clone(),
    );
    let (formed, stop) = (cluster.formed.clone(), stop.clone());
    tasks.spawn("formation", async move {
        let waiting = futures::future::join(forming, tokio::time::sleep(quiet_time));
        if stop.run_until_cancelled(waiting).await.is_some() {
            formed.cancel();
        }
        stop.cancelled().await;
        Ok::<(), !>(())
    });
    quiet_time
}

/// Logs once that authentication is disabled, if the center's current state says so.
pub(super) async fn warn_if_open(raft: Arc<Raft>, stop: CancellationToken) -> Result<(), !> {
    let checking = async {
        while raft.handle.read_barrier().await.is_err() {
            tokio::time::sleep(raft.leader_wait).await;
        }
        if !raft.auth().known().await.is_enabled() {
            log::warn!(
                "set.admin is set, but authentication is disabled: only a new center starts with it. \
                 `placement-ctl access restrict` enables it"
            );
        }
    };
    stop.run_until_cancelled(checking).await;
    stop.cancelled().await;
    Ok(())
}
