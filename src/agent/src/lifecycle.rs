//! The agent's life: start the program, register, serve, hand over, and start over if the program has failed.
//!
//! A program that restarts may have lost data, so each of its runs registers as a new incarnation. The center then
//! takes it out of every ISR until it has caught up.

use crate::backoff::Backoff;
use crate::config::Config;
use crate::endpoint::{self, Published};
use crate::error::{Error, Failure};
use crate::guard::Guarded;
use crate::hook::{self, HookError, Kind};
use crate::records::{Record, Records};
use crate::session::{Session, Tasks};
use crate::slot::Slot;
use crate::status::{self, Sample};
use placement_client::Client;
use placement_client::broker::{Broker, DataDirectory, ShutdownEnd};
use std::rc::Rc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, sleep};

/// Time to hand over the shards of a failed program. If that is not enough, they fail over when the lease ends.
const HANDOVER_TIME: Duration = Duration::from_secs(1);
/// A starting program may fail its hooks for this long before that is logged.
const STARTUP_GRACE: Duration = Duration::from_secs(1);

struct Agent {
    config: Rc<Config>,
    client: Client,
    directory: DataDirectory,
    records: Records,
    published: Rc<Published>,
    signals: Signals,
}

/// SIGTERM and SIGINT.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// Whether one has arrived.
    is_stopping: bool,
}

/// Why a run of the program has ended.
enum End {
    Shutdown,
    Failed(Failure),
}

/// Runs the agent until a signal stops it.
pub async fn run(config: Config, client: Client) -> Result<(), Error> {
    let records = Records::open(&config.data)?;
    let agent = Agent {
        directory: DataDirectory::open(&config.data)?,
        records,
        client,
        published: Rc::new(Published::new(&config)),
        signals: Signals::listen().map_err(Error::system("handle signals"))?,
        config: Rc::new(config),
    };
    if agent.config.program.is_none() {
        log::warn!("there is no `program` to kill: only the stop hook prevents a second leader");
    }
    let Some(address) = agent.config.listen else {
        return agent.run().await;
    };
    let listener = TcpListener::bind(address).await;
    let listener = listener.map_err(Error::system(format!("listen on {address}")))?;
    tokio::select! {
        never = endpoint::serve(listener, agent.published.clone()) => match never {},
        result = agent.run() => result,
    }
}

impl Agent {
    async fn run(mut self) -> Result<(), Error> {
        let mut backoff = Backoff::long();
        loop {
            let started = Instant::now();
            let End::Failed(failure) = self.run_program().await? else {
                return Ok(());
            };
            if self.signals.is_stopping {
                return Ok(());
            }
            let delay = backoff.after_run(started.elapsed());
            log::info!("starting over in {} ms", delay.as_millis());
            self.published.set_error(failure);
            tokio::select! {
                () = sleep(delay) => {}
                () = self.signals.next() => return Ok(()),
            }
        }
    }

    async fn run_program(&mut self) -> Result<End, Error> {
        let config = self.config.clone();
        let start = |command| Guarded::start(command, &config.values(), &config.directory, None);
        let program = config.server_command().map(start).transpose();
        let program = program
            .map_err(Error::system("start the program"))?
            .map(Rc::new);
        let held = self.records.list()?;

        let registering = async {
            let sample = prepare(&config, &held, &self.published).await;
            let (client, directory) = (&self.client, &self.directory);
            let broker = register(&config, client, directory, &held, &self.published).await?;
            Ok::<_, Error>(Some((sample, broker)))
        };
        let registered = tokio::select! {
            registered = registering => registered?,
            () = self.signals.next() => None,
            Some(reason) = async { Some(program.as_ref()?.ended().await) } => {
                log::error!("the program {reason}");
                return Ok(End::Failed(Failure(format!("the program {reason}"))));
            }
        };
        let mut end = End::Shutdown;
        if let Some((sample, broker)) = registered {
            let records = self.records.clone();
            let session = Session::new(config.clone(), records, broker, program.clone(), sample);
            self.published.set_session(&session);
            end = self.serve(&session, held).await?;
        }
        if let (End::Shutdown, Some(program)) = (&end, program) {
            tokio::select! {
                has_exited = program.terminate(config.timing.shutdown) => if !has_exited {
                    log::error!("killed the program, which did not exit after SIGTERM");
                },
                () = self.signals.next() => return Err(Error::Interrupted),
            }
        }
        Ok(end)
    }

