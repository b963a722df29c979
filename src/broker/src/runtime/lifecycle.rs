//! Opens the data, registers, and at the end moves the leaderships away and closes the log.

use std::convert::Infallible;
use std::io;
use std::os::unix::process::CommandExt;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt, stream};
use placement_client::Client;
use placement_client::broker::{Broker as Session, FleetCommand, ShutdownEnd};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

use super::driver::{Calls, Driver, Inputs};
use super::options::OnBroadcast;
use super::tls::Identity;
use super::{Broker, Handle, Options, REPLICATION_LISTENER, limits, reports};
use crate::core::Core;
use crate::{Directory, Error, Log};

const CLOSE_TIME: Duration = Duration::from_secs(30);
const ACCEPT_BACKLOG: usize = 256;
/// After `accept` has failed, or the center has refused the watch for commands.
const PAUSE: Duration = Duration::from_millis(500);

/// Why a broker has shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use]
pub enum Exit {
    /// A signal or the caller has stopped it.
    Stop,
    /// It is its turn in a rolling restart, which waits until it is back.
    Restart,
}

impl Exit {
    /// For a restart, replaces this process with a new one of the same command line, so that a new binary takes effect.
    pub fn finish(self) -> Result<(), Error> {
        if self == Exit::Stop {
            return Ok(());
        }
        let mut words = std::env::args_os();
        Err(Error::cannot("restart")(
            std::process::Command::new(words.next().unwrap_or_default())
                .args(words)
                .exec(),
        ))
    }
}

/// Keeps a broker running. Dropping it stops the broker without a handover.
#[must_use]
pub struct Running {
    session: Arc<Session>,
    directory: Directory,
    shutdown_timeout: Duration,
    tasks: JoinSet<Result<Infallible, Error>>,
    restart: Arc<Notify>,
    stop: oneshot::Sender<Infallible>,
    /// The result of the driver's thread, which is not joined, because a disk that hangs would then block the runtime.
    closed: oneshot::Receiver<Result<(), Error>>,
    _broker: Broker,
}

impl Broker {
    /// Locks the data directory, opens the log with `open`, and registers. It waits while the center is unreachable or
    /// the broker's last run still has its lease, and says so through the crate `log`.
    ///
    /// If `center` uses TLS, so does the replication, and only the brokers of this cluster can connect.
    pub async fn start<L: Log>(
        center: Client,
        options: Options,
        open: impl FnOnce(&Directory) -> io::Result<L> + Send + 'static,
    ) -> Result<(Broker, Running), Error> {
        let listener = listen(&options).await?;
        let path = options.directory.clone();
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
        let me = session.member();
        let opened = directory.clone();
        let core = blocking("remove the mark of the last shutdown", move || {
            opened.set_clean_shutdown(0)?;
            let lag_ms = options.lag.as_millis().min(u32::MAX.into()) as u64;
            let mut core = Core::new(me, Box::new(log), lag_ms);
            core.limits = limits::read(opened.path()).unwrap_or_default();
            Ok(core)
        })
        .await?;

        let mut view = session.follow();
        let (calls, calls_rx) = Calls::new();
        let (connections, connections_rx) = mpsc::channel(ACCEPT_BACKLOG);
        let (stop, stop_rx) = oneshot::channel();
        let (closed_tx, closed) = oneshot::channel();
        let reference = Arc::default();
        let driver = Driver::new(
            core,
            Arc::clone(&session),
            view.clone(),
            identity,
            calls.clone(),
            Arc::clone(&reference),
        );
        let inputs = Inputs {
            calls: calls_rx,
            connections: connections_rx,
            stop: stop_rx,
        };
        std::thread::Builder::new()
            .name("broker".to_owned())
            .spawn(move || closed_tx.send(driver.run(inputs)))
            .map_err(Error::cannot("start a thread"))?;
        let broker = Broker(Arc::new(Handle {
            calls: calls.clone(),
            connections,
            view: view.clone(),
            session: Arc::downgrade(&session),
            center,
            cluster: session.cluster(),
            tables: Default::default(),
            leaders: Default::default(),
        }));

        let restart = Arc::new(Notify::new());
        let mut tasks = JoinSet::new();
        tasks.spawn(reports::states(
            Arc::clone(&session),
            calls.clone(),
            reference,
        ));
        tasks.spawn(reports::extents(Arc::clone(&session), calls.clone()));
        tasks.spawn(reports::logs(Arc::clone(&session), calls.clone()));
        tasks.spawn(limits::store(calls.clone(), directory.path().to_owned()));
        tasks.spawn(reports::load(
            Arc::clone(&session),
            calls,
            options.capacity,
            directory.path().to_owned(),
        ));
        if let Some(listener) = listener {
            tasks.spawn(accept(listener, broker.clone()));
        }
        if let Some(answer) = options.on_broadcast {
            tasks.spawn(obey(Arc::clone(&session), answer, Arc::clone(&restart)));
        }
        // Otherwise the first requests would not find their groups.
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
                tasks,
                restart,
                stop,
                closed,
                _broker: broker,
            },
        ))
    }
}

