//! Starts a broker: opens its data directory and log, registers with the center, and starts the driver and the tasks.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use conventions::give_up;
use conventions::labels::{PROGRAM_VERSION, REPLICATION_LISTENER, SERVES_WITHOUT_CENTER};
use placement_client::Client;
use placement_client::broker::{Broker as Session, DataDirectory, FleetCommand};
use tokio::net::TcpListener;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::options::{LAG, OnBroadcast, Options};
use super::safe_stop::{self, SafeStop};
use super::shutdown::Running;
use super::{duties, reports};
use crate::core::Core;
use crate::core::UnknownProducers;
use crate::pool::blocking;
use crate::runtime::api::connections::{PEEKS_MAX, accept_peers, raise_descriptor_limit};
use crate::runtime::api::proposals::Program;
use crate::runtime::api::relay::{self, Relay};
use crate::runtime::api::requests::Requests;
use crate::runtime::api::{Broker, Handle, membership};
use crate::runtime::driver::calls::Calls;
use crate::runtime::driver::tasks::Inputs;
use crate::runtime::driver::{Driver, DriverOptions, scratch, settings};
use crate::runtime::log_target;
use crate::runtime::transport::beats::Beats;
use crate::runtime::transport::crashes;
use crate::runtime::transport::tasks::Links;
use crate::runtime::transport::tls::Identity;
use crate::{Directory, Error, Log, Port, pool};

const ACCEPT_BACKLOG: usize = 256;
/// The backoff after the center has rejected the watch for fleet commands.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

impl Broker {
    /// Starts a broker: locks the data directory, opens the log with `open`, and registers. The call waits while the
    /// center is unreachable or the broker's last run still has its lease, and says so through the crate `log`. A run
    /// that has crashed on this machine is replaced at once.
    ///
    /// If `center` uses TLS, so does the replication, and only the brokers of this cluster can connect.
    ///
    /// The call returns once the broker's view has the groups that existed when it registered. Cancelling the call
    /// abandons the start. The broker may have registered by then, so that the next start waits for its lease.
    ///
    /// # Errors
    /// [`Error::Fatal`] if the options have both or neither of `replication` and `shared_port`, if the port, the
    /// directory or the log cannot be opened, or if the center refuses the broker for good.
    pub async fn start<L: Log>(
        center: Client,
        options: Options,
        open: impl FnOnce(&Directory) -> io::Result<L> + Send + 'static,
    ) -> Result<(Broker, Running), Error> {
        raise_descriptor_limit();
        let socket = bind(&options).await?;
        let path = options.directory.clone();
        log::info!(target: log_target::LIFECYCLE, "opening {}", path.display());
        let (directory, log) = blocking(format!("open {}", path.display()), move || {
            let directory = Directory::open(path)?;
            let log = open(&directory)?;
            Ok((directory, log))
        })
        .await?;
        let identity = center
            .uses_tls()
            .then(Identity::generate)
            .transpose()
            .map_err(Error::cannot("make a certificate"))?;
        if !options.machines.is_empty() && !log.keeps_auxiliary_logs() {
            log::warn!(
                target: log_target::LIFECYCLE,
                "state machines need a log that stores all 32 bits of a shard's number: return true from \
                 `Log::keeps_auxiliary_logs`, and test the log with `conformance::check`"
            );
        }
        let replicas = log.shards().len();
        let session = Arc::new(
            Box::pin(register(
                &center,
                &options,
                &directory,
                identity.as_ref(),
                replicas,
            ))
            .await?,
        );
        // Until now the port has refused connections, by which the other brokers tell that the last run has ended.
        let listener = socket.map(Port::listen).transpose()?;
        let me = session.member();
        let (opened, compactor) = (directory.clone(), options.compactor.clone());
        let core = blocking("remove the mark of the last shutdown", move || {
            opened.set_clean_shutdown(0)?;
            let lag_ms = options.lag.unwrap_or(LAG).as_millis().min(u32::MAX.into()) as u64;
            let mut core = Core::new(me, Box::new(log), lag_ms);
            core.settings = settings::read(opened.path()).unwrap_or_default();
            core.has_new_groups = true;
            core.read_in_background();
            core.set_version(options.version);
            if let Some(compactor) = compactor {
                core.set_compactor(compactor);
                core.set_default_lag(options.default_lag);
                core.set_scratch(scratch::opener(opened.path()));
            }
            if options.unknown_producers == UnknownProducers::Accept {
                core.accept_unknown_producers();
            }
            if options.outage_limit.is_some() {
                core.serve_without_center();
            }
            if options.always_confirms {
                core.always_confirm();
            }
            if let Some(limit) = options.silence_limit {
                core.watch_for_silence(limit.as_millis().min(u32::MAX.into()) as u64);
            }
            if options.lag.is_none() {
                core.adapt_lag();
            }
            Ok(core)
        })
        .await?;
        Box::pin(Broker::launch(
            center, options, session, core, directory, identity, listener,
        ))
        .await
    }