    /// Serves until the session ends, then makes sure that the program no longer leads.
    async fn serve(&mut self, session: &Rc<Session>, held: Vec<Record>) -> Result<End, Error> {
        let mut tasks = Tasks::new();
        let end = tokio::select! {
            failure = session.serve(&mut tasks, held) => Ok(End::Failed(failure)),
            reason = session.broker.ended() => Err(Error::Unregistered(reason)),
            result = shut_down(session, &mut self.signals) => result.map(|()| End::Shutdown),
        };
        tasks.shutdown().await;
        if let Ok(End::Failed(failure)) = &end {
            log::error!("{failure}; giving up all shards");
        }
        let stopped = match (&session.program, &end) {
            (Some(_), Ok(End::Shutdown)) | (None, _) => session.step_down().await,
            (Some(program), _) => {
                program.kill();
                Ok(())
            }
        };
        match (stopped, &session.program) {
            (Ok(()), _) if matches!(end, Ok(End::Failed(_))) => hand_over(session).await,
            (Ok(()), _) => {}
            (Err(failure), Some(program)) => {
                program.kill();
                log::error!("{failure}; killed the program");
            }
            (Err(failure), None) if self.signals.is_stopping => {
                return Err(Error::MayLead(failure));
            }
            (Err(failure), None) => log::error!("{failure}; THE PROGRAM MAY STILL LEAD"),
        }
        end
    }
}

/// Waits until the program is healthy and has stopped every shard that it had. Returns its status.
async fn prepare(config: &Config, held: &[Record], published: &Published) -> Sample {
    let names: Vec<String> = held.iter().map(|it| it.name.to_string()).collect();
    let attempt = async || -> Result<Sample, HookError> {
        // First, because a program that outlived the last agent may still lead.
        for record in held {
            let values = Slot::new(record.name.clone()).values(config, 0);
            hook::run(config, Kind::Stop, &values, config.timing.stop).await?;
        }
        status::sample(config, names.clone(), config.timing.hook).await
    };
    let (started, mut backoff) = (Instant::now(), Backoff::short());
    loop {
        match attempt().await {
            Ok(sample) => return sample,
            Err(_) if started.elapsed() < STARTUP_GRACE => {}
            Err(error) if published.set_error(&error) => log::error!("not registering: {error}"),
            Err(_) => {}
        }
        sleep(backoff.next_delay()).await;
    }
}

async fn register(
    config: &Config,
    client: &Client,
    directory: &DataDirectory,
    held: &[Record],
    published: &Published,
) -> Result<Broker, Error> {
    let has_replicas = held.iter().any(|record| record.is_replicated);
    let registration = config.registration()?.directory(directory, has_replicas);
    let waiting = |reason: &placement_client::Error| {
        published.set_error(reason);
        log::warn!("not registered yet: {reason}");
    };
    let registered = client.register(&registration, waiting).await;
    let broker = registered.map_err(Error::registration)?;
    let (cluster, me) = (&config.cluster, broker.member());
    log::info!(
        "registered as broker {} of {cluster}, epoch {}",
        me.node,
        me.epoch
    );
    Ok(broker)
}

/// Waits for a signal, then for other brokers to take over.
async fn shut_down(session: &Session, signals: &mut Signals) -> Result<(), Error> {
    signals.next().await;
    log::info!("handing over; a second signal stops the agent immediately");
    let limit = session.config.timing.shutdown;
    let end = tokio::select! {
        end = session.broker.shut_down_within(limit, drop) => end?,
        () = signals.next() => return Err(Error::Interrupted),
    };
    match end {
        ShutdownEnd::NoSuccessor(shards) => log::warn!("no broker can take over {shards} shards"),
        ShutdownEnd::TimedOut => log::warn!("the handover did not finish within {limit:?}"),
        ShutdownEnd::CenterUnreachable(error) => log::warn!("no handover: {error}"),
        _ => log::info!("handed over"),
    }
    Ok(())
}

/// Lets the center elect new leaders without waiting for the lease, now that the program has certainly stopped.
async fn hand_over(session: &Session) {
    tokio::select! {
        _ = session.broker.shut_down_within(HANDOVER_TIME, drop) => {}
        () = session.acknowledge_all() => {}
    }
}

impl Signals {
    fn listen() -> std::io::Result<Signals> {
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            is_stopping: false,
        })
    }

    /// Cancel safe.
    async fn next(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
        self.is_stopping = true;
    }
}
