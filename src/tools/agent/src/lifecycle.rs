//! The agent's life: start the program, register, serve, hand over, and start over if the program has failed.
//!
//! A program that restarts may have lost data, so each of its runs registers as a new incarnation. The center then
//! takes it out of every ISR until it has caught up.

mod scratch;
mod startup;

pub use startup::step_down;

use crate::config::Config;
use crate::core::{Event, Fate, ProgramEvent};
use crate::model::backoff::LONG_BACKOFF;
use crate::model::error::{Error, Failure};
use crate::servers::endpoint::{self, Published};
use crate::servers::health;
use crate::servers::sentinel;
use crate::session::Session;
use crate::session::fleet;
use crate::session::program::{Grace, Program};
use crate::session::reports;
use crate::system::lease::TICK;
use crate::system::process;
use crate::system::records::Records;
use crate::system::signals::Signals;
use futures::FutureExt;
use placement_client::Client;
use placement_client::broker::{DataDirectory, ShutdownEnd};
use startup::{prepare, register};
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};

/// Time to hand over the shards of a failed program. If that is not enough, they fail over when the lease ends.
const HANDOVER_TIME: Duration = Duration::from_secs(1);
/// How long an exiting agent waits for the processes that it has killed.
const EXIT_TIME: Duration = Duration::from_secs(5);

struct Agent {
    config: Rc<Config>,
    client: Client,
    /// `None` for an ephemeral worker.
    directory: Option<DataDirectory>,
    records: Records,
    published: Rc<Published>,
    signals: Signals,
    may_have_last_copy: bool,
}

/// Why a registration has ended.
enum End {
    Shutdown,
    /// As a shutdown, but the agent starts over.
    Restart,
    Failed(Fate, Failure),
}

/// Runs the agent until a signal stops it.
pub async fn run(mut config: Config, client: Client) -> Result<(), Error> {
    let scratch = config
        .is_ephemeral()
        .then(scratch::create)
        .transpose()
        .map_err(Error::system("create a directory in TMPDIR"))?;
    if let Some(scratch) = &scratch {
        config.data = scratch.path().to_owned();
    }
    let records = Records::open(&config.data, config.user.as_deref())?;
    let reaping = process::become_reaper().map_err(Error::system("track child processes"))?;
    let agent = Agent {
        directory: scratch
            .is_none()
            .then(|| DataDirectory::open(&config.data))
            .transpose()?,
        records,
        client,
        published: Rc::new(Published::new(&config)),
        signals: Signals::listen().map_err(Error::system("handle signals"))?,
        may_have_last_copy: false,
        config: Rc::new(config),
    };
    fleet::create_config_file(&agent.config).await;
    if agent.config.program.is_none() {
        log::warn!("there is no `program` to kill: only the stop hook prevents a second leader");
    }
    let (assignments, checks) = (
        bind(agent.config.listen).await?,
        bind(agent.config.health_listen).await?,
    );
    let published = agent.published.clone();
    let thaw_requests =
        signal(SignalKind::user_defined1()).map_err(Error::system("handle signals"))?;
    let discovery = sentinel::serve(
        bind(agent.config.sentinel_listen()).await?,
        agent.config.clone(),
        agent.client.clone(),
        &published,
    );
    let config = agent.config.clone();
    let restore_files = || {
        drop(published.session().inspect(|session| {
            session.broker_config.deliver_again();
            session.group_settings.deliver_again();
        }))
    };
    let result = tokio::select! {
        never = scratch::maintain(&config, restore_files) => never,
        never = endpoint::serve(assignments, |it| endpoint::respond(it, &published)) => never,
        never = endpoint::serve(checks, |it| health::respond(it, &published)) => never,
        never = thaw_on_request(thaw_requests, &published) => never,
        never = Box::pin(discovery) => never,
        never = reaping => never,
        result = Box::pin(agent.run()) => result,
    };
    let _ = timeout(EXIT_TIME, process::all_ended()).await;
    result
}

async fn bind(address: Option<SocketAddr>) -> Result<Option<TcpListener>, Error> {
    let Some(address) = address else {
        return Ok(None);
    };
    TcpListener::bind(address)
        .await
        .map(Some)
        .map_err(Error::system(format!("listen on {address}")))
}