    async fn launch(
        center: Client,
        options: Options,
        session: Arc<Session>,
        core: Core,
        directory: Directory,
        identity: Option<Identity>,
        listener: Option<TcpListener>,
    ) -> Result<(Broker, Running), Error> {
        let (me, identity) = (session.member(), identity.map(Arc::new));
        let mut view = session.follow();

        let mut calls_rx = Vec::new();
        let calls = Calls::new(&mut calls_rx);

        let serving = watch::Sender::new(());
        let (connections, connections_rx) = mpsc::channel(ACCEPT_BACKLOG);
        let (stop, stop_rx) = oneshot::channel();
        let (unfinished, finished) = mpsc::channel(1);
        let driver_options = DriverOptions {
            outage_limit: options.outage_limit,
            machines: options.machines.clone(),
            version: options.version,
        };
        let driver = Driver::new(
            core,
            Arc::clone(&session),
            view.clone(),
            calls.clone(),
            driver_options,
            unfinished,
        )
        .map_err(Error::cannot("start a thread"))?;
        let requests = Requests::new(&mut calls_rx, Arc::clone(&driver.disk_reads));
        let (reference, lost_groups) = (driver.reference(), Arc::clone(&driver.lost_groups));
        let has_crash_news = Arc::clone(&driver.has_crash_news);
        let (meters, tenure) = (Arc::clone(&driver.meters), driver.tenure());
        let lease_signals = membership::LeaseSignals::new();
        let sends_beats = options.silence_limit.is_some();
        if sends_beats {
            session.hurry_reports();
        }
        let broker = Broker(Arc::new(Handle {
            control: calls.clone(),
            settings: settings::Progress::new(&driver.has_new_groups),
            requests,
            meters,
            peek_permits: options
                .shares_port
                .then(|| Arc::new(Semaphore::new(PEEKS_MAX))),
            sends_beats,
            serving: serving.subscribe(),
            connections,
            view: view.clone(),
            layout_revision: driver.layout_revision.subscribe(),
            session: Arc::downgrade(&session),
            member: me,
            started: Instant::now(),
            tenure,
            lease_signals: lease_signals.subscribe(),
            first_offsets: driver.with(|state| Arc::clone(&state.first_offsets)),
            relay: Relay::new(identity.clone(), options.on_call.clone()),
            program: Program {
                version: options.version,
                machines: options.machines.clone(),
            },
            center,
            cluster: session.cluster(),
            lost_groups,
            tables: Default::default(),
            cluster_view: Default::default(),
            leaders: Default::default(),
        }));
        let inputs = Inputs {
            calls: calls_rx,
            stop: stop_rx,
        };
        let links = Links {
            beats: Beats::start(&driver, identity.clone())
                .map_err(Error::cannot("start a thread"))?,
            identity,
            relay: relay::server::service(&broker),
            connections: connections_rx,
        };
        let closed = spawn_driver(driver, inputs, links)?;

        if options.outage_limit.is_some() {
            broker.follow_cluster();
        }

        let restart = Arc::new(Notify::new());
        let mut tasks = JoinSet::new();
        let outages = Arc::clone(&broker.0.tenure.outages);
        let states = reports::states(Arc::clone(&session), calls.clone(), reference, outages);
        tasks.spawn(states);
        tasks.spawn(crashes::report(Arc::clone(&session), calls, has_crash_news));
        tasks.spawn(membership::watch_lease(broker.clone(), lease_signals));
        broker.spawn_upkeep(&mut tasks, &session, &options, &directory);
        let safe_stop = SafeStop::of(&options);
        if let Some(listener) = listener {
            tasks.spawn(accept_peers(listener, broker.clone()));
        }
        if let Some(handler) = options.on_broadcast {
            tasks.spawn(handle_fleet_commands(
                Arc::clone(&session),
                broker.clone(),
                handler,
                Arc::clone(&restart),
            ));
        }
        // Wait for the first layout, or else the first requests would not find their groups.
        tokio::select! {
            _ = view.wait_for(|layout| layout.revision >= me.epoch) => {}
            reason = session.ended() => return Err(Error::cannot("stay registered")(reason)),
        }
        Ok((
            broker.clone(),
            Running {
                session,
                directory,
                shutdown_timeout: options.shutdown_timeout,
                safe_stop,
                tasks,
                restart,
                stop,
                closed,
                finished,
                broker,
                serving,
                servers: JoinSet::new(),
            },
        ))
    }
}

