//! The steps before a session: ending the roles of earlier sessions, and registering.

use crate::config::Config;
use crate::core::Held;
use crate::model::backoff::SHORT_BACKOFF;
use crate::model::error::{Error, Failure};
use crate::model::hook::{HookError, Kind};
use crate::model::sample::Sample;
use crate::servers::endpoint::Published;
use crate::session::Session;
use crate::session::call::Call;
use crate::session::status;
use crate::system::guard::Guarded;
use crate::system::pacing::Pacer;
use crate::system::records::Records;
use futures::future::join_all;
use placement_client::Client;
use placement_client::broker::{Broker, DataDirectory};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};

/// A starting program may fail its hooks for this long before that is logged.
const STARTUP_GRACE: Duration = Duration::from_secs(1);

/// The shards that the program has from earlier registrations.
pub(super) fn held(records: &Records) -> Result<Vec<Held>, Error> {
    let records = records.list()?.into_iter();
    Ok(records
        .map(|record| Held {
            record,
            is_stopped: false,
        })
        .collect())
}

/// Runs the `stop` hook of every shard, for a guard whose agent has died.
pub async fn step_down(config: &Config) -> Result<(), Error> {
    let mut held = held(&Records::open(&config.data, None)?)?;
    if held.is_empty() {
        return Err(Error::file(&config.data, "it lists no shards"));
    }
    let result = stop_all(config, &mut held).await;
    result.map_err(|error| Error::MayLead(Failure(error.to_string())))
}

/// Ends the roles of a program whose session has broken down, and releases it from the lease.
pub(super) async fn reclaim(
    session: &Session,
    running: &Guarded,
    published: &Published,
) -> Result<(), Error> {
    let mut held = held(&session.records)?;
    let mut thaw_requests =
        signal(SignalKind::user_defined1()).map_err(Error::system("handle signals"))?;
    let mut backoff = SHORT_BACKOFF;
    let release = || {
        session.lease.bind(&running.link, false);
        running.link.thaw();
    };
    while let Err(error) = stop_all(&session.config, &mut held).await {
        if published.set_error(&error) {
            log::error!("not registering: {error}; if the program is frozen, SIGUSR1 resumes it");
        }
        if timeout(backoff.next_delay(), thaw_requests.recv())
            .await
            .is_ok()
        {
            release();
        }
    }
    release();
    running.take_lease_notice();
    Ok(())
}

/// Waits until the program is healthy and leads none of the shards that it had. Returns its status.
pub(super) async fn prepare(config: &Config, held: &mut [Held], published: &Published) -> Sample {
    let names: Vec<String> = held.iter().map(|it| it.record.name.to_string()).collect();
    let (started, mut backoff) = (Instant::now(), SHORT_BACKOFF);
    let mut attempt = async || -> Result<Sample, HookError> {
        // First, because a program that outlived the last agent may still lead.
        let stopped = stop_all(config, held).await;
        let sample =
            status::sample(config, names.clone(), config.timing.deadline(Kind::Status)).await;
        // One that the agent has just started does not, so a shard whose hook fails need not hold up the others.
        let is_idle = |it: &Held| {
            it.is_stopped
                || sample.as_ref().is_ok_and(|sample| {
                    sample
                        .status
                        .shard(&it.record.name)
                        .is_none_or(|it| it.leading != Some(true))
                })
        };
        let may_go_on = config.program.is_some()
            && started.elapsed() >= config.timing.failure
            && held.iter().any(|it| it.is_stopped)
            && held.iter().all(is_idle);
        if may_go_on {
            sample
        } else {
            stopped.and(sample)
        }
    };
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

async fn stop_all(config: &Config, held: &mut [Held]) -> Result<(), HookError> {
    let pacer = Pacer::default();
    let stopping = held
        .iter_mut()
        .filter(|it| !it.is_stopped)
        .map(async |held| {
            let turn = pacer.turn().await;
            let mut call = Call::new(
                config,
                Kind::Stop,
                &config.values().with_shard(&held.record.name, 0),
            );
            call.limit = config.timing.stop;
            turn.run(call.run()).await.map(|_| held.is_stopped = true)
        });
    join_all(stopping).await.into_iter().collect()
}

pub(super) async fn register(
    config: &Config,
    client: &Client,
    directory: Option<&DataDirectory>,
    held: &[Held],
    published: &Published,
) -> Result<Broker, Error> {
    let has_replicas = held.iter().any(|it| it.record.is_replicated);
    let mut registration = config.registration()?;
    if let Some(directory) = directory {
        registration = registration.directory(directory, has_replicas);
    }
    if let Some(ports) = &config.ports {
        registration = registration.caps(ports.caps(config.max_replicas));
    }
    let waiting = |reason: &placement_client::Error| {
        published.set_error(reason);
        log::warn!("not registered yet: {reason}");
    };
    let registered = client.register(&registration, waiting).await;
    let broker = registered.map_err(Error::registration)?;
    let (cluster, me) = (&config.cluster, broker.member());
    config.registered.set(Some(me));
    log::info!(
        "registered as broker {} of {cluster}, epoch {}",
        me.node,
        me.epoch
    );
    Ok(broker)
}
