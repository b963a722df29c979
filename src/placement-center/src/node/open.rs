//! Opens the data directory and starts the Raft group on it.

use super::bootstrap::{self, ClusterOrigin};
use super::error::StartError;
use super::other_center::EvidenceFile;
use backup::FORMING;
use config::{Config, PlacementConfig};
use consensus::{Group, Handle, Priority};
use frontend::lease::controller::Leases;
use frontend::server::http;
use frontend::tls::Tls;
use host::clock::unix_millis;
use placement_service::controller::Controller;
use replica::peer;
use replica::{Wire, wire};
use state_machine::machine::{self, Machine, Reply, StateReaders};
use state_machine::members::{self, MemberRecord};
use std::net::TcpListener;
use std::sync::Arc;
use storage::{DataDir, LogStore, OpenOptions, StateStore, Stores};

/// A server's running storage and consensus group.
pub(super) struct Opened {
    pub(super) handle: Handle<Reply>,
    pub(super) group: Group,
    pub(super) state: StateStore,
    pub(super) log: LogStore,
    pub(super) published: StateReaders,
    pub(super) leases: Arc<Leases>,
    pub(super) brokers: Arc<Controller>,
    pub(super) wire: Wire,
}

/// Opens the data directory, determines its cluster, and starts the group.
pub(super) async fn open(
    config: &Config,
    record: &MemberRecord,
    tls: &Tls,
    listener: &TcpListener,
) -> Result<(ClusterOrigin, Opened), StartError> {
    let (directory, stores) = blocking(config.clone(), |config| {
        let (directory, stores) = open_stores(&config)?;
        if config.force_new_cluster {
            consensus::force_new_cluster(
                config.node_id,
                &directory,
                &stores,
                &members::forced_context(),
                machine::encode_bump(config.force_bump.at(unix_millis())).as_deref(),
            )?;
        }
        Ok((directory, stores))
    })
    .await?;
    let is_blank = stores.log.last_index() == 0 && stores.state.applied().index == 0;
    let origin = bootstrap::find(
        config,
        directory.identity(),
        is_blank,
        &record.peer_address,
        tls.peers(),
    )
    .await?;
    // A server that has never had a leader has formed no cluster yet, however often it was started.
    let is_new = directory.identity().is_none() || is_blank && stores.state.is_directory_new();
    if is_new && !origin.joining {
        bootstrap::introduce(config, &origin, directory.identity(), tls, listener).await?;
    }
    // This server bootstraps, joins or has a cluster, so nothing is left to wait for.
    EvidenceFile::of(config).remove().await;
    let group_config = group_config(config, &origin)?;
    let runtime = tokio::runtime::Handle::current();
    let (placement, watches) = (config.placement.clone(), config.limits.watch_tuning());
    let opened = blocking(group_config, move |config| {
        let _entered = runtime.enter();
        start_group(config, &placement, &watches, directory, stores)
    })
    .await?;
    Ok((origin, opened))
}

/// Runs blocking disk work off the runtime's worker threads.
pub(super) async fn blocking<C, T>(
    input: C,
    work: impl FnOnce(C) -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError>
where
    C: Send + 'static,
    T: Send + 'static,
{
    match tokio::task::spawn_blocking(move || work(input)).await {
        Ok(done) => done,
        Err(error) => Err(match error.try_into_panic() {
            Ok(panic) => StartError::Panicked(http::panic_text(panic.as_ref()).to_owned()),
            Err(error) => StartError::Panicked(error.to_string()),
        }),
    }
}

/// Locks and opens the data directory.
fn open_stores(config: &Config) -> Result<(DataDir, Stores), StartError> {
    let options = OpenOptions {
        state_families: machine::FAMILIES,
        block_cache_bytes: config.storage.block_cache_bytes,
        write_buffer_bytes: config.storage.write_buffer_bytes,
        open_files_max: config.storage.open_files_max,
    };
    DataDir::open(&config.data_path, &options)
        .and_then(|(directory, stores)| {
            // A restored directory has an identity.
            if directory.identity().is_none() {
                stores.state.set_directory_new(true)?;
            }
            if config.set_size <= 1 || config.force_new_cluster {
                FORMING.clear(&config.data_path)?;
            } else if directory.identity().is_none() {
                FORMING.set(&config.data_path)?;
            }
            Ok((directory, stores))
        })
        .map_err(|source| StartError::Open {
            path: config.data_path.clone(),
            source,
        })
}

/// Loads the state and starts the group; replay continues in the background.
fn start_group(
    config: consensus::Config,
    placement: &PlacementConfig,
    watches: &state_machine::watch::Tuning,
    directory: DataDir,
    stores: Stores,
) -> Result<Opened, StartError> {
    let (state, log) = (stores.state.clone(), stores.log.clone());
    let (machine, published) = Machine::open_tuned(&state, watches).map_err(StartError::Machine)?;
    let (links, wire) = wire();
    let election = config.election;
    let (handle, group) = frontend::raft::start_group(config, directory, stores, machine, links)?;
    if handle.status().voters != [handle.status().node_id] {
        // The probes of the other members report it.
        handle.set_cluster_time(None);
        // The log of a restored state is empty, and its first leader would otherwise take its own clock.
        handle.set_earliest_time(published.kv.deadlines.since_ms());
    }
    let vital = handle.with_priority(Priority::Vital);
    let leases = Leases::new(vital.clone(), Arc::clone(&published.leases), election);
    let brokers = Controller::new(vital, &published, placement);
    // Logins replayed from before this start must not restore their tokens.
    let replayed = handle.status().last_index;
    published.auth.tokens().ignore_up_to(replayed);
    Ok(Opened {
        handle,
        group,
        state,
        log,
        published,
        leases: Arc::new(leases),
        brokers: Arc::new(brokers),
        wire,
    })
}

fn group_config(config: &Config, origin: &ClusterOrigin) -> Result<consensus::Config, StartError> {
    let new_instance = peer::random().map_err(StartError::Random)?;
    Ok(consensus::Config {
        node_id: config.node_id,
        founding_voters: origin.founders.clone(),
        joining: origin.joining,
        new_instance: u128::from_be_bytes(new_instance),
        cluster_id: origin.cluster_id,
        heartbeat: config.raft.heartbeat,
        election: config.raft.election,
        // Keeps clusters that run side by side from holding their elections in step.
        seed: origin.cluster_id,
        proposals_count_max: config.limits.proposals_count_max,
        proposals_bytes_max: config.limits.proposals_bytes_max,
        command_bytes_max: config.limits.request_bytes_max,
        log_retention_entries: config.raft.log_retention_entries,
        log_retention_bytes: config.raft.log_retention_bytes,
        tuning: consensus::Tuning::default(),
    })
}