impl Broker {
    /// Spawns the periodic reports, and the tasks that the `options` ask for.
    fn spawn_upkeep(
        &self,
        tasks: &mut JoinSet<Result<!, Error>>,
        session: &Arc<Session>,
        options: &Options,
        directory: &Directory,
    ) {
        let (calls, path) = (&self.0.control, directory.path());
        tasks.spawn(reports::offsets(Arc::clone(session), self.clone()));
        tasks.spawn(reports::logs(
            Arc::clone(session),
            calls.clone(),
            self.view(),
        ));
        tasks.spawn(settings::store(
            calls.clone(),
            path.to_owned(),
            self.0.settings.clone(),
        ));
        tasks.spawn(reports::load(
            Arc::clone(session),
            calls.clone(),
            options.capacity,
            path.to_owned(),
        ));
        if options.safe_stop_limit.is_some() && !options.machines.is_empty() {
            tasks.spawn(safe_stop::announce_rebuilding(
                self.clone(),
                Arc::clone(session),
            ));
        }
        for group in &options.groups {
            tasks.spawn(duties::keep_group(self.clone(), group.clone()));
        }
        for task in &options.leader_tasks {
            tasks.spawn(duties::follow_leaderships(self.clone(), task.clone()));
        }
    }
}

/// Runs the driver and the transport on a thread of their own. The receiver gets the driver's result.
fn spawn_driver(
    driver: Driver,
    inputs: Inputs,
    links: Links,
) -> Result<oneshot::Receiver<Result<(), Error>>, Error> {
    let (closed_tx, closed_rx) = oneshot::channel();
    std::thread::Builder::new()
        .name("broker".to_owned())
        .spawn(move || {
            closed_tx.send(driver.run(inputs, |driver, tasks| links.start(driver, tasks)))
        })
        .map_err(Error::cannot("start a thread"))?;
    Ok(closed_rx)
}

/// Binds the port for replication, without listening yet. `None` for a shared port.
async fn bind(options: &Options) -> Result<Option<Port>, Error> {
    if options.replication.is_some() == options.shares_port {
        return Err(Error::Fatal(
            "the options need either `replication` or `shared_port`".to_owned(),
        ));
    }
    let Some(address) = options.bind.as_ref().or(options.replication.as_ref()) else {
        return Ok(None);
    };
    Port::reserve(address).await.map(Some)
}

async fn register(
    center: &Client,
    options: &Options,
    directory: &Directory,
    identity: Option<&Identity>,
    replicas: usize,
) -> Result<Session, Error> {
    let mut registration = options
        .registration
        .clone()
        .directory(&DataDirectory::of(directory.identity.clone()), replicas > 0)
        .default_host()
        .replace_crashed_run()
        .compare_logs()
        .seal_shards()
        .clean_shutdown_of(directory.clean_shutdown());
    if options.is_durable {
        registration = registration.durable();
    }
    if options.outage_limit.is_some() {
        registration = registration.label(SERVES_WITHOUT_CENTER, true.to_string());
    }
    if options.version > 0 {
        registration = registration.label(PROGRAM_VERSION, options.version.to_string());
    }
    if let Some(address) = &options.replication {
        registration = registration.listener(REPLICATION_LISTENER, address);
    }
    if let Some(identity) = identity {
        registration = registration.peer_key(&identity.key);
    }
    log::info!(target: log_target::LIFECYCLE, "registering with the center");
    let session = center
        .register(
            &registration,
            |reason| log::warn!(target: log_target::LIFECYCLE, "not registered yet: {reason}"),
        )
        .await
        .map_err(|error| match error.code() {
            Some(tonic::Code::PermissionDenied) => {
                Error::cannot("register, which needs `broker` access to the cluster")(error)
            }
            _ => Error::cannot("register")(error),
        })?;
    let me = session.member();
    log::info!(
        target: log_target::LIFECYCLE,
        "node {}: registered, epoch {}, {replicas} replicas found",
        me.node,
        me.epoch
    );
    Ok(session)
}

async fn handle_fleet_commands(
    session: Arc<Session>,
    broker: Broker,
    handler: OnBroadcast,
    restart: Arc<Notify>,
) -> Result<!, Error> {
    let mut commands = session.commands();
    loop {
        match commands.next().await {
            Ok(FleetCommand::Restart) => restart.notify_one(),
            Ok(FleetCommand::Broadcast(request)) => {
                let handler = Arc::clone(&handler);
                let id = request.id();
                let subject = request.subject().to_owned();
                let payload = request.payload().to_owned();
                let runtime = tokio::runtime::Handle::current();
                let outcome = if subject == give_up::SUBJECT {
                    broker.answer_give_up(&payload).await
                } else {
                    pool::spawn_within(&runtime, move || handler(id, &subject, &payload))
                        .await
                        .unwrap_or_else(|panic| Err(panic.to_string()))
                };
                if let Err(error) = request.answer(outcome).await {
                    log::warn!(target: log_target::LIFECYCLE, "cannot answer a broadcast: {error}");
                }
            }
            Ok(_) => {}
            Err(_) => sleep(RETRY_BACKOFF).await,
        }
    }
}
