//! Moves the leaderships away, lets the requests in flight end, and closes the log.

use std::os::unix::process::CommandExt;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt, stream};
use placement_client::broker::{Broker as Session, ShutdownEnd};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::safe_stop::SafeStop;
use crate::core::Lease;
use crate::pool::blocking;
use crate::runtime::api::Broker;
use crate::runtime::driver::outage::Tenure;
use crate::runtime::driver::state::State;
use crate::runtime::log_target;
use crate::{Directory, Error};

/// How long a shutdown waits for the driver to close the log.
const CLOSE_TIME: Duration = Duration::from_secs(30);
/// How long a shutdown waits for the appends in flight, and then again for the application's servers.
const FINISH_TIME: Duration = Duration::from_secs(5);
/// How long a broker keeps running once no append waits for it. In this time, clients get their last responses and
/// learn of the new leaders, and records in flight arrive.
const LINGER: Duration = Duration::from_millis(250);

/// How long a shutdown waits for the calls of the state machines, and for their `Drop`.
const MACHINES_TIME: Duration = Duration::from_secs(2);

/// Why a broker has shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use]
pub enum Exit {
    /// A signal or the caller has stopped the broker.
    Stop,
    /// A rolling restart has reached this broker, and waits until the broker is back.
    Restart,
}

impl Exit {
    /// For a restart, replaces this process with a new one of the same command line, so that a new binary takes effect.
    ///
    /// # Errors
    /// [`Error::Fatal`] if the new process cannot be executed.
    pub fn finish(self) -> Result<(), Error> {
        if self == Exit::Stop {
            return Ok(());
        }
        let mut arguments = std::env::args_os();
        Err(Error::cannot("restart")(
            std::process::Command::new(arguments.next().unwrap_or_default())
                .args(arguments)
                .exec(),
        ))
    }
}

/// Keeps a broker running. Dropping this value stops the broker without transferring its leaderships.
#[must_use]
pub struct Running {
    pub(super) session: Arc<Session>,
    pub(super) directory: Directory,
    pub(super) shutdown_timeout: Duration,
    pub(super) safe_stop: Option<SafeStop>,
    pub(super) tasks: JoinSet<Result<!, Error>>,
    pub(super) restart: Arc<Notify>,
    pub(super) stop: oneshot::Sender<!>,
    /// The result of the driver's thread. The thread is not joined, because a disk that hangs would then block the
    /// runtime.
    pub(super) closed: oneshot::Receiver<Result<(), Error>>,
    /// Closes once the state machines are dropped and the last events are logged.
    pub(super) finished: mpsc::Receiver<!>,
    pub(super) broker: Broker,
    pub(super) serving: watch::Sender<()>,
    pub(super) servers: JoinSet<()>,
}

impl Broker {
    /// Rejects new appends, and waits until two checks in a row find no append that waits for this broker.
    async fn finish_appends(&self) {
        let is_awaited = |state: &mut State| {
            state.is_closing = true;
            state.core.is_awaited()
        };
        let mut quiet_checks = 0;
        while quiet_checks < 2
            && let Ok(is_awaited) = self.0.control.call(is_awaited).await
        {
            quiet_checks = if is_awaited { 0 } else { quiet_checks + 1 };
            sleep(LINGER / 2).await;
        }
    }
}

impl Running {
    /// Runs until SIGTERM, Ctrl-C or a rolling restart, then moves the leaderships away and closes the log. Go on
    /// serving your protocol meanwhile. After an error, such as a second signal, the process should exit. With
    /// [`Options::safe_stop`](crate::Options::safe_stop), the handover waits while a shard needs this broker. From this
    /// call on, SIGHUP does not end the process.
    ///
    /// After the leaderships have moved, the appends in flight get five seconds, and then your
    /// [servers](Running::with_server) get five. Cancelling the call drops `self`, which stops the broker without a
    /// handover.
    ///
    /// # Errors
    /// [`Error::Fatal`] if the registration has ended, a server has panicked, a task of the broker has ended, a
    /// second signal interrupts the handover, or the log cannot be closed within 30 seconds. A handover that times
    /// out is only logged.
    pub async fn until_signal(self) -> Result<Exit, Error> {
        let listen = |kind| {
            let mut signals = signal(kind).map_err(Error::cannot("listen for signals"))?;
            Ok(stream::poll_fn(move |context| signals.poll_recv(context)))
        };
        // Sent when a terminal closes, and by log rotation. The handler stays installed.
        drop(listen(SignalKind::hangup())?);
        self.run(stream::select(
            listen(SignalKind::terminate())?,
            listen(SignalKind::interrupt())?,
        ))
        .await
    }

    /// Like [`Running::until_signal`], with `stop` in place of the signals. Errors and cancellation are the same.
    pub async fn until(self, stop: impl Future<Output = ()>) -> Result<Exit, Error> {
        self.run(std::pin::pin!(stream::once(stop).chain(stream::pending())))
            .await
    }

    /// Like [`Running::until_signal`], for a program that listens for the signals itself, as it must to handle one
    /// during [`Broker::start`]. `signal` waits for the next signal. A new listener would miss a signal that has come
    /// already.
    ///
    /// Errors and cancellation are those of [`Running::until_signal`].
    pub async fn until_each(self, signal: impl AsyncFnMut()) -> Result<Exit, Error> {
        let signals = stream::unfold(signal, |mut signal| async {
            signal().await;
            Some(((), signal))
        });
        self.run(std::pin::pin!(signals)).await
    }

