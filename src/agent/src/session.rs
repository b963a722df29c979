//! One registration, which lasts no longer than one run of the program: hands the center's assignments to the shards'
//! tasks, watches the lease and the program's status, and acknowledges changes.

use crate::assignment::{Assignment, ShardName};
use crate::backoff::Backoff;
use crate::config::Config;
use crate::error::Failure;
use crate::guard::Guarded;
use crate::lease::Lease;
use crate::records::{Record, Records};
use crate::slot::Slot;
use crate::status::{self, Sample};
use crate::{load, shard};
use placement_client::broker::Broker;
use placement_client::cluster::Layout;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Interval between readings of the lease, which signals no changes.
pub const TICK: Duration = Duration::from_millis(20);
/// Hooks that run at once, so that a failover of many shards does not swamp the machine. Stepping down never waits.
const HOOKS_MAX: usize = 16;

/// The tasks of the shards.
pub type Tasks = JoinSet<Result<(), Failure>>;

/// What the tasks of one registration share.
#[derive(Debug)]
pub struct Session {
    pub config: Rc<Config>,
    pub records: Records,
    pub broker: Broker,
    pub lease: Lease,
    /// The supervised program, unless there is one per shard or none.
    pub program: Option<Rc<Guarded>>,
    /// The latest output of the status hook.
    pub status: watch::Sender<Rc<Sample>>,
    pub slots: RefCell<BTreeMap<ShardName, Rc<Slot>>>,
    pub hook_permits: Semaphore,
}

impl Session {
    pub fn new(
        config: Rc<Config>,
        records: Records,
        broker: Broker,
        program: Option<Rc<Guarded>>,
        sample: Sample,
    ) -> Rc<Session> {
        Rc::new(Session {
            config,
            records,
            lease: Lease::new(broker.lease()),
            broker,
            program,
            status: watch::Sender::new(Rc::new(sample)),
            slots: RefCell::default(),
            hook_permits: Semaphore::new(HOOKS_MAX),
        })
    }

    /// Drives the program until it fails. `held` are the shards that it has from earlier runs, all stopped.
    pub async fn serve(self: &Rc<Self>, tasks: &mut Tasks, held: Vec<Record>) -> Failure {
        let program_ended = async { Some(self.program.as_ref()?.ended().await) };
        tokio::select! {
            biased;
            Some(reason) = program_ended => Failure(format!("the program {reason}")),
            failure = self.follow_center(tasks, held) => failure,
            failure = self.watch_status() => failure,
            never = load::report(self) => match never {},
        }
    }

    async fn follow_center(self: &Rc<Self>, tasks: &mut Tasks, held: Vec<Record>) -> Failure {
        let mut view = self.broker.follow();
        let mut held = Some(held);
        let mut acknowledgement = (0, 0);
        loop {
            tokio::select! {
                layout = view.changed() => match layout {
                    Err(error) => return Failure(error.to_string()),
                    // A member that lags shows a state from before this registration.
                    Ok(layout) if layout.revision < self.broker.member().epoch => {}
                    Ok(layout) => {
                        self.assign(&layout, held.take().unwrap_or_default(), tasks);
                        acknowledgement = (layout.revision, layout.config_version());
                    }
                },
                Some(ended) = tasks.join_next() => match ended {
                    Ok(Ok(())) => {}
                    Ok(Err(failure)) => return failure,
                    Err(error) => return Failure(format!("internal error: {error}")),
                },
                () = sleep(TICK) => {}
            }
            self.set_deadlines();
            if !self.slots.borrow().values().any(|it| it.blocks_successor()) {
                self.broker.acted_on(acknowledgement.0, acknowledgement.1);
            }
        }
    }

    /// Gives every shard its assignment, and starts the tasks of new ones and of those in `held`.
    fn assign(self: &Rc<Self>, layout: &Layout, held: Vec<Record>, tasks: &mut Tasks) {
        let mut assignments = Assignment::all(layout, self.broker.member());
        let mut slots = self.slots.borrow_mut();
        let held = held.into_iter().map(|it| (it.name.clone(), Some(it)));
        for (name, record) in held.chain(assignments.keys().map(|name| (name.clone(), None))) {
            slots.entry(name.clone()).or_insert_with(|| {
                let slot = Rc::new(Slot::new(name));
                tasks.spawn_local(shard::run(self.clone(), slot.clone(), record));
                slot
            });
        }
        for (name, slot) in slots.iter() {
            let assignment = assignments.remove(name);
            if *slot.assignment.borrow() != assignment {
                slot.assignment.send_replace(assignment);
            }
        }
    }

    /// Tells the guards when the lease ends. A program that leads nothing outlives the lease.
    pub fn set_deadlines(&self) {
        let deadline = self.lease.deadline();
        let slots = self.slots.borrow();
        if let Some(program) = &self.program {
            let may_lead = slots.values().any(|slot| slot.may_lead.get().is_some());
            program.set_deadline(may_lead.then_some(deadline));
        }
        for slot in slots.values() {
            if let Some(process) = &*slot.process.borrow() {
                process.set_deadline(Some(deadline));
            }
        }
    }

    /// Runs the status hook until it has failed for too long, or shows that the program has restarted.
    async fn watch_status(&self) -> Failure {
        let timing = &self.config.timing;
        loop {
            sleep(timing.status).await;
            let sample = match self.sample_with_retries().await {
                Ok(sample) => sample,
                Err(failure) => return failure,
            };
            if sample.status.instance != self.status.borrow().status.instance {
                return Failure("the status hook reports another instance of the program".into());
            }
            if let Some(load) = sample.status.load {
                self.broker.busy(load.into());
            }
            self.status.send_replace(Rc::new(sample));
        }
    }

    async fn sample_with_retries(&self) -> Result<Sample, Failure> {
        let timing = &self.config.timing;
        let (deadline, mut backoff) = (Instant::now() + timing.failure, Backoff::short());
        let mut limit = timing.hook;
        let mut first_error = None;
        loop {
            let names = self
                .slots
                .borrow()
                .keys()
                .map(|it| it.to_string())
                .collect();
            let error = match status::sample(&self.config, names, limit).await {
                Ok(sample) => return Ok(sample),
                Err(error) => error,
            };
            let first_error = first_error.get_or_insert_with(|| {
                log::error!("{error}");
                error.to_string()
            });
            sleep(backoff.next_delay().min(deadline - Instant::now())).await;
            limit = timing.hook.min(deadline - Instant::now());
            if limit.is_zero() {
                let time = timing.failure.as_millis();
                return Err(Failure(format!("no status for {time} ms: {first_error}")));
            }
        }
    }

    /// Stops leading every shard, after the shards' tasks have ended.
    ///
    /// # Errors
    /// The program may still lead one.
    pub async fn step_down(&self) -> Result<(), Failure> {
        let mut stopping = Tasks::new();
        for slot in self.slots.borrow().values() {
            if slot.may_lead.get().is_some() {
                let (slot, config) = (slot.clone(), self.config.clone());
                stopping.spawn_local(async move { slot.step_down(&config).await });
            }
        }
        let results = stopping.join_all().await;
        self.set_deadlines();
        results.into_iter().collect()
    }

    /// Acknowledges every change. Only for a program that has stopped and is told nothing more.
    pub async fn acknowledge_all(&self) {
        let mut view = self.broker.follow();
        while let Ok(layout) = view.changed().await {
            self.broker
                .acted_on(layout.revision, layout.config_version());
        }
    }
}
