//! One registration: feeds the core with the assignments, the status and the time, and carries out its actions.

pub(crate) mod call;
pub(crate) mod fleet;
mod group_settings;
mod load;
pub(crate) mod program;
pub(crate) mod reports;
mod slot;
pub(crate) mod status;

use crate::config::Config;
use crate::core::{
    Action, Condition, Core, Event, Fate, Held, Level, ProgramEvent, Shard, ShardAction,
    ShardEvent, Task,
};
use crate::model::assignment::{Assignment, ShardName};
use crate::model::clock;
use crate::model::error::Failure;
use crate::model::hook::Kind;
use crate::model::sample::Sample;
use crate::system::lease::{Lease, TICK};
use crate::system::pacing::{Pacer, Turn};
use crate::system::records::Records;
use fleet::BrokerConfig;
use futures::FutureExt;
use group_settings::GroupSettings;
use placement_client::broker::Broker;
use placement_client::cluster::ShardLogEnd;
use program::Program;
use rustix::process::Pid;
use slot::Slot;
use std::cell::{Ref, RefCell};
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, SetOnce};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

/// Calls to the center about single shards that are in flight. They share a connection with the heartbeats.
const CALLS_MAX: usize = 64;
/// The pause after a pass over the shards is this many times as long as the pass, which is slow with thousands of them.
const PAUSE_FACTOR: u32 = 2;

/// What the tasks of one registration share.
#[derive(Debug)]
pub struct Session {
    pub config: Rc<Config>,
    pub records: Records,
    pub broker: Arc<Broker>,
    pub lease: Lease,
    pub program: Rc<Program>,
    /// Why the center has refused the last report on the shards.
    pub report_error: RefCell<Option<String>>,
    /// Set when the center has first answered a report on the shards.
    pub reported: SetOnce<()>,
    /// Makes the status hook run without its pause.
    pub wants_status: Notify,
    pub wants_restart: Notify,
    pub broker_config: BrokerConfig,
    pub group_settings: GroupSettings,
    pub calls: Semaphore,
    /// From then on, the core is not to be trusted.
    pub panicked: SetOnce<()>,
    this: Weak<Session>,
    core: RefCell<Core>,
    slots: RefCell<BTreeMap<ShardName, Entry>>,
    /// `None` once the session is closed.
    tasks: RefCell<Option<JoinSet<()>>>,
    end: SetOnce<(Fate, Failure)>,
    pacers: [Pacer; Kind::COUNT],
}

/// A shard's slot, and the tasks that end with it.
#[derive(Debug)]
struct Entry {
    slot: Rc<Slot>,
    _reports: Owned,
    queued: Owned,
    probe: Owned,
}

/// Aborts a task when it is dropped.
#[derive(Debug, Default)]
struct Owned(Option<AbortHandle>);

impl Drop for Owned {
    fn drop(&mut self) {
        self.0.iter().for_each(AbortHandle::abort);
    }
}

impl Session {
    /// `held` are the shards that the program has from earlier registrations. The session has to be
    /// [closed](Session::close), because its tasks refer to it.
    pub fn start(
        config: Rc<Config>,
        records: Records,
        broker: Broker,
        program: Rc<Program>,
        sample: Sample,
        held: Vec<Held>,
    ) -> std::io::Result<Rc<Session>> {
        let lease = Lease::new(broker.lease());
        let broker = Arc::new(broker);
        lease.start_forwarding(&broker)?;
        Ok(Rc::new_cyclic(|this| Session {
            this: this.clone(),
            core: RefCell::new(Core::new(
                config.settings(),
                broker.member(),
                sample,
                held,
                clock::now(),
            )),
            config,
            records,
            lease,
            broker,
            program,
            report_error: RefCell::default(),
            reported: SetOnce::new(),
            wants_status: Notify::new(),
            calls: Semaphore::new(CALLS_MAX),
            slots: RefCell::default(),
            tasks: RefCell::new(Some(JoinSet::new())),
            end: SetOnce::new(),
            panicked: SetOnce::new(),
            wants_restart: Notify::new(),
            broker_config: BrokerConfig::default(),
            group_settings: GroupSettings::default(),
            pacers: Default::default(),
        }))
    }

