//! The processes and tasks of one shard, and how the core's tasks for it are carried out.

use super::call::Call;
use super::program::Grace;
use super::status;
use crate::config::guarded;
use crate::core::{Event, Goal, Outcome, ShardEvent, Task};
use crate::model::assignment::ShardName;
use crate::model::clock;
use crate::model::ending::Ending;
use crate::model::hook::Kind;
use crate::model::values::Values;
use crate::session::Session;
use crate::system::guard::Guarded;
use crate::system::ports::Port;
use placement_client::cluster::ShardLogEnd;
use rustix::process::Pid;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// Once a shard is ready, its hook runs this many times less often than the status hook.
const READY_FACTOR: u32 = 10;

#[derive(Debug)]
pub struct Slot {
    name: ShardName,
    /// The shard's own process, with `per_shard`.
    process: RefCell<Option<Rc<Guarded>>>,
    /// The port of that process, if there is a range of them.
    port: RefCell<Option<Port>>,
    /// The last line that the running hook has printed.
    progress: RefCell<String>,
    /// Processes that its `lead` and `follow` hooks have left running, until it is stopped.
    daemons: RefCell<Vec<Guarded>>,
    is_cut_off: watch::Sender<bool>,
}

impl Slot {
    pub fn new(name: ShardName) -> Slot {
        Slot {
            name,
            process: RefCell::default(),
            port: RefCell::default(),
            progress: RefCell::default(),
            daemons: RefCell::default(),
            is_cut_off: watch::Sender::new(false),
        }
    }

    pub fn progress(&self) -> String {
        self.progress.borrow().clone()
    }

    /// The address of the shard's own process.
    pub fn address(&self) -> Option<String> {
        self.port.borrow().as_ref().map(|port| port.address.clone())
    }

    pub fn guard(&self) -> Option<Pid> {
        Some(self.process.borrow().as_ref()?.link.guard)
    }

    pub fn set_cut_off(&self, is_cut_off: bool) {
        self.is_cut_off.send_replace(is_cut_off);
    }

    fn epoch(&self, session: &Session) -> u64 {
        session
            .core()
            .shard(&self.name)
            .map_or(0, |shard| shard.epoch)
    }

    fn values(&self, session: &Session, goal: &Goal) -> Values {
        let epoch = self.epoch(session);
        let writer = session
            .broker
            .shard_writer(&self.name.group, self.name.number, epoch);
        let mut values = session
            .config
            .values()
            .with_shard(&self.name, epoch)
            .with("settings", session.group_settings.of(&self.name.group))
            .with("session", session.broker.session_fence())
            .with("shard_fence", writer.shard_fence());
        if let Some(port) = &*self.port.borrow() {
            values = values
                .with("port", port.number)
                .with("address", port.address.as_str());
        }
        match goal {
            Goal::Lead {
                in_sync,
                may_commit,
                min_followers,
                ..
            } => {
                if let Some(count) = min_followers {
                    values = values.with("min_followers", *count);
                }
                values
                    .with("may_commit", *may_commit)
                    .with("in_sync", in_sync.clone())
            }
            Goal::Follow { leader, .. } => values.with("leader", leader.as_str()),
            Goal::Stop => values,
        }
    }

    pub fn tell(&self, session: &Session, event: ShardEvent) {
        session.handle(Event::Shard(self.name.clone(), event));
    }

    pub async fn run(&self, session: &Session, task: Task) -> Outcome {
        let config = &session.config;
        let result = match task {
            Task::Hook { kind, goal, limit } => {
                return self
                    .run_hook(session, kind, &self.values(session, &goal), limit)
                    .await;
            }
            Task::Offline { step, goal } => {
                let values = self
                    .values(session, &goal)
                    .with("step", step.to_string())
                    .with("leader", goal.leader());
                return self
                    .run_hook(
                        session,
                        Kind::Offline,
                        &values,
                        config.timing.deadline(Kind::Offline),
                    )
                    .await;
            }
            Task::StopProgram {
                limit,
                ends_leadership,
            } => {
                let grace = Grace {
                    idle: limit,
                    // A successor is waiting.
                    saving: if ends_leadership {
                        limit
                    } else {
                        config.timing.restart_after
                    },
                };
                let has_exited = session.program.stop(config, grace).await;
                if ends_leadership {
                    self.kill_daemons().await;
                }
                has_exited.then_some(()).ok_or_else(String::new)
            }
            Task::StartProgram { step } => restart_program(session, step).await,
            Task::StartProcess => self
                .start_process(session)
                .await
                .map_err(|error| Ending::NotStarted(error).to_string()),
            Task::StopProcess => {
                if let Some(process) = self.process.take()
                    && !process.terminate(config.timing.stop).await
                {
                    log::error!(
                        "{}: killed the program, which did not exit after SIGTERM",
                        self.name
                    );
                }
                Ok(())
            }
            Task::CheckEmpty(position) => {
                let mark = session.records.empty_mark(position);
                mark.exists().then_some(()).ok_or_else(|| {
                    format!(
                        ". If it is empty already, create the file {}",
                        mark.display()
                    )
                })
            }
            Task::CheckRemoved(record) => {
                let stray = ShardLogEnd {
                    shard: Some(record.id()),
                    leader_epoch: self.epoch(session),
                    ..ShardLogEnd::default()
                };
                let removed = session.broker.removed_replicas(&[stray]).await;
                removed
                    .is_ok_and(|removed| !removed.is_empty())
                    .then_some(())
                    .ok_or_else(String::new)
            }
            Task::Store(record) => session.records.add(&record).await,
            Task::Forget(record, position) => session.records.remove(&record, position).await,
        };
        result.map_or_else(Outcome::Failed, |()| Outcome::Succeeded)
    }

