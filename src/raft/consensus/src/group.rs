//! The running group: opens the core on its stores and owns the driver task and the worker threads. If one of them
//! dies, all stop, and `Group::failed` returns the reason.

use crate::apply::{self, Apply, ApplyThread};
use crate::config::Config;
use crate::core::{Bounds, Core, CoreConfig};
use crate::driver::{
    self, APPLIED_MAX, Channels, Driver, DriverEnd, Ports, REPORTS_MAX, Report, Stop,
};
use crate::error::{FatalError, StartError, panic_message};
use crate::forced;
use crate::handle::{Handle, Shared};
use crate::identity::{self, IdentityStore};
use crate::machine::StateMachine;
use crate::maintenance::{self, MaintenanceThread, Save};
use crate::peers::Links;
use crate::unclaimed::Unclaimed;
use crate::writer::{self, Writer};
use parking_lot::Mutex;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;
use storage::{DataDir, StateStore, Stores};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

/// Shutdown time allowed on top of the request deadline, for the last batch, one sync and one state flush.
const STOP_GRACE: Duration = Duration::from_secs(30);
/// Uncommitted bytes that raft-rs allows beyond the admission limit, for framing and for entries of a previous term.
/// Clients should hit the admission limit first.
const UNCOMMITTED_SLACK_BYTES: u64 = 16 << 20;

/// The running group. Dropping it without [`Group::shutdown`] behaves like a crash: nothing is flushed, but nothing
/// acknowledged is lost. Its threads are joined when the runtime drops the driver.
#[derive(Debug)]
pub struct Group {
    driver: DriverTask,
    stop_tx: Option<oneshot::Sender<Stop>>,
    workers: Workers,
}

/// Resources to shut down after the driver has stopped.
struct Workers {
    threads: Threads,
    state: StateStore,
    identity: Arc<Mutex<IdentityStore>>,
    shared: Arc<Shared>,
}

impl std::fmt::Debug for Workers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Workers")
            .field("threads", &self.threads)
            .finish_non_exhaustive()
    }
}

/// Handles of the threads that have not been joined yet.
#[derive(Clone, Debug)]
struct Threads(Arc<Mutex<Vec<thread::JoinHandle<()>>>>);

impl Threads {
    /// Waits for the threads, which end when the driver is gone and their queues are empty.
    fn join(&self) {
        let threads = std::mem::take(&mut *self.0.lock());
        for thread in threads {
            // Each thread catches its own panics.
            let _ = thread.join();
        }
    }
}

/// Joins the threads if the driver is dropped instead of stopped. If the process exited while they use the storage
/// engine, its exit handlers would abort it.
struct JoinOnDrop(Option<Threads>);

impl JoinOnDrop {
    fn disarm(&mut self) {
        self.0 = None;
    }
}

impl Drop for JoinOnDrop {
    fn drop(&mut self) {
        if let Some(threads) = &self.0 {
            threads.join();
        }
    }
}

/// The driver task; aborted on drop.
#[derive(Debug)]
struct DriverTask(Option<JoinHandle<Result<DriverEnd, FatalError>>>);

