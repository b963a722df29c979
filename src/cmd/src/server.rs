//! Lifecycle of the server process: validate, bind, start logging, run the node until a signal or a failure, stop.

mod container;
mod memory;
mod output;
mod remedies;
mod resource_limits;
mod signals;
mod stop;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::ffi::OsString;
use std::future::Future;
use std::io::{self, Write};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, anyhow};
use placement_center::config::Config;
use placement_center::node::{
    Listeners, NotReady, Readiness, RunningMember, StartError, preflight,
};
use placement_center::set::{Pod, SetMember};
use placement_center::tls::Renewal;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, timeout};

use crate::args;
pub use memory::configure_allocator;
use placement_center::config::settings::{self, Effective};
use placement_center::logging::{LogOptions, Logging};
use signals::{Hangups, Signals};
use stop::Stop;

/// Exit codes of the server. After a second signal the code is 128 plus the signal number.
mod code {
    pub const STOPPED: u8 = 0;
    pub const FAILED: u8 = 1;
    pub const WRONG_CONFIGURATION: u8 = 2;
    /// The cluster has permanently rejected this data directory as a member's.
    pub const NO_MEMBER: u8 = 3;
}

/// First and maximum interval between "waiting for" messages at startup. A single member elects itself at once.
const REPORT_INTERVAL_MIN: Duration = Duration::from_secs(5);
const REPORT_INTERVAL_MAX: Duration = Duration::from_secs(120);

/// The longest that `systemctl start` waits for the member to serve. It may need others that are started after it.
const START_WAIT_MAX: Duration = Duration::from_secs(5);

/// Backoff after a failed readiness read.
const RETRY_TIME: Duration = Duration::from_millis(100);

/// Extra time for shutdown beyond `limits.shutdown_timeout`: more than the final flush may take, and less than the
/// service manager waits.
const STOP_MARGIN: Duration = Duration::from_secs(45);

