//! One registration, which ends when the program fails: hands the center's assignments to the shards' tasks, and
//! acknowledges changes.

use crate::assignment::{Assignment, ShardName};
use crate::config::Config;
use crate::error::Failure;
use crate::hook::Kind;
use crate::lease::{Lease, TICK};
use crate::load;
use crate::log_ends;
use crate::pacing::Pacer;
use crate::program::Program;
use crate::readiness::{self, Condition};
use crate::records::Records;
use crate::shard::{self, Held};
use crate::slot::{Role, Slot};
use crate::status::{self, Sample};
use futures::future::join_all;
use placement_client::broker::Broker;
use placement_client::cluster::Layout;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Calls to the center about single shards that are in flight. They share a connection with the heartbeats.
const CALLS_MAX: usize = 64;

/// The tasks of the shards.
pub type Tasks = JoinSet<Result<(), Failure>>;

/// What the tasks of one registration share.
#[derive(Debug)]
pub struct Session {
    pub config: Rc<Config>,
    pub records: Records,
    pub broker: Arc<Broker>,
    pub lease: Lease,
    pub program: Rc<Program>,
    /// The latest output of the status hook, and why there is no newer one.
    pub status: watch::Sender<Rc<Sample>>,
    pub status_error: RefCell<Option<String>>,
    /// Why the center has refused the last report on the shards.
    pub report_error: RefCell<Option<String>>,
    /// Makes the status hook run without its pause.
    pub wants_status: Notify,
    pub slots: RefCell<BTreeMap<ShardName, Rc<Slot>>>,
    /// The revision of the slots' assignments.
    pub revision: Cell<u64>,
    /// Whether the center should compare positions: the program has reported one as a follower.
    pub is_asynchronous: Cell<bool>,
    pub calls: Semaphore,
    pacers: [Pacer; Kind::COUNT],
}

impl Session {
    pub fn start(
        config: Rc<Config>,
        records: Records,
        broker: Broker,
        program: Rc<Program>,
        sample: Sample,
    ) -> std::io::Result<Rc<Session>> {
        let (lease, broker) = (Lease::new(broker.lease()), Arc::new(broker));
        lease.start_forwarding(&broker)?;
        Ok(Rc::new(Session {
            config,
            records,
            lease,
            broker,
            program,
            status: watch::Sender::new(Rc::new(sample)),
            status_error: RefCell::default(),
            report_error: RefCell::default(),
            wants_status: Notify::new(),
            slots: RefCell::default(),
            revision: Cell::default(),
            is_asynchronous: Cell::default(),
            calls: Semaphore::new(CALLS_MAX),
            pacers: Default::default(),
        }))
    }

    /// Drives the program until it fails. `held` are the shards that it has from earlier runs.
    pub async fn serve(self: &Rc<Self>, tasks: &mut Tasks, held: Vec<Held>) -> Failure {
        tokio::select! {
            biased;
            failure = self.program.while_online(|| self.program.ended()) => failure,
            failure = Box::pin(status::watch(self)) => failure,
            never = Box::pin(readiness::report(self)) => match never {},
            never = Box::pin(log_ends::report(self)) => match never {},
            never = Box::pin(load::report(self)) => match never {},
            failure = self.follow_center(tasks, held) => failure,
        }
    }

    async fn follow_center(self: &Rc<Self>, tasks: &mut Tasks, mut held: Vec<Held>) -> Failure {
        let mut view = self.broker.follow();
        let (mut config_version, mut pause) = (0, Duration::ZERO);
        loop {
            // With thousands of shards a layout takes long, and a burst of changes must leave time for their tasks.
            sleep(std::mem::take(&mut pause)).await;
            tokio::select! {
                layout = view.changed() => match layout {
                    Err(error) => return Failure(error.to_string()),
                    // A member that lags shows a state from before this registration.
                    Ok(layout) if layout.revision < self.broker.member().epoch => {}
                    Ok(layout) => {
                        let started = Instant::now();
                        self.assign(&layout, std::mem::take(&mut held), tasks);
                        (config_version, pause) = (layout.config_version(), 2 * started.elapsed());
                    }
                },
                () = sleep(TICK) => {}
            }
            while let Some(ended) = tasks.try_join_next() {
                match ended {
                    Ok(Ok(())) => {}
                    Ok(Err(failure)) => return failure,
                    Err(error) => return Failure(format!("internal error: {error}")),
                }
            }
            self.bind_program(self.may_lead());
            self.broker
                .acted_on(self.applied_revision(), config_version);
        }
    }