    /// Drives the program until the registration fails.
    pub async fn serve(&self) -> (Fate, Failure) {
        tokio::select! {
            biased;
            failure = self.program.while_online(|| self.program.ended()) => (Fate::Kill, failure),
            end = self.end.wait() => end.clone(),
            never = self.tick() => never,
            never = Box::pin(self.follow_center()) => never,
            never = Box::pin(status::watch(self)) => never,
            never = Box::pin(reports::states(self)) => never,
            never = Box::pin(reports::log_ends(self)) => never,
            never = Box::pin(load::report(self)) => never,
            never = Box::pin(fleet::apply_config(self)) => never,
            never = Box::pin(group_settings::deliver(self)) => never,
            never = Box::pin(fleet::obey(self)) => never,
        }
    }

    /// Ends the tasks, and kills the processes of the shards.
    pub async fn close(&self) {
        if let Some(mut tasks) = self.tasks.take() {
            tasks.shutdown().await;
        }
        self.handle(Event::Program(ProgramEvent::GivenUp));
        self.kill_daemons().await;
        self.slots.take();
    }

    async fn tick(&self) -> ! {
        loop {
            let started = Instant::now();
            if self
                .program
                .running()
                .is_some_and(|program| program.take_lease_notice())
            {
                self.handle(Event::Program(ProgramEvent::LeaseEnded));
            }
            self.lease.offer_failsafe(self.core().failsafe_until());
            self.handle(Event::Tick);
            self.instruct_guard();
            self.broker
                .acted_on(self.core().applied_revision(), self.broker_config.applied());
            if let Some(tasks) = &mut *self.tasks.borrow_mut() {
                while tasks.try_join_next().is_some() {}
            }
            sleep(TICK.max(PAUSE_FACTOR * started.elapsed())).await;
        }
    }

    async fn follow_center(&self) -> ! {
        let mut view = self.broker.follow();
        let me = self.broker.member();
        let error = loop {
            let pause = match view.changed().await {
                Err(error) => break error,
                // A member that lags shows a state from before this registration.
                Ok(layout) if layout.revision < me.epoch => Duration::ZERO,
                Ok(layout) => {
                    let started = Instant::now();
                    self.broker_config.update(&layout, me.node);
                    self.group_settings.update(&layout);
                    self.config.copy_rate.set(if layout.are_moves_paused() {
                        Some(0)
                    } else {
                        layout.copy_rate(me.node)
                    });
                    self.handle(Event::Assigned {
                        revision: layout.revision,
                        assignments: Assignment::all(&layout, me),
                        groups: layout.groups.keys().copied().collect(),
                    });
                    PAUSE_FACTOR * started.elapsed()
                }
            };
            sleep(pause).await;
        };
        self.handle(Event::Program(ProgramEvent::Failed(Failure(
            error.to_string(),
        ))));
        std::future::pending().await
    }