impl Drop for DriverTask {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

impl Group {
    /// Opens the core on the stores and spawns the driver task and the log writer, apply and maintenance threads.
    /// Returns once they run. Replay from the applied index continues in the background, and `read_barrier` waits for
    /// it. Must be called on a tokio runtime.
    ///
    /// # Errors
    /// [`StartError`]; nothing was voted, proposed or applied then.
    pub fn start<S: StateMachine>(
        config: Config,
        directory: DataDir,
        stores: Stores,
        machine: S,
        links: Links,
    ) -> Result<(Handle<S::Reply>, Group), StartError> {
        config.validate().map_err(StartError::Config)?;
        let runtime = tokio::runtime::Handle::try_current().map_err(StartError::NoRuntime)?;
        let identity = IdentityStore::open(&config, directory, &stores)?;
        let core = open_core(&config, &stores, identity.incarnation())?;
        let flushed_index = stores.state.flushed_index().map_err(StartError::Log)?;
        let shared = Arc::new(Shared::new(
            &config,
            driver::status(&core, flushed_index, 0),
            identity::founders(&stores.log)?,
        ));
        let identity = Arc::new(Mutex::new(identity));
        let state = stores.state.clone();
        let (handle, inbox) = Handle::new(Arc::clone(&shared));
        let (threads, channels, stop_tx) =
            spawn_threads(machine, stores, &shared, &identity, &inbox.unclaimed)?;
        let driver = {
            // The driver's ticker needs the runtime.
            let _entered = runtime.enter();
            let ports = Ports {
                inbox,
                channels,
                links,
            };
            Driver::new(&config, core, Arc::clone(&shared), ports)
        };
        let threads = Threads(Arc::new(Mutex::new(threads)));
        let mut unstopped = JoinOnDrop(Some(threads.clone()));
        let driver = DriverTask(Some(runtime.spawn(async move {
            let end = driver.run().await;
            // A shutdown joins the threads where blocking is harmless. If the group was dropped and the driver exits
            // before the abort reaches it, it must join them itself.
            if !end.as_ref().is_ok_and(|end| end.is_abandoned) {
                unstopped.disarm();
            }
            end
        })));
        let workers = Workers {
            threads,
            state,
            identity,
            shared,
        };
        Ok((
            handle,
            Group {
                driver,
                stop_tx: Some(stop_tx),
                workers,
            },
        ))
    }

    /// Refuses new proposals, answers what is in flight until `deadline`, flushes the state, saves the
    /// watermark, joins task and threads.
    ///
    /// # Errors
    /// [`FatalError`] if the group died before or during the shutdown. Acknowledged writes are safe even then.
    pub async fn shutdown(mut self, deadline: Duration) -> Result<(), FatalError> {
        self.workers.shared.stopping.store(true, Ordering::Release);
        if let Some(stop_tx) = self.stop_tx.take() {
            // If the driver has already died, its result carries the reason.
            let _ = stop_tx.send(Stop { deadline });
        }
        let limit = deadline + STOP_GRACE;
        let ended = tokio::time::timeout(limit, self.driver_result()).await;
        let end = ended.map_err(|_| FatalError::StopDeadline(limit))?;
        let workers = self.workers;
        let finish = tokio::task::spawn_blocking(move || workers.finish(end));
        match tokio::time::timeout(STOP_GRACE, finish).await {
            Ok(Ok(result)) => result,
            Ok(Err(error)) => Err(FatalError::Panicked {
                part: "shutdown",
                message: error.to_string(),
            }),
            Err(_) => Err(FatalError::StopDeadline(STOP_GRACE)),
        }
    }

    /// The data directory's instance ID and incarnation (the number of starts on it).
    pub fn instance(&self) -> (u128, u64) {
        let identity = self.workers.identity.lock();
        (identity.instance(), identity.incarnation())
    }

    /// Resolves only if the group dies (failed sync, corruption, panic), in which case the process must exit.
    /// Cancel-safe.
    pub async fn failed(&mut self) -> FatalError {
        match self.driver_result().await {
            Err(error) => error,
            Ok(_) => FatalError::Ended { part: "driver" },
        }
    }