    async fn run_hook(
        &self,
        session: &Session,
        kind: Kind,
        values: &Values,
        limit: Duration,
    ) -> Outcome {
        let mut call = Call::new(&session.config, kind, values);
        call.limit = limit;
        call.progress = Some(&self.progress);
        call.daemons = matches!(kind, Kind::Lead | Kind::Follow).then_some(&self.daemons);
        if kind == Kind::Lead {
            call.lease = Some(&session.lease);
            if let Some(program) = session.program.running() {
                session.lease.bind(&program.link, true);
            }
            // What `follow` has started may be about to lead.
            for daemon in self.daemons.borrow().iter() {
                session.lease.bind(&daemon.link, true);
            }
        }
        let mut is_cut_off = self.is_cut_off.subscribe();
        let result = call
            .run_until(async { drop(is_cut_off.wait_for(|is_cut_off| *is_cut_off).await) })
            .await;
        self.progress.take();
        if kind == Kind::Stop && result.is_ok() {
            self.kill_daemons().await;
        }
        result.map_or_else(Outcome::HookFailed, |_| Outcome::Succeeded)
    }

    async fn start_process(&self, session: &Session) -> Result<(), String> {
        let config = &session.config;
        self.process.take();
        session.broker_config.first_write().await;
        session.group_settings.written().await;
        if let Some(ports) = &config.ports {
            let port = ports.take(&config.cluster, &self.name, self.port.take())?;
            self.port.replace(Some(port));
        }
        let values = self.values(session, &Goal::Stop);
        let guard = guarded::command(
            config,
            config.shard_command().unwrap_or_default(),
            &values,
            None,
        );
        let process = Guarded::start(guard, Some(&session.lease))
            .await
            .map_err(|error| error.to_string())?;
        self.process.replace(Some(Rc::new(process)));
        Ok(())
    }

    /// Tells the core if the shard's own process ends without having been stopped.
    pub async fn watch_process(&self, session: &Session) {
        let Some(process) = self.process.borrow().clone() else {
            return;
        };
        let ending = process.ended().await;
        let current = self
            .process
            .borrow_mut()
            .take_if(|current| Rc::ptr_eq(current, &process));
        if current.is_some() {
            self.tell(session, ShardEvent::ProcessEnded(ending.to_string()));
        }
    }

    /// Keeps running the `ready` hook.
    pub async fn probe(&self, session: &Session) {
        loop {
            let turn = session.pacer(Kind::Ready).turn().await;
            let started = clock::now();
            let call = Call::new(
                &session.config,
                Kind::Ready,
                &self.values(session, &Goal::Stop),
            );
            let result = turn
                .run(call.run())
                .await
                .map(drop)
                .map_err(|error| (started, error.to_string()));
            let factor = if result.is_ok() { READY_FACTOR } else { 1 };
            self.tell(session, ShardEvent::Probed(result));
            sleep(session.config.timing.status * factor).await;
        }
    }

    /// Returns when they are gone.
    pub async fn kill_daemons(&self) {
        for daemon in self.daemons.take() {
            daemon.kill().await;
        }
    }
}

async fn restart_program(session: &Session, step: Option<Kind>) -> Result<(), String> {
    let lease = session.core().may_lead().then_some(&session.lease);
    let result = match session.program.start(&session.config, step, lease).await {
        Err(error) => Err(format!("the program could not be started: {error}")),
        Ok(()) => tokio::select! {
            result = status::after_restart(session) => result,
            failure = session.program.ended() => Err(failure.0),
        },
    };
    session.program.is_offline.send_replace(false);
    result
}