    pub fn core(&self) -> Ref<'_, Core> {
        self.core.borrow()
    }

    /// Passes an event to the core, and starts what follows from it.
    pub fn handle(&self, event: Event) {
        self.handle_with(event, None);
    }

    /// The first task that follows from the event runs in `turn`.
    fn handle_with(&self, event: Event, mut turn: Option<Turn>) {
        if self.panicked.initialized() {
            return;
        }
        self.core
            .borrow_mut()
            .handle(event, clock::now(), self.lease.state());
        let actions = self.core.borrow_mut().take_actions();
        for action in actions {
            match action {
                Action::Shard(name, action) => self.act_on_shard(name, action, &mut turn),
                Action::WantStatus => self.wants_status.notify_one(),
                Action::Freeze => drop(self.spawn(async |session| session.freeze().await)),
                Action::Thaw => {
                    self.instruct_guard();
                    self.program
                        .running()
                        .inspect(|program| program.link.thaw());
                }
                Action::Terminate => drop(
                    self.program
                        .running()
                        .inspect(|program| program.link.terminate()),
                ),
                Action::End(fate, failure) => drop(self.end.set((fate, failure))),
                Action::Log(Level::Info, text) => log::info!("{text}"),
                Action::Log(Level::Warn, text) => log::warn!("{text}"),
                Action::Log(Level::Error, text) => log::error!("{text}"),
            }
        }
    }

    fn act_on_shard(&self, name: ShardName, action: ShardAction, turn: &mut Option<Turn>) {
        let mut slots = self.slots.borrow_mut();
        let entry = slots.entry(name.clone()).or_insert_with_key(|name| {
            let name = name.clone();
            Entry {
                slot: Rc::new(Slot::new(name.clone())),
                _reports: Owned(
                    self.spawn(async move |session| reports::as_leader(session, &name).await),
                ),
                queued: Owned::default(),
                probe: Owned::default(),
            }
        });
        let slot = entry.slot.clone();
        match action {
            ShardAction::Close => drop(slots.remove(&name)),
            ShardAction::Queue(kind) => {
                entry.queued = Owned(self.spawn(async move |session| {
                    let turn = session.pacer(kind).turn().await;
                    session.handle_with(Event::Shard(name, ShardEvent::Turn(kind)), Some(turn));
                }));
            }
            ShardAction::Start(task) => {
                let turn = turn.take().unwrap_or_default();
                slot.set_cut_off(false);
                self.spawn(async move |session| {
                    let starts_process = matches!(task, Task::StartProcess);
                    let outcome = turn.run(Box::pin(slot.run(session, task))).await;
                    slot.tell(session, ShardEvent::Done(outcome));
                    if starts_process {
                        slot.watch_process(session).await;
                    }
                });
            }
            ShardAction::CutOff => slot.set_cut_off(true),
            ShardAction::Probe(true) => {
                entry.probe = Owned(self.spawn(async move |session| slot.probe(session).await))
            }
            ShardAction::Probe(false) => entry.probe = Owned::default(),
        }
    }

    pub fn spawn(&self, work: impl AsyncFnOnce(&Session) + 'static) -> Option<AbortHandle> {
        let session = self.this.upgrade()?;
        let task = async move {
            #[cfg(debug_assertions)]
            let work = async |session: &Session| {
                // The only way for a test to cause a panic.
                let trigger = std::env::var_os("PLACEMENT_TEST_PANIC_FILE");
                assert!(trigger.is_none_or(|path| std::fs::remove_file(path).is_err()));
                work(session).await;
            };
            if AssertUnwindSafe(work(&session))
                .catch_unwind()
                .await
                .is_err()
            {
                let _ = session.panicked.set(());
            }
        };
        Some(self.tasks.borrow_mut().as_mut()?.spawn_local(task))
    }

    async fn freeze(&self) {
        if let Some(program) = self.program.running() {
            program.freeze().await;
        }
        self.kill_daemons().await;
        self.handle(Event::Program(ProgramEvent::Frozen));
    }

    async fn kill_daemons(&self) {
        let slots: Vec<Rc<Slot>> = self
            .slots
            .borrow()
            .values()
            .map(|entry| entry.slot.clone())
            .collect();
        for slot in slots {
            slot.kill_daemons().await;
        }
    }

    /// Tells the program's guard what to do when the lease ends. A program that leads nothing outlives the lease.
    pub fn instruct_guard(&self) {
        if let Some(program) = self.program.running() {
            let core = self.core();
            program.link.set_spared(core.is_volatile());
            self.lease.bind(&program.link, core.may_lead());
        }
    }

    pub fn pacer(&self, kind: Kind) -> &Pacer {
        &self.pacers[kind as usize]
    }

    pub fn names(&self) -> Vec<String> {
        self.core()
            .shards()
            .map(|shard| shard.name.to_string())
            .collect()
    }

    /// The guard of each shard's own process.
    pub fn guards(&self) -> Vec<(ShardName, Pid)> {
        let slots = self.slots.borrow();
        slots
            .iter()
            .filter_map(|(name, entry)| Some((name.clone(), entry.slot.guard()?)))
            .collect()
    }

    /// See [`Core::log_ends`].
    pub fn log_ends(&self) -> Vec<ShardLogEnd> {
        self.core.borrow_mut().log_ends()
    }

    /// The condition of a shard with its cause or progress, and the address of its own process.
    pub fn describe(&self, shard: &Shard) -> ((Condition, String), Option<String>) {
        let slots = self.slots.borrow();
        let slot = slots.get(&shard.name).map(|entry| &entry.slot);
        let address = slot.and_then(|slot| slot.address());
        let condition = self
            .core()
            .condition(shard, &slot.map(|slot| slot.progress()).unwrap_or_default());
        match &*self.report_error.borrow() {
            Some(refusal) if address.is_some() && condition.0 <= Condition::Starting => (
                (
                    Condition::Starting,
                    format!("its address is not published: {refusal}"),
                ),
                address,
            ),
            _ => (condition, address),
        }
    }
}