/// Runs the server and returns its exit code.
pub fn run(
    arguments: impl IntoIterator<Item = OsString>,
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> u8 {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    match &arguments[..] {
        [program, noun, words @ ..] if noun == "member" => {
            container::run(program, words, environment.into_iter().collect())
        }
        _ => run_server(arguments, environment, None),
    }
}

fn run_server(
    arguments: impl IntoIterator<Item = OsString>,
    environment: impl IntoIterator<Item = (OsString, OsString)>,
    pod: Option<Pod>,
) -> u8 {
    memory::disable_huge_pages();
    let arguments = match args::parse(arguments, environment) {
        Ok(arguments) => arguments,
        Err(error) => {
            // Includes requests for help and the version. Nothing can be done if the output is closed.
            let _ = error.print().and_then(|()| io::stdout().flush());
            return error
                .exit_code()
                .try_into()
                .unwrap_or(code::WRONG_CONFIGURATION);
        }
    };
    let checked = Effective::load(&arguments.layers)
        .map_err(anyhow::Error::from)
        .and_then(|effective| {
            preflight::check_files(&effective)?;
            SetMember::open(&effective.settings.node, None)?;
            Ok(effective)
        });
    let effective = match checked {
        Ok(effective) => effective,
        Err(error) => {
            // As for an address that cannot be bound, a service manager should try again.
            let code = match error.downcast_ref() {
                Some(settings::Error::AwaitsNetwork(_)) if !arguments.check_config => code::FAILED,
                _ => code::WRONG_CONFIGURATION,
            };
            return fail(code, &error);
        }
    };
    if arguments.check_config {
        return check_config(&effective);
    }
    serve(&effective, pod)
}

/// Runs the checks of a start, then prints the settings, and any warnings to stderr.
fn check_config(effective: &Effective) -> u8 {
    let checked = preflight::check_data_directory(effective)
        .and_then(|()| preflight::check_listeners(effective));
    let ports_in_use = match checked {
        Ok(warnings) => warnings,
        Err(error) => return fail(code::WRONG_CONFIGURATION, &error),
    };
    output::write(io::stdout(), &effective.to_toml());
    for warning in effective.warnings().into_iter().chain(ports_in_use) {
        // Nothing can be done if stderr is closed.
        let _ = writeln!(io::stderr(), "placement-center: warning: {warning}");
    }
    code::STOPPED
}

/// Serves until a signal or a failure. Binds first, so that a port conflict leaves no log or data directory behind.
fn serve(effective: &Effective, pod: Option<Pod>) -> u8 {
    let mut config = effective.settings.node.clone();
    let listeners = match Listeners::bind(&config) {
        Ok(listeners) => listeners,
        Err(error) => return fail(code::FAILED, &preflight::explain_bind(&error)),
    };
    let logging = match Logging::install(&LogOptions::from_settings(effective)) {
        Ok(logging) => Arc::new(logging),
        Err(error) => return fail(code::WRONG_CONFIGURATION, &error.into()),
    };
    log_panics(logging.reaches_console());
    log::info!(
        "placement-center {} starts with\n{}",
        crate::VERSION,
        effective.to_log().trim_end()
    );
    log_settings_warnings(effective);
    if let Err(error) = effective.record_data_path() {
        log::info!("cannot record where the relative data_path leads: {error}");
    }
    let limit = memory::cgroup_limit();
    if let Some(sizes) = memory::apply_budget(&mut config, effective, limit) {
        log::info!("{sizes}");
    }
    let available = limit.into_iter().chain(memory::physical()).min();
    log::info!(
        "{}",
        memory::size_client_memory(&mut config, effective, available)
    );
    if let Some(warning) = memory::range_warning(&config) {
        log::warn!("{warning}");
    }
    for lowered in resource_limits::lower(&mut config, resource_limits::raise_open_files()) {
        log::warn!("{lowered}");
    }
    let code = match run_supervised(config, pod, listeners, Arc::clone(&logging)) {
        Ok(code) => code,
        Err(error) => {
            let code = if remedies::is_final(&error) {
                code::NO_MEMBER
            } else {
                code::FAILED
            };
            let error = remedies::with_remedy(error);
            log::error!("{error:#}");
            if !logging.reaches_console() {
                output::eprint(format!("placement-center: {error:#}\n"));
            }
            code
        }
    };
    log::logger().flush();
    code
}

/// Logs ignored settings and configuration warnings.
fn log_settings_warnings(effective: &Effective) {
    let why = "the data directory already holds the membership";
    match *effective.ignored() {
        [] => {}
        ["nodes"] => log::info!("ignoring nodes except for this member's own address: {why}"),
        ref ignored => log::info!("ignoring {}: {why}", ignored.join(" and ")),
    }
    for warning in effective.warnings() {
        log::warn!("{warning}");
    }
}

/// Runs the node on one runtime and watches signals on another, so that a second signal ends the process even if all
/// workers are stuck.
fn run_supervised(
    config: Config,
    pod: Option<Pod>,
    listeners: Listeners,
    logging: Arc<Logging>,
) -> anyhow::Result<u8> {
    let workers = workers().context("start the worker threads")?;
    let watch = Builder::new_current_thread()
        .enable_all()
        .build()
        .context("start the signal watch")?;
    let outcome = watch.block_on(async {
        let signals = Signals::watch().context("watch signals")?;
        let stop_time = config.limits.shutdown_timeout + STOP_MARGIN;
        let stop = Arc::new(Stop::default());
        let node = workers.spawn(member(config, pod, listeners, logging, Arc::clone(&stop)));
        let node = async {
            node.await
                .map_err(|error| anyhow!("the node's task failed: {error}"))?
        };
        supervise(node, signals, &stop, stop_time).await
    });
    // Do not wait for remaining tasks: they missed the shutdown timeout, or a second signal arrived.
    workers.shutdown_background();
    outcome
}

fn workers() -> io::Result<Runtime> {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    Builder::new_multi_thread()
        .worker_threads(cores)
        .thread_name("worker")
        .enable_all()
        .build()
}

/// Waits for the node to stop. The first signal starts a graceful shutdown, and the second abandons it. With
/// `set.safe_stop`, a wait for the quorum comes first, and one more signal ends that.
async fn supervise(
    node: impl Future<Output = anyhow::Result<()>>,
    mut signals: Signals,
    stop: &Stop,
    stop_time: Duration,
) -> anyhow::Result<u8> {
    // The purge lasts as long as the node, which goes on serving while a safe stop waits for the quorum.
    let mut node = std::pin::pin!(async {
        tokio::select! {
            ended = node => ended,
            never = memory::purge_periodically() => never,
        }
    });
    let first = tokio::select! {
        ended = &mut node => return ended.map(|()| code::STOPPED),
        signal = signals.next() => signal,
        never = limit_start_wait() => never,
    };
    output::notify_systemd("STOPPING=1");
    stop.requested.cancel();
    let delay = stop.delay.lock().take();
    if let Some(safe_stop) = delay {
        log::info!("{first} received: checking that the quorum can spare this member");
        tokio::select! {
            ended = &mut node => return ended.map(|()| code::STOPPED),
            () = safe_stop.wait() => {}
            second = signals.next() => log::warn!("{second} received: stopping regardless of the quorum"),
        }
    }
    log::info!("{first} received: stopping, a second signal stops at once");
    stop.due.cancel();
    tokio::select! {
        ended = timeout(stop_time, &mut node) => {
            ended.with_context(|| format!("the node did not stop within {stop_time:?}"))?.map(|()| code::STOPPED)
        }
        second = signals.next() => {
            log::warn!("{second} received while stopping: stopped at once");
            Ok(second.exit_code())
        }
    }
}

/// Tells systemd after [`START_WAIT_MAX`] that the start is complete. It ignores that if the member already serves.
async fn limit_start_wait() -> ! {
    tokio::time::sleep(START_WAIT_MAX).await;
    output::notify_systemd("READY=1");
    std::future::pending().await
}

/// Runs one node. A server of a set first waits for its cluster, and starts over if that rejects it.
async fn member(
    config: Config,
    pod: Option<Pod>,
    listeners: Listeners,
    logging: Arc<Logging>,
    stop: Arc<Stop>,
) -> anyhow::Result<()> {
    let is_encrypted = config.tls.client.is_set() || config.tls.peer.is_set();
    let mut hangups = Hangups::watch(is_encrypted).context("watch signals")?;
    let Some(member) = SetMember::open(&config, pod)? else {
        return Box::pin(listed_member(config, listeners, logging, hangups, &stop)).await;
    };
    // During the wait, clients must be refused so that they try another member.
    drop(listeners);
    output::notify_systemd("STATUS=looking for the cluster of set.members");
    let mut next = stop
        .requested
        .run_until_cancelled(member.first_start(logging.clone()))
        .await;
    while let Some(config) = next.transpose()? {
        let listeners =
            Listeners::bind(&config).map_err(|error| preflight::explain_bind(&error))?;
        let ended = Box::pin(node(
            config,
            listeners,
            Arc::clone(&logging),
            hangups.as_mut(),
            &stop,
            Some(&member),
        ))
        .await;
        *stop.delay.lock() = None;
        let failure = match ended {
            Err(failure) if !stop.requested.is_cancelled() => failure,
            ended => return ended,
        };
        let is_rejected = remedies::is_final(&failure);
        let restarting = member.next_start(failure, is_rejected, logging.clone());
        next = stop.requested.run_until_cancelled(restarting).await;
    }
    Ok(())
}

/// Runs a node that is not part of a set. While `nodes` lists a member of another center, it waits with its ports
/// closed, so that clients try another address.
async fn listed_member(
    config: Config,
    mut listeners: Listeners,
    logging: Arc<Logging>,
    mut hangups: Option<Hangups>,
    stop: &Stop,
) -> anyhow::Result<()> {
    loop {
        let logging = Arc::clone(&logging);
        let ended = node(
            config.clone(),
            listeners,
            logging,
            hangups.as_mut(),
            stop,
            None,
        )
        .await;
        let failure = ended.as_ref().err();
        let Some(StartError::OtherCenter(other)) = failure.and_then(anyhow::Error::downcast_ref)
        else {
            return ended;
        };
        log::warn!("waiting: {other}");
        let status =
            "waiting: `nodes` lists a server that may belong to another center, see the log";
        output::notify_systemd(&format!("STATUS={status}"));
        output::print(format!("{status}\n")).await;
        tokio::select! {
            biased;
            () = stop.due.cancelled() => return Ok(()),
            () = other.wait_until_gone() => {}
            () = renew(hangups.as_mut(), other.renewal()) => {}
        }
        listeners = Listeners::bind(&config).map_err(|error| preflight::explain_bind(&error))?;
    }
}

/// Starts the node, announces when it serves, and runs it until a stop is requested.
async fn node(
    config: Config,
    listeners: Listeners,
    logging: Arc<Logging>,
    hangups: Option<&mut Hangups>,
    stop: &Stop,
    member: Option<&SetMember>,
) -> anyhow::Result<()> {
    let data_path = config.data_path.clone();
    let scheme = if config.tls.client.is_set() {
        "https"
    } else {
        "http"
    };
    let node = tokio::select! {
        started = RunningMember::start(config, listeners, logging) => started.map_err(remedies::explain_start)?,
        // Nothing has been served yet, and startup is crash-safe at any point.
        () = stop.due.cancelled() => return Ok(()),
    };
    *stop.delay.lock() = member.and_then(|member| member.safe_stop(&node));
    let addresses = node.addresses();
    let serving = format!(
        "placement-center {} serving: gRPC {scheme}://{}, HTTP {scheme}://{}, data {}\n",
        placement_center::VERSION,
        addresses.grpc,
        addresses.http,
        data_path.display()
    );
    let mut renewing = std::pin::pin!(renew(hangups, node.renewal()));
    let mut announced = std::pin::pin!(announce(node.readiness(), &serving));
    let mut ended = std::pin::pin!(node.run_until(stop.due.cancelled()));
    let mut is_announced = false;
    loop {
        tokio::select! {
            ended = &mut ended => return ended.map_err(Into::into),
            () = &mut announced, if !is_announced => is_announced = true,
            () = &mut renewing => {}
        }
    }
}

/// Reloads the TLS files on every SIGHUP. Never returns.
async fn renew(hangups: Option<&mut Hangups>, renewal: Renewal) {
    let Some(hangups) = hangups else {
        return std::future::pending().await;
    };
    loop {
        hangups.next().await;
        log::info!(
            "SIGHUP received: reloading the [tls] files, if any; other settings need a restart"
        );
        renewal.ask();
    }
}

/// Announces readiness. Until then, reports at growing intervals what the member is waiting for.
async fn announce(readiness: Readiness, serving: &str) {
    let mut interval = REPORT_INTERVAL_MIN;
    let mut report_at = Instant::now() + interval;
    loop {
        let left = report_at.saturating_duration_since(Instant::now());
        let Err(error) = readiness.wait(left).await else {
            break;
        };
        if Instant::now() < report_at {
            // A read that failed fast, as during an election, may succeed on retry.
            tokio::time::sleep(RETRY_TIME).await;
            continue;
        }
        let waiting_for = match error {
            NotReady::NoLeader(_) => {
                "a leader: a majority of the members must run and reach each other"
            }
            NotReady::Forming(_) => "a majority of set.members to join the new cluster",
            NotReady::NoRead(_) | NotReady::Read(_) => "a response from the leader",
        };
        log::info!("not ready: {:#}", anyhow!(error));
        let status = format!("waiting for {waiting_for}");
        output::notify_systemd(&format!("STATUS={status}"));
        output::print(status + "\n").await;
        interval = (interval * 2).min(REPORT_INTERVAL_MAX);
        report_at = Instant::now() + interval;
    }
    log::info!("{}", serving.trim_end());
    output::notify_systemd("READY=1\nSTATUS=serving");
    output::print(serving.to_owned()).await;
}

/// Sends panics to the log as well as to stderr. The default hook would wait for stderr.
fn log_panics(log_reaches_console: bool) {
    std::panic::set_hook(Box::new(move |panic| {
        let mut text = format!(
            "thread {:?} {panic}",
            thread::current().name().unwrap_or_default()
        );
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            text = format!("{text}\n{backtrace}");
        }
        log::error!("{text}");
        if !log_reaches_console {
            output::eprint(text + "\n");
        }
        // The process may be about to abort.
        log::logger().flush();
    }));
}

fn fail(code: u8, error: &anyhow::Error) -> u8 {
    output::eprint(format!("placement-center: {error:#}\n"));
    code
}

#[cfg(test)]
mod tests;