    /// Gives every shard its assignment, and starts the tasks of new ones and of those in `held`.
    fn assign(self: &Rc<Self>, layout: &Layout, held: Vec<Held>, tasks: &mut Tasks) {
        let mut assignments = Assignment::all(layout, self.broker.member());
        let mut slots = self.slots.borrow_mut();
        let held = held
            .into_iter()
            .map(|it| (it.record.name.clone(), Some(it)));
        for (name, held) in held.chain(assignments.keys().map(|name| (name.clone(), None))) {
            slots.entry(name).or_insert_with_key(|name| {
                let slot = Rc::new(Slot::new(name.clone()));
                slot.id.set(held.as_ref().map(|it| it.record.id()));
                let lacks_group = slot
                    .id
                    .get()
                    .is_some_and(|id| !layout.groups.contains_key(&id.group));
                tasks.spawn_local(shard::run(self.clone(), slot.clone(), held, lacks_group));
                slot
            });
        }
        let before = self.revision.replace(layout.revision);
        for (name, slot) in slots.iter() {
            let assignment = assignments.remove(name);
            if slot.assignment.borrow().as_deref() != assignment.as_ref() {
                let earlier = slot.deposed.get().filter(|_| slot.blocks_successor());
                slot.assignment.send_replace(assignment.map(Rc::new));
                slot.deposed.set(
                    slot.blocks_successor()
                        .then(|| earlier.unwrap_or((before, Instant::now()))),
                );
            }
        }
    }

    /// The revision up to which every shard that was taken away has stopped.
    fn applied_revision(&self) -> u64 {
        let slots = self.slots.borrow();
        let pending = slots
            .values()
            .filter_map(|slot| slot.deposed.get().filter(|_| slot.blocks_successor()));
        pending.fold(self.revision.get(), |applied, (before, _)| {
            applied.min(before)
        })
    }

    /// Sets whether the program is killed when the lease ends. One that leads nothing outlives the lease.
    pub fn bind_program(&self, may_lead: bool) {
        if let Some(program) = self.program.running() {
            self.lease.bind(&program.link, may_lead);
        }
    }

    pub fn pacer(&self, kind: Kind) -> &Pacer {
        &self.pacers[kind as usize]
    }

    pub fn names(&self) -> Vec<String> {
        self.slots
            .borrow()
            .keys()
            .map(|it| it.to_string())
            .collect()
    }

    pub fn may_lead(&self) -> bool {
        self.slots
            .borrow()
            .values()
            .any(|slot| slot.may_lead.get().is_some())
    }

    /// Whether the program has replicas, and no shard depends on it as its leader.
    pub fn only_follows(&self) -> bool {
        let slots = self.slots.borrow();
        !slots.is_empty() && !self.may_lead() && !slots.values().any(|it| it.should_lead())
    }

    /// Whether `holds` is true of another shard.
    pub fn any_other(&self, slot: &Slot, holds: impl Fn(&Slot) -> bool) -> bool {
        self.slots
            .borrow()
            .values()
            .any(|it| it.name != slot.name && holds(it))
    }

    /// Whether killing the program would cost another shard a leader that works.
    pub fn leads_other_than(&self, slot: &Slot) -> bool {
        self.lease.allows_leading()
            && self.any_other(slot, |it| {
                it.should_lead() && it.condition.get().0 < Condition::Failing
            })
    }

    /// Stops the program for one shard's hook, with SIGKILL after `limit`.
    ///
    /// # Errors
    /// The registration cannot go on: other shards have lost their roles, or a replica in the ISR may have lost data.
    pub async fn go_offline(&self, slot: &Slot, limit: Duration) -> Result<(), Failure> {
        if self.any_other(slot, |it| {
            it.role.get() != Role::Stopped || it.may_lead.get().is_some()
        }) {
            return Err(Failure(
                "a hook needs the program stopped, but it has other shards".to_owned(),
            ));
        }
        log::info!("{}: stopping the program", slot.name);
        match self.program.stop(limit).await || self.config.durable {
            true => Ok(()),
            false => Err(Failure(
                "the program was killed, and may have lost data".to_owned(),
            )),
        }
    }

    /// Stops leading every shard, after the shards' tasks have ended.
    ///
    /// # Errors
    /// The program may still lead one.
    pub async fn step_down(&self) -> Result<(), Failure> {
        let slots: Vec<Rc<Slot>> = self.slots.borrow().values().cloned().collect();
        let led = slots.iter().filter(|slot| slot.may_lead.get().is_some());
        let stopping =
            led.map(async |slot| slot.step_down(self).await.map_err(|it| it.of(&slot.name)));
        join_all(stopping).await.into_iter().collect()
    }

    /// Acknowledges every change. Only for a program that has stopped and is told nothing more.
    pub async fn acknowledge_all(&self) {
        let mut view = self.broker.follow();
        while let Ok(layout) = view.changed().await {
            self.broker
                .acted_on(layout.revision, layout.config_version());
            log_ends::report_none(self, &layout).await;
        }
    }
}