pub(super) async fn blocking<T: Send + 'static>(
    action: impl std::fmt::Display,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Error> {
    spawn_blocking(work)
        .await
        .unwrap_or_else(|panic| Err(panic.into()))
        .map_err(Error::cannot(action))
}

async fn listen(options: &Options) -> Result<Option<TcpListener>, Error> {
    if options.replication.is_some() == options.shares_port {
        return Err(Error::Fatal(
            "the options need either `replication` or `shared_port`".to_owned(),
        ));
    }
    let Some(address) = options.bind.as_ref().or(options.replication.as_ref()) else {
        return Ok(None);
    };
    TcpListener::bind(address)
        .await
        .map(Some)
        .map_err(Error::cannot(format!("listen on {address}")))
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
        .directory(&directory.identity, replicas > 0)
        .compare_logs()
        .seal_shards()
        .clean_shutdown_of(directory.clean_shutdown());
    if options.is_durable {
        registration = registration.durable();
    }
    if let Some(address) = &options.replication {
        registration = registration.listener(REPLICATION_LISTENER, address);
    }
    if let Some(identity) = identity {
        registration = registration.peer_key(&identity.key);
    }
    log::info!("registering with the center");
    let session = center
        .register(&registration, |reason| {
            log::warn!("not registered yet: {reason}")
        })
        .await
        .map_err(|error| match error.code() {
            Some(tonic::Code::PermissionDenied) => {
                Error::cannot("register, which needs `broker` access to the cluster")(error)
            }
            _ => Error::cannot("register")(error),
        })?;
    let me = session.member();
    log::info!(
        "node {}: registered, epoch {}, {replicas} replicas found",
        me.node,
        me.epoch
    );
    Ok(session)
}

async fn accept(listener: TcpListener, broker: Broker) -> Result<Infallible, Error> {
    loop {
        match listener.accept().await {
            Ok((connection, _)) => broker.serve_peer(connection),
            Err(_) => sleep(PAUSE).await,
        }
    }
}

async fn obey(
    session: Arc<Session>,
    answer: OnBroadcast,
    restart: Arc<Notify>,
) -> Result<Infallible, Error> {
    let mut commands = session.commands();
    loop {
        match commands.next().await {
            Ok(FleetCommand::Restart) => restart.notify_one(),
            Ok(FleetCommand::Broadcast(request)) => {
                let answer = Arc::clone(&answer);
                let id = request.id();
                let subject = request.subject().to_owned();
                let payload = request.payload().to_owned();
                let outcome = spawn_blocking(move || answer(id, &subject, &payload))
                    .await
                    .unwrap_or_else(|panic| Err(panic.to_string()));
                if let Err(error) = request.answer(outcome).await {
                    log::warn!("cannot answer a broadcast: {error}");
                }
            }
            Ok(_) => {}
            Err(_) => sleep(PAUSE).await,
        }
    }
}