    async fn run(mut self, mut stops: impl Stream<Item = ()> + Unpin) -> Result<Exit, Error> {
        let handing_over = async {
            let (session, broker) = (&self.session, &self.broker);
            let exit = tokio::select! {
                _ = stops.next() => Exit::Stop,
                () = self.restart.notified() => Exit::Restart,
            };
            // Before a broker's turn in a rolling restart, the center has made its own check.
            if let Some(safe_stop) = self.safe_stop.as_ref().filter(|_| exit == Exit::Stop) {
                tokio::select! {
                    () = safe_stop.wait(broker, session) => {}
                    _ = stops.next() => return Err(second_signal()),
                }
            }
            transfer_leadership(
                session,
                &broker.0.tenure,
                exit,
                &mut stops,
                self.shutdown_timeout,
            )
            .await
        };
        let exit = tokio::select! {
            reason = self.session.ended() => Err(Error::Fatal(format!("the registration has ended, so start the broker again: {reason}"))),
            ended = self.tasks.join_next() => Err(Error::Fatal(format!("a task of the broker has ended: {ended:?}"))),
            panic = panicked(&mut self.servers) => Err(Error::cannot("serve clients")(panic)),
            exit = handing_over => Ok(exit?),
        };
        let finishing = async {
            if exit.is_ok() {
                let _ = timeout(FINISH_TIME, self.broker.finish_appends()).await;
            }
            drop(self.serving);
            let ending = async { while self.servers.join_next().await.is_some() {} };
            if timeout(FINISH_TIME, ending).await.is_err() {
                log::warn!(
                    target: log_target::SHUTDOWN,
                    "the server has not finished its requests within {FINISH_TIME:?}"
                );
            }
        };
        // A second signal skips the wait. In a rolling restart a signal is the first one, so the shutdown stays
        // orderly.
        tokio::select! {
            () = finishing => {}
            _ = stops.next(), if exit != Ok(Exit::Restart) => {}
        }
        self.tasks.shutdown().await;
        drop(self.stop);
        let closing = timeout(CLOSE_TIME, self.closed)
            .await
            .map_err(Error::cannot("close the log"))?;
        closing.map_err(Error::cannot("close the log"))??;
        let me = self.session.member();
        blocking("mark the shutdown as clean", move || {
            self.directory.set_clean_shutdown(me.epoch)
        })
        .await?;
        if timeout(MACHINES_TIME, self.finished.recv()).await.is_err() {
            log::warn!(
                target: log_target::SHUTDOWN,
                "a call of a state machine has not returned, and is left running"
            );
        }
        let exit = exit?;
        log::info!(target: log_target::SHUTDOWN, "node {}: stopped cleanly", me.node);
        // A restart would discard a signal that came while the log was closing.
        let is_stopped = stops.next().now_or_never().is_some();
        Ok(if is_stopped { Exit::Stop } else { exit })
    }
}

async fn panicked(servers: &mut JoinSet<()>) -> tokio::task::JoinError {
    while let Some(ended) = servers.join_next().await {
        if let Err(panic) = ended {
            return panic;
        }
    }
    std::future::pending().await
}

fn second_signal() -> Error {
    Error::Fatal("stopped by a second signal".to_owned())
}

/// Has the center move the broker's leaderships within `limit`. A signal can turn the `exit` into a stop.
async fn transfer_leadership(
    session: &Session,
    tenure: &Tenure,
    mut exit: Exit,
    mut stops: impl Stream<Item = ()> + Unpin,
    limit: Duration,
) -> Result<Exit, Error> {
    log::info!(
        target: log_target::SHUTDOWN,
        "transferring leadership; a second signal stops the broker immediately"
    );
    let end = loop {
        let ending = session.shut_down_within(limit, |left| {
            log::info!(
                target: log_target::SHUTDOWN,
                "stopping: leads {} shards, in sync for {}",
                left.leaders_left,
                left.in_sync_left
            )
        });
        let end = tokio::select! {
            end = ending => end.map_err(Error::cannot("shut down"))?,
            _ = stops.next() => return Err(second_signal()),
        };
        if exit == Exit::Stop
            || !matches!(
                end,
                ShutdownEnd::CenterUnreachable(_) | ShutdownEnd::TimedOut
            )
            || tenure.lease() != Lease::Outage
        {
            break end;
        }
        // A new process could not register, and its shards would stop until the center returns.
        log::warn!(target: log_target::SHUTDOWN, "the restart waits for the center");
        tokio::select! {
            () = tenure.outage_ended() => {}
            _ = stops.next() => exit = Exit::Stop,
        }
    };
    match end {
        ShutdownEnd::NoSuccessor(shards) => log::warn!(
            target: log_target::SHUTDOWN,
            "no broker is left to take over {shards} shards: they are offline until one returns"
        ),
        ShutdownEnd::TimedOut => {
            log::warn!(target: log_target::SHUTDOWN, "the handover did not finish within {limit:?}")
        }
        ShutdownEnd::CenterUnreachable(error) => {
            log::warn!(target: log_target::SHUTDOWN, "stopping without a handover: {error}")
        }
        _ => {}
    }
    Ok(exit)
}
