//! The program that runs once for all shards, if there is one.

use crate::config::Config;
use crate::error::Failure;
use crate::guard::{self, Guarded};
use crate::hook::Kind;
use crate::lease::Lease;
use crate::records;
use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::watch;

/// Its current run. Dropping this ends it.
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
            if let Some(driver) = config.driver() {
                driver.prepare().await.map_err(io::Error::other)?;
            }
            let lock = format!("--lock={}", config.data.join(records::DIRECTORY).display());
            let values = config
                .values()
                .with("step", step.map(|it| it.to_string()).unwrap_or_default());
            let guarded =
                Guarded::start(guard::command(config, command, &values, Some(&lock)), lease)
                    .await?;
            self.running.replace(Some(Rc::new(guarded)));
        }
        Ok(())
    }

    pub fn running(&self) -> Option<Rc<Guarded>> {
        self.running.borrow().clone()
    }

    /// Stops it on purpose, with SIGKILL after `limit`. Returns whether it has exited before that.
    pub async fn stop(&self, limit: Duration) -> bool {
        self.is_offline.send_replace(true);
        let Some(running) = self.running() else {
            return true;
        };
        let has_exited = running.terminate(limit).await;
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