impl Running {
    /// Runs until SIGTERM, Ctrl-C or a rolling restart, then moves the leaderships away and closes the log. Go on
    /// serving your protocol meanwhile. After an error, such as a second signal, the process should exit.
    pub async fn until_signal(self) -> Result<Exit, Error> {
        let listen = |kind| {
            let mut signals = signal(kind).map_err(Error::cannot("listen for signals"))?;
            Ok(stream::poll_fn(move |context| signals.poll_recv(context)))
        };
        self.run(stream::select(
            listen(SignalKind::terminate())?,
            listen(SignalKind::interrupt())?,
        ))
        .await
    }

    /// Like [`Running::until_signal`], with `stop` in place of the signals.
    pub async fn until(self, stop: impl Future<Output = ()>) -> Result<Exit, Error> {
        self.run(std::pin::pin!(stream::once(stop).chain(stream::pending())))
            .await
    }

    /// Like [`Running::until_signal`], for a program that listens for the signals itself, as it must to handle one during
    /// [`Broker::start`]. `signal` waits for the next one. A new listener would miss a signal that has come already.
    pub async fn until_each(self, signal: impl AsyncFnMut()) -> Result<Exit, Error> {
        let signals = stream::unfold(signal, |mut signal| async {
            signal().await;
            Some(((), signal))
        });
        self.run(std::pin::pin!(signals)).await
    }

    async fn run(mut self, mut stops: impl Stream<Item = ()> + Unpin) -> Result<Exit, Error> {
        let exit = tokio::select! {
            reason = self.session.ended() => Err(Error::Fatal(format!("the registration has ended, so start the broker again: {reason}"))),
            ended = self.tasks.join_next() => Err(Error::Fatal(format!("a task of the broker has ended: {ended:?}"))),
            exit = hand_over(&self.session, &self.restart, &mut stops, self.shutdown_timeout) => Ok(exit?),
        };
        self.tasks.shutdown().await;
        drop(self.stop);
        let closing = tokio::time::timeout(CLOSE_TIME, self.closed)
            .await
            .map_err(Error::cannot("close the log"))?;
        closing.map_err(Error::cannot("close the log"))??;
        let me = self.session.member();
        blocking("mark the shutdown as clean", move || {
            self.directory.set_clean_shutdown(me.epoch)
        })
        .await?;
        let exit = exit?;
        log::info!("node {}: stopped cleanly", me.node);
        // A restart would discard a signal that came while the log was closing.
        let is_stopped = stops.next().now_or_never().is_some();
        Ok(if is_stopped { Exit::Stop } else { exit })
    }
}

async fn hand_over(
    session: &Session,
    restart: &Notify,
    mut stops: impl Stream<Item = ()> + Unpin,
    limit: Duration,
) -> Result<Exit, Error> {
    let exit = tokio::select! {
        _ = stops.next() => Exit::Stop,
        () = restart.notified() => Exit::Restart,
    };
    log::info!("transferring leadership; a second signal stops the broker immediately");
    let ending = session.shut_down_within(limit, |left| {
        log::info!(
            "stopping: leads {} shards, in sync for {}",
            left.leaders_left,
            left.in_sync_left
        )
    });
    let end = tokio::select! {
        end = ending => end.map_err(Error::cannot("shut down"))?,
        _ = stops.next() => return Err(Error::Fatal("stopped by a second signal".to_owned())),
    };
    match end {
        ShutdownEnd::NoSuccessor(shards) => log::warn!(
            "no broker is left to take over {shards} shards: they are offline until one returns"
        ),
        ShutdownEnd::TimedOut => log::warn!("the handover did not finish within {limit:?}"),
        ShutdownEnd::CenterUnreachable(error) => log::warn!("stopping without a handover: {error}"),
        _ => {}
    }
    Ok(exit)
}