    async fn driver_result(&mut self) -> Result<DriverEnd, FatalError> {
        let Some(task) = &mut self.driver.0 else {
            return Err(FatalError::Ended { part: "driver" });
        };
        let joined = task.await;
        self.driver.0 = None;
        match joined {
            Ok(result) => result,
            Err(error) => match error.try_into_panic() {
                Ok(panic) => Err(FatalError::Panicked {
                    part: "driver",
                    message: panic_message(panic.as_ref()),
                }),
                Err(_) => Err(FatalError::Ended { part: "driver" }),
            },
        }
    }
}

impl Workers {
    /// Joins the threads and makes the state durable, so that the next start has nothing to replay.
    fn finish(self, end: Result<DriverEnd, FatalError>) -> Result<(), FatalError> {
        self.threads.join();
        let end = end?;
        let save = Save {
            flush: true,
            watermark: end.watermark,
        };
        maintenance::perform(save, &self.state, &self.identity).map(|_| ())
    }
}

fn open_core(config: &Config, stores: &Stores, incarnation: u64) -> Result<Core, StartError> {
    let applied = stores.state.applied();
    let forced = forced::membership(&stores.log, applied.index).map_err(StartError::Log)?;
    let core_config = CoreConfig {
        node_id: config.node_id,
        incarnation,
        seed: config.seed,
        election_ticks: config.election_ticks(),
        snapshot_ticks_max: config.ticks(config.tuning.snapshot_timeout),
        uncommitted_bytes_max: config.proposals_bytes_max as u64 + UNCOMMITTED_SLACK_BYTES,
        bounds: Bounds::default(),
        applied,
        conf_state: forced.or_else(|| stores.conf_state.clone()),
    };
    Ok(Core::open(core_config, stores.log.clone())?)
}

/// The threads, the driver's ends of their channels, and the sender that stops the driver.
type Spawned<R> = (
    Vec<thread::JoinHandle<()>>,
    Channels<R>,
    oneshot::Sender<Stop>,
);

fn spawn_threads<S: StateMachine>(
    machine: S,
    stores: Stores,
    shared: &Arc<Shared>,
    identity: &Arc<Mutex<IdentityStore>>,
    unclaimed: &Arc<Unclaimed<S::Reply>>,
) -> Result<Spawned<S::Reply>, StartError> {
    let (reports_tx, reports_rx) = mpsc::channel(REPORTS_MAX);
    let (applied_tx, applied_rx) = mpsc::channel(APPLIED_MAX);
    let (jobs_tx, jobs_rx) = crossbeam_channel::bounded(writer::JOBS_MAX);
    let (work_tx, work_rx) = crossbeam_channel::bounded(apply::QUEUE_MAX);
    let (tasks_tx, tasks_rx) = crossbeam_channel::bounded(maintenance::TASKS_MAX);
    let (stop_tx, stop_rx) = oneshot::channel();
    let writer = Writer {
        log: stores.log.clone(),
        data_format: S::data_format,
        identity: Arc::clone(identity),
        shared: Arc::clone(shared),
        jobs_rx,
        work_tx: work_tx.clone(),
        reports_tx: reports_tx.clone(),
    };
    let apply = Apply {
        machine,
        applied: stores.state.applied(),
        writer: stores.writer,
        shared: Arc::clone(shared),
        unclaimed: Arc::clone(unclaimed),
        log: stores.log.clone(),
    };
    let apply = ApplyThread::new(apply, work_rx, applied_tx);
    let inline = apply.inline();
    let maintenance = MaintenanceThread {
        inherited: stores.log.first_index()..stores.log.last_index() + 1,
        shared: Arc::clone(shared),
        state: stores.state,
        log: stores.log,
        identity: Arc::clone(identity),
        tasks_rx,
        reports_tx: reports_tx.clone(),
    };
    let threads = vec![
        spawn("log writer", reports_tx.clone(), move || writer.run())?,
        spawn("apply", reports_tx.clone(), move || apply.run())?,
        spawn("maintenance", reports_tx, move || maintenance.run())?,
    ];
    let channels = Channels {
        jobs_tx,
        work_tx,
        inline,
        tasks_tx,
        reports_rx,
        applied_rx,
        stop_rx,
    };
    Ok((threads, channels, stop_tx))
}

/// Spawns a worker thread. Its error or panic is reported to the driver, which stops the group.
fn spawn(
    part: &'static str,
    reports_tx: mpsc::Sender<Report>,
    work: impl FnOnce() -> Result<(), FatalError> + Send + 'static,
) -> Result<thread::JoinHandle<()>, StartError> {
    let body = move || {
        let failure = match catch_unwind(AssertUnwindSafe(work)) {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error,
            Err(panic) => FatalError::Panicked {
                part,
                message: panic_message(panic.as_ref()),
            },
        };
        // If the driver has already stopped, it has its own error.
        let _ = reports_tx.blocking_send(Report::Failed(failure));
    };
    thread::Builder::new()
        .name(part.replace(' ', "-"))
        .spawn(body)
        .map_err(|source| StartError::Spawn { part, source })
}

#[cfg(test)]
mod tests;