impl Agent {
    async fn run(mut self) -> Result<(), Error> {
        let mut backoff = LONG_BACKOFF;
        let mut program = Rc::new(Program::default());
        loop {
            let started = Instant::now();
            let (fate, failure) = match self.run_program(&program).await? {
                End::Shutdown => break,
                End::Failed(fate, failure) => (fate, failure),
                End::Restart if self.may_have_last_copy => {
                    log::error!(
                        "the program was not restarted, because the other copies were lost during the handover"
                    );
                    (Fate::Keep, Failure("registering again".to_owned()))
                }
                End::Restart => {
                    self.stop(&program).await?;
                    (Fate::Kill, Failure("restarting".to_owned()))
                }
            };
            if fate == Fate::Kill {
                program = Rc::default();
            }
            if self.signals.is_stopping {
                break;
            }
            let delay = backoff.after_run(started.elapsed());
            log::info!("starting over in {} ms", delay.as_millis());
            self.published.set_error(failure);
            tokio::select! {
                () = sleep(delay) => {}
                () = self.signals.next() => break,
            }
        }
        self.stop(&program).await
    }

    async fn stop(&mut self, program: &Program) -> Result<(), Error> {
        let timing = &self.config.timing;
        let mut grace = Grace {
            idle: timing.shutdown,
            saving: timing.restart_after,
        };
        if self.may_have_last_copy && program.running().is_some() {
            grace.idle = grace.idle.max(timing.restart_after);
            grace.saving = Duration::MAX;
            log::info!(
                "the program may have the last copy of its data, and gets {:?} to exit",
                grace.idle
            );
        }
        self.signals
            .unless_repeated(program.stop(&self.config, grace))
            .await
            .map(drop)
    }

    async fn run_program(&mut self, program: &Rc<Program>) -> Result<End, Error> {
        let config = self.config.clone();
        let mut held = startup::held(&self.records)?;
        if program.running().is_none() {
            program
                .start(&config, None, None)
                .await
                .map_err(Error::system("start the program"))?;
            self.may_have_last_copy = false;
        }
        let registering = async {
            let sample = prepare(&config, &mut held, &self.published).await;
            let broker = register(
                &config,
                &self.client,
                self.directory.as_ref(),
                &held,
                &self.published,
            )
            .await?;
            Ok::<_, Error>((sample, broker))
        };
        let (sample, broker) = tokio::select! {
            registered = Box::pin(registering) => registered?,
            () = self.signals.next() => return Ok(End::Shutdown),
            failure = program.ended() => {
                log::error!("{failure}");
                if let Some(driver) = config.driver() {
                    driver.launch.explain_exit().await;
                }
                return Ok(End::Failed(Fate::Kill, failure));
            }
        };
        let session = Session::start(
            config,
            self.records.clone(),
            broker,
            program.clone(),
            sample,
            held,
        );
        let session = session.map_err(Error::system("start a thread"))?;
        self.published.set_session(&session);
        let serving = AssertUnwindSafe(Box::pin(self.serve(&session))).catch_unwind();
        let end = tokio::select! {
            biased;
            _ = session.panicked.wait() => None,
            end = serving => end.ok(),
            never = session.lease.keep_reading() => never,
        };
        match end {
            Some(end) => end,
            None => self.survive_panic(&session).await,
        }
    }

    /// The core may be in any state, so what the guard was last told decides whether the program may be killed.
    async fn survive_panic(&mut self, session: &Session) -> Result<End, Error> {
        let _ = session.panicked.set(());
        session.close().await;
        let program = &session.program;
        let failure = Failure("internal error".to_owned());
        log::error!("{failure}; giving up all shards");
        if let Some(running) = program.running().filter(|running| running.link.is_spared()) {
            self.may_have_last_copy = true;
            session.lease.withhold_heartbeats(true);
            program.is_offline.send_replace(false);
            let reclaiming = startup::reclaim(session, &running, &self.published);
            return tokio::select! {
                result = self.signals.unless_repeated(reclaiming) => result?.map(|()| End::Failed(Fate::Keep, failure)),
                failure = program.ended() => Ok(End::Failed(Fate::Kill, failure)),
            };
        }
        self.signals.unless_repeated(kill(program)).await?;
        Ok(End::Failed(Fate::Kill, failure))
    }

