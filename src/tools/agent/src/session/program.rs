//! The program that runs once for all shards, if there is one.

use crate::config::{Config, guarded};
use crate::model::ending::Ending;
use crate::model::error::Failure;
use crate::model::hook::Kind;
use crate::redis;
use crate::system::guard::Guarded;
use crate::system::lease::Lease;
use crate::system::records;
use crate::system::saving::Saving;
use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

/// How long a program may take to exit after SIGTERM.
#[derive(Clone, Copy, Debug)]
pub struct Grace {
    pub idle: Duration,
    /// The limit that applies while the program is seen to save.
    pub saving: Duration,
}

/// The current run of the program. Dropping this value ends the run.
#[derive(Debug, Default)]
pub struct Program {
    running: RefCell<Option<Rc<Guarded>>>,
    /// From when it is stopped on purpose until it responds again. An exit or a missing status is then no failure.
    pub is_offline: watch::Sender<bool>,
}

impl Program {
    /// `step` is the hook for which it was stopped.
    pub async fn start(
        &self,
        config: &Config,
        step: Option<Kind>,
        lease: Option<&Lease>,
    ) -> io::Result<()> {
        if let Some(command) = config.server_command() {
            let mut command = command.to_vec();
            if let Some(driver) = config.driver() {
                command.extend(driver.prepare().await.map_err(io::Error::other)?);
            }
            let lock = format!("--lock={}", config.data.join(records::DIRECTORY).display());
            let values = config
                .values()
                .with("step", step.map(|it| it.to_string()).unwrap_or_default());
            let guarded = Guarded::start(
                guarded::command(config, &command, &values, Some(&lock)),
                lease,
            )
            .await?;
            self.running.replace(Some(Rc::new(guarded)));
        }
        Ok(())
    }

    pub fn running(&self) -> Option<Rc<Guarded>> {
        self.running.borrow().clone()
    }

    /// Stops it on purpose, with SIGKILL after the grace period. Returns whether it has exited before that.
    pub async fn stop(&self, config: &Config, grace: Grace) -> bool {
        self.is_offline.send_replace(true);
        let Some(running) = self.running() else {
            return true;
        };
        let ending = tokio::select! {
            ending = running.ended() => ending,
            () = terminate(&running, config, grace) => Ending::Killed,
        };
        running.kill().await;
        if let (Ending::Exited(0), Some(driver)) = (&ending, config.driver()) {
            driver.note_clean_stop().await;
        }
        let has_exited = ending.is_voluntary();
        if !has_exited {
            log::error!("killed the program, which did not exit after SIGTERM");
        }
        self.running.take();
        has_exited
    }

    /// Returns when the current run has ended; never if there is none. Cancel safe.
    pub async fn ended(&self) -> Failure {
        match self.running() {
            Some(running) => Failure(format!("the program {}", running.ended().await)),
            None => std::future::pending().await,
        }
    }

    /// Runs `work`. If the program goes offline meanwhile, starts it over afterwards.
    pub async fn while_online<F: Future>(&self, work: impl Fn() -> F) -> F::Output {
        let mut is_offline = self.is_offline.subscribe();
        loop {
            drop(is_offline.wait_for(|it| !it).await);
            tokio::select! {
                biased;
                _ = is_offline.changed() => {}
                output = work() => return output,
            }
        }
    }
}

/// Sends SIGTERM, and returns at the end of the grace period.
async fn terminate(running: &Guarded, config: &Config, grace: Grace) {
    if grace.saving <= grace.idle {
        running.link.terminate();
        return sleep(grace.idle).await;
    }
    let guard = running.link.guard;
    let data = config.data.clone();
    let watching = spawn_blocking(move || Saving::watch(guard, &data));
    let waiting = async {
        let saving = watching.await;
        running.link.terminate();
        let delay = config.driver().map(|_| redis::SHUTDOWN_DELAY);
        sleep(grace.idle + delay.unwrap_or_default()).await;
        let mut saving = saving.ok()?;
        loop {
            let looking = spawn_blocking(move || saving.goes_on().then_some(saving));
            saving = looking.await.ok()??;
            log::info!("waiting for the program, which is still saving");
            sleep(config.timing.shutdown).await;
        }
    };
    let _: Result<Option<!>, _> = timeout(grace.saving, waiting).await;
}
