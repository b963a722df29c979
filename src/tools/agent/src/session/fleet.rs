//! Passes the center's commands for all brokers on to the program: configuration, broadcasts and rolling restarts.

use super::call::Call;
use crate::config::Config;
use crate::model::backoff::LONG_BACKOFF;
use crate::model::hook::Kind;
use crate::session::Session;
use crate::system::process;
use crate::system::records;
use placement_client::broker::{BroadcastRequest, FleetCommand};
use placement_client::cluster::Layout;
use placement_client::cluster::{COPY_RATE, MOVES_PAUSED, RESTART_SOAK};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::fs::fchown;
use std::path::PathBuf;
use tokio::sync::{SetOnce, watch};
use tokio::time::{sleep, timeout};

type Values = BTreeMap<String, String>;

/// The values of `placement-ctl broker config`, on their way to the program.
#[derive(Debug, Default)]
pub struct BrokerConfig {
    /// The wanted values with their version; `None` before the first layout.
    wanted: watch::Sender<Option<(u64, Values)>>,
    applied: Cell<u64>,
    first_write: SetOnce<()>,
}

impl BrokerConfig {
    pub fn update(&self, layout: &Layout, node: u32) {
        let version = layout.config_version();
        if self
            .wanted
            .borrow()
            .as_ref()
            .is_none_or(|(known, _)| *known != version)
        {
            let mut values = layout.config_of(node);
            // A hook may pass every value on to a program that does not know these.
            values.retain(|name, _| {
                ![COPY_RATE, MOVES_PAUSED, RESTART_SOAK].contains(&name.as_str())
            });
            self.wanted.send_replace(Some((version, values)));
        }
    }

    pub fn deliver_again(&self) {
        self.wanted.send_modify(|_| ());
    }

    /// The version that the program has.
    pub fn applied(&self) -> u64 {
        self.applied.get()
    }

    /// Returns after the first attempt to write the file, so that no process starts with the values of an earlier run.
    pub async fn first_write(&self) {
        self.first_write.wait().await;
    }
}

/// Gives a program that starts before the registration a file to read.
pub async fn create_config_file(config: &Config) {
    for path in [config.config_file(), config.settings_file()] {
        if !path.exists()
            && let Err(error) = write(config, path, &Values::new()).await
        {
            log::warn!("{error}");
        }
    }
}

/// Writes each version of the configuration and runs the hook, until both have succeeded.
pub async fn apply_config(session: &Session) -> ! {
    let mut wanted = session.broker_config.wanted.subscribe();
    let mut backoff = LONG_BACKOFF;
    loop {
        let current = wanted.borrow_and_update().clone();
        if let Some((version, values)) = current {
            if let Err(error) = deliver(session, version, &values).await {
                log::error!("configuration {version} is not applied: {error}");
                let _ = timeout(backoff.next_delay(), wanted.changed()).await;
                continue;
            }
            session.broker_config.applied.set(version);
            backoff = LONG_BACKOFF;
        }
        // The session holds the sender.
        let _ = wanted.changed().await;
    }
}

async fn deliver(session: &Session, version: u64, values: &Values) -> Result<(), String> {
    let config = &session.config;
    let written = write(config, config.config_file(), values).await;
    let _ = session.broker_config.first_write.set(());
    written?;
    // Version 0 means that nothing was ever set.
    if version > 0 || session.group_settings.were_set() {
        Call::new(config, Kind::Config, &config.values())
            .run()
            .await
            .map_err(|error| error.to_string())?;
        log::info!("applied configuration {version}");
    }
    Ok(())
}

/// The values may be secret, so only the program's user can read them.
pub async fn write(
    config: &Config,
    path: PathBuf,
    values: &impl serde::Serialize,
) -> Result<(), String> {
    let name = path.display().to_string();
    let user = config.user.clone();
    let text = format!("{:#}\n", serde_json::json!(values));
    let writing = tokio::task::spawn_blocking(move || {
        records::replace(&path, |file| {
            let owner = user.as_deref().map(process::find_user).transpose()?;
            fchown(&*file, owner.map(|owner| owner.uid.as_raw()), None)?;
            file.write_all(text.as_bytes())
        })
    });
    let result = writing.await.unwrap_or_else(|error| Err(error.into()));
    result.map_err(|error| format!("cannot write {name}: {error}"))
}

/// Answers broadcasts, and takes the broker's turn in rolling restarts.
pub async fn obey(session: &Session) -> ! {
    let mut commands = session.broker.commands();
    let mut backoff = LONG_BACKOFF;
    loop {
        match commands.next().await {
            Ok(FleetCommand::Broadcast(request)) => {
                drop(session.spawn(async move |session| answer(session, request).await))
            }
            Ok(FleetCommand::Restart) => match session.core().restart_obstacle() {
                Some(reason) => {
                    log::error!("the rolling restart waits for a restart by hand, because {reason}")
                }
                None => session.wants_restart.notify_one(),
            },
            Ok(_) => {}
            Err(error) => {
                log::warn!("cannot watch for broadcasts and restarts: {error}");
                sleep(backoff.next_delay()).await;
            }
        }
    }
}

async fn answer(session: &Session, request: BroadcastRequest) {
    let config = &session.config;
    let subject = request.subject().to_owned();
    let outcome = if config.hook(Kind::Broadcast).is_some() {
        let values = config
            .values()
            .with("subject", request.subject())
            .with("payload", request.payload());
        let turn = session.pacer(Kind::Broadcast).turn().await;
        match turn
            .run(Call::new(config, Kind::Broadcast, &values).run())
            .await
        {
            Ok(output) => Ok(String::from_utf8_lossy(output.trim_ascii_end()).into_owned()),
            Err(error) => Err(error.to_string()),
        }
    } else {
        Err("declined: the agent has no broadcast hook".to_owned())
    };
    match &outcome {
        Ok(_) => log::info!("broadcast {subject:?}: applied"),
        Err(error) => log::warn!("broadcast {subject:?}: {error}"),
    }
    if let Err(error) = request.answer(outcome).await {
        log::warn!("broadcast {subject:?}: the receipt was not recorded: {error}");
    }
}