    /// Serves until the session ends, then makes sure that the program no longer leads.
    async fn serve(&mut self, session: &Session) -> Result<End, Error> {
        let mut fatal = None;
        let leaving = async {
            let mut is_restored = false;
            fatal = tokio::select! {
                reason = session.broker.ended() => {
                    log::warn!("the center does not know this registration: {reason}");
                    is_restored = session.broker.is_lost_in_restore();
                    (!self.config.is_ephemeral() && !is_restored).then_some(Error::Unregistered(reason))
                }
                result = shut_down(session, &mut self.signals) => result.err(),
            };
            // Without a program to end, only the stop hooks are left.
            if !matches!(fatal, Some(Error::Interrupted)) || self.config.program.is_none() {
                let result = self.signals.unless_repeated(stop_leading(session)).await;
                fatal = result.err().or(fatal.take());
            }
            if self.signals.is_stopping {
                End::Shutdown
            } else if is_restored {
                // This happens to all brokers at once, so restarting the program could lose every copy of its data.
                End::Failed(
                    Fate::Keep,
                    Failure("the center was restored from a backup".to_owned()),
                )
            } else {
                End::Restart
            }
        };
        let end = tokio::select! {
            (fate, failure) = Box::pin(session.serve()) => End::Failed(fate, failure),
            end = Box::pin(leaving) => end,
        };
        self.may_have_last_copy = session.core().may_be_last_copy();
        session.close().await;
        session.instruct_guard();
        if let End::Failed(fate, failure) = &end {
            log::error!("{failure}; giving up all shards");
            match fate {
                Fate::Kill => self.signals.unless_repeated(kill(&session.program)).await?,
                Fate::Keep => {}
                Fate::Abandon if self.signals.is_stopping => {
                    return Err(Error::MayLead(failure.clone()));
                }
                Fate::Abandon => log::error!("{failure}; THE PROGRAM MAY STILL LEAD"),
            }
            if *fate != Fate::Abandon && fatal.is_none() {
                hand_over(session).await;
            }
        }
        // Its guard may have frozen it just before it stopped leading.
        if let Some(program) = session
            .program
            .running()
            .filter(|_| !session.core().may_lead())
        {
            program.link.thaw();
        }
        fatal.map_or(Ok(end), Err)
    }
}

/// Returns when no process is left.
async fn kill(program: &Program) {
    if let Some(running) = program.running() {
        running.kill().await;
    }
    process::all_ended().await;
}

/// Waits for a signal or its turn in a rolling restart, then for other brokers to take over.
async fn shut_down(session: &Session, signals: &mut Signals) -> Result<(), Error> {
    tokio::select! {
        () = signals.next() => log::info!("handing over; a second signal stops the agent immediately"),
        () = session.wants_restart.notified() => log::info!("handing over for a rolling restart"),
    }
    session.handle(Event::Program(ProgramEvent::Exiting));
    // A broker that is shutting down is not chosen again.
    signals
        .unless_repeated(wait_while(|| session.core().is_halted()))
        .await?;
    let limit = session.config.timing.shutdown;
    match signals
        .unless_repeated(session.broker.shut_down_within(limit, drop))
        .await??
    {
        ShutdownEnd::NoSuccessor(shards) => log::warn!("no broker can take over {shards} shards"),
        ShutdownEnd::TimedOut => log::warn!("the handover did not finish within {limit:?}"),
        ShutdownEnd::CenterUnreachable(error) => log::warn!("no handover: {error}"),
        _ => log::info!("handed over"),
    }
    Ok(())
}

async fn stop_leading(session: &Session) {
    session.handle(Event::Program(ProgramEvent::Exiting));
    session.handle(Event::Program(ProgramEvent::GivenUp));
    if session.core().may_lead() {
        wait_while(|| session.core().may_lead()).await;
        // The successors start as soon as the center knows.
        let _ = session.broker.shut_down_within(HANDOVER_TIME, drop).await;
    }
}

async fn wait_while(holds: impl Fn() -> bool) {
    while holds() {
        sleep(TICK).await;
    }
}

/// Thaws the program at every SIGUSR1.
async fn thaw_on_request(mut requests: Signal, published: &Published) -> ! {
    loop {
        requests.recv().await;
        published
            .session()
            .inspect(|session| session.handle(Event::Program(ProgramEvent::ThawForced)));
    }
}

/// Lets the center elect new leaders without waiting for the lease, now that the program has certainly stopped.
async fn hand_over(session: &Session) {
    tokio::select! {
        _ = session.broker.shut_down_within(HANDOVER_TIME, drop) => {}
        () = reports::acknowledge_all(session) => {}
    }
}
