//! Brokers with their disks, a network that loses, delays and repeats messages, and clients.

use std::collections::BTreeMap;

use bytes::Bytes;
use mutants::mutant;
use placement_client::cluster::{IsrMember, Layout};
use placement_model::entity::{BrokerId, Policy};
use placement_model::{Command, NewGroup, Reply};
use test_random::Random;

use super::Checked;
use super::center::{CLUSTER, Center, GROUP, session};
use super::checks::History;
use super::digest::Digest;
use super::disk::Disk;
use super::pressure::Pressure;
use super::signals::Signals;
use crate::clock::Reference;
use crate::core::{
    Beat, Cleaning, Core, Event, Lane, Link, Message, Read, Reader, Report, Verdict,
};
use crate::{Error, ShardId, SyncJob};

pub(super) const BROKERS: u32 = 5;
pub(super) const SHARDS: u32 = 3;
/// The id that stands for the center among the ends of a link.
pub(super) const CENTER: u32 = 0;
pub(super) const LOAD: u64 = 200;
pub(super) const STEP_MS: u64 = 20;
const PASS_MS: u64 = 100;
const STATUS_MS: u64 = 500;
const LAG_MS: u64 = 2_000;
const CALL_TIMEOUT_MS: u64 = 1_000;
/// The Unix time at which a run begins.
const ORIGIN_MS: u64 = 1 << 40;

#[derive(Default)]
pub(super) struct Machine {
    pub(super) disk: Disk,
    pub(super) process: Option<Process>,
    /// The broker is paused or dead until this time.
    pub(super) resumes_ms: u64,
    /// The broker has lost its disk, which the center does not know yet.
    pub(super) is_wiped: bool,
    /// The host does not respond until the broker resumes.
    pub(super) is_dark: bool,
    pub(super) sync_ms: u64,
}

pub(super) struct WrongClock {
    pub(super) offset_ms: i64,
    pub(super) until_ms: u64,
}

pub(super) struct Process {
    pub(super) member: IsrMember,
    pub(super) core: Core,
    /// When the process began to shut down.
    pub(super) stopping_ms: Option<u64>,
    started_ms: u64,
    reference: Reference,
    pub(super) lease_end_ms: u64,
    /// Whether the center has ended the lease, or has granted none yet.
    pub(super) is_lease_withdrawn: bool,
    /// Whether the center has said that the registration has ended.
    pub(super) has_ended: bool,
    pub(super) answers: super::outages::HeldAnswers,
    sent_revision: u64,
    layout: Box<Layout>,
    sync: Option<(u64, SyncJob)>,
    /// The process's inputs, by the time of their arrival.
    inbox: BTreeMap<(u64, u64), Input>,
    appends: BTreeMap<u64, Append>,
    pub(super) batches: super::producers::Pending,
    pub(super) appliers: BTreeMap<u32, super::states::Running>,
    /// Until when each lane is busy sending.
    lanes: BTreeMap<(Link, Lane), u64>,
}

struct Append {
    shard: u32,
    values: Vec<Bytes>,
    began_ms: u64,
}

pub(super) enum Input {
    Beat(IsrMember, Beat),
    Message(IsrMember, Message),
    Layout(Box<Layout>),
    Verdict(Report, Verdict),
    Read(Read),
    Cleaning(Cleaning),
}

pub(super) struct World {
    pub(super) center: Center,
    pub(super) machines: BTreeMap<u32, Machine>,
    pub(super) history: History,
    pub(super) random: Random,
    pub(super) trace: Vec<String>,
    pub(super) digest: Digest,
    /// Until when messages from one end to another are lost.
    pub(super) cuts: BTreeMap<(u32, u32), u64>,
    /// A broker that accepts no connections, although the connections that it opens work.
    pub(super) firewalled: Option<u32>,
    /// The wrong wall clocks of the brokers and the center.
    pub(super) wrong_clocks: BTreeMap<u32, WrongClock>,
    /// How many of a thousand messages are lost, how many are late, and how many are repeated.
    pub(super) noise: u64,
    /// The chance in a thousand that a broker gets an append in a step.
    pub(super) load: u64,
    /// Whether brokers report the states of their shards, which is optional for an application that drives the core.
    pub(super) reports_shards: bool,
    pub(super) value_bytes: usize,
    pub(super) is_elastic: bool,
    pub(super) pressure: Pressure,
    pub(super) producers: super::producers::Producers,
    pub(super) states: super::states::States,
    pub(super) has_large_records: bool,
    pub(super) elastic: super::elastic::Elastic,
    pub(super) outages: super::outages::Outages,
    pub(super) crashes: super::crashes::Crashes,
    pub(super) relays: super::relays::Relays,
    pub(super) compactions: super::compaction::Compactions,
    pub(super) signals: Signals,
    pub(super) versions: super::versions::Versions,
    pub(super) silences: super::silences::Silences,
    pub(super) sites: super::sites::Sites,
    /// Reports whose caller has given up, each with the time at which it reaches the center.
    pub(super) late_reports: Vec<(u64, IsrMember, Report)>,
    pub(super) serial: u64,
}

impl World {
    pub(super) fn new(seed: u64) -> World {
        broker_log::mutation::HAS_SMALL_TABLES.set(true);
        World {
            center: Center::new(),
            machines: (1..=BROKERS)
                .map(|node| (node, Machine::default()))
                .collect(),
            history: History::default(),
            random: Random::scrambled(seed),
            trace: Vec::new(),
            digest: Digest::default(),
            cuts: BTreeMap::new(),
            firewalled: None,
            wrong_clocks: BTreeMap::new(),
            noise: 0,
            load: LOAD,
            reports_shards: true,
            value_bytes: 0,
            is_elastic: false,
            pressure: Pressure::default(),
            producers: Default::default(),
            states: Default::default(),
            has_large_records: false,
            elastic: Default::default(),
            outages: Default::default(),
            crashes: Default::default(),
            relays: Default::default(),
            compactions: Default::default(),
            signals: Signals::Drawn(Random::scrambled(!seed)),
            silences: Default::default(),
            versions: Default::default(),
            sites: Default::default(),
            late_reports: Vec::new(),
            serial: 0,
        }
    }

    /// Starts the brokers, and creates the group on the first three.
    pub(super) fn begin(&mut self, min_isr: u8, retention: Option<&str>) -> Checked {
        self.run(1_000)?;
        let group = NewGroup {
            cluster: CLUSTER,
            name: "orders".to_owned(),
            shards: SHARDS,
            options: placement_model::entity::GroupOptions {
                is_elastic: self.is_elastic,
                ..Default::default()
            },
            policy: Policy {
                min_isr,
                ..Policy::default()
            },
            assignment: Some(
                (0..SHARDS)
                    .map(|shard| {
                        (0..3)
                            .map(|turn| BrokerId(1 + (shard + turn) % 3))
                            .collect()
                    })
                    .collect(),
            ),
            settings: retention
                .map(|time| ("retention".to_owned(), time.to_owned()))
                .into_iter()
                .chain(self.compactions.settings())
                .collect(),
            ..NewGroup::default()
        };
        assert_eq!(
            self.center.apply(Command::CreateGroup(group)),
            Reply::Group(GROUP)
        );
        Ok(())
    }

    pub(super) fn now(&self) -> u64 {
        self.center.0.host.now_ms
    }

    pub(super) fn wall_ms(&self, node: u32) -> u64 {
        let wrong = self
            .wrong_clocks
            .get(&node)
            .filter(|clock| self.now() < clock.until_ms);
        (ORIGIN_MS + self.now()).saturating_add_signed(wrong.map_or(0, |clock| clock.offset_ms))
    }

    pub(super) fn machine(&mut self, node: u32) -> &mut Machine {
        self.machines.get_mut(&node).expect("a broker")
    }

    pub(super) fn run(&mut self, time_ms: u64) -> Checked {
        for _ in 0..time_ms / STEP_MS {
            self.center.0.host.now_ms += STEP_MS;
            let now = self.now();
            let is_center_up = self.step_center();
            for (_, member, report) in self
                .late_reports
                .extract_if(.., |(due_ms, ..)| *due_ms <= now && is_center_up)
            {
                self.center.report(member, &report);
            }
            for node in 1..=BROKERS {
                let machine = self.machine(node);
                machine.is_dark &= now < machine.resumes_ms;
                if machine.resumes_ms <= now
                    && let Some(mut process) = self
                        .machine(node)
                        .process
                        .take()
                        .or_else(|| self.start(node))
                {
                    self.step(&mut process)?;
                    let may_stop = process.stopping_ms.is_some_and(|since| {
                        let left =
                            (!self.outages.is_active || self.reaches_center(node)).then(|| {
                                self.center
                                    .apply(Command::RequestShutdown(session(process.member)))
                            });
                        left == Some(Reply::Shutdown {
                            leaders: 0,
                            in_sync: 0,
                        }) && !process.core.is_awaited()
                            || u128::from(now - since)
                                >= crate::runtime::SHUTDOWN_TIMEOUT.as_millis()
                    });
                    if may_stop && !process.appends.is_empty() {
                        self.history.unknown.push(format!("{now}: {node} stops"));
                    }
                    self.machine(node).process = (!may_stop).then_some(process);
                }
            }
            if now.is_multiple_of(PASS_MS) && is_center_up {
                let probed = self.center.pass();
                self.answer_probes(probed);
            }
            self.step_producers()?;
            self.step_crashes();
            self.step_versions();
            self.check_electable()?;
            self.check_last_copies()?;
            self.check_compacted_states()?;
            if self.is_elastic && self.center.state().group(GROUP).is_some() {
                self.step_elastic()?;
            }
        }
        Ok(())
    }

    pub(super) fn is_cut(&self, from: u32, to: u32) -> bool {
        self.cuts.get(&(from, to)) > Some(&self.now())
            || self.outages.center_returns_ms.is_some() && [from, to].contains(&CENTER)
    }

    /// Whether a broker's request to the center would get a response.
    pub(super) fn reaches_center(&self, node: u32) -> bool {
        !self.is_cut(node, CENTER) && !self.is_cut(CENTER, node)
    }

    fn start(&mut self, node: u32) -> Option<Process> {
        if self.outages.is_active && !self.reaches_center(node) {
            return None;
        }
        let release = self.installed_release(node);
        self.announce_restart(node);
        let (is_intact, mut labels) = (!self.machines[&node].is_wiped, self.outages.labels());
        labels.others.extend(release.label());
        let Some(member) = self.center.register(node, is_intact, labels) else {
            self.note_refused_registration(node);
            return None;
        };
        self.machine(node).is_wiped = false;
        let disk = self.machine(node).disk.clone();
        // A basic log stands for an application's own driver too.
        let has_runtime = !disk.0.lock().is_basic;
        let mut core = Core::new(member, Box::new(disk), LAG_MS);
        core.set_version(release.version());
        self.versions.register(member, release);
        if has_runtime && !mutant!(ReadsInline) {
            core.read_in_background();
        }
        if has_runtime {
            core.adapt_lag();
        }
        if self.compactions.is_active && has_runtime {
            let compactor = self.compactions.compactors.entry(node).or_default();
            core.set_compactor(std::sync::Arc::new(compactor.clone()));
            // The other brokers need several passes for a log with many keys.
            if node.is_multiple_of(2) {
                core.set_scratch(crate::compaction::scratch_in_memory());
            }
        }
        if self.outages.serves_on {
            core.serve_without_center();
        }
        if self.crashes.always_confirms {
            core.always_confirm();
        }
        if self.silences.watchers.contains(&node) {
            core.watch_for_silence(super::silences::LIMIT_MS);
        }
        for follower in 1..=BROKERS {
            core.set_bulk_lane(
                Link::ToFollower(follower),
                has_runtime && !mutant!(UsesOneLane),
            );
        }
        Some(Process {
            member,
            core,
            lanes: BTreeMap::new(),
            stopping_ms: None,
            started_ms: self.now(),
            reference: Reference::default(),
            lease_end_ms: 0,
            is_lease_withdrawn: true,
            has_ended: false,
            answers: Default::default(),
            sent_revision: 0,
            layout: Box::default(),
            sync: None,
            inbox: BTreeMap::new(),
            appends: BTreeMap::new(),
            batches: Default::default(),
            appliers: BTreeMap::new(),
        })
    }

    fn arrival(&mut self, least_ms: u64) -> (u64, u64) {
        self.serial += 1;
        let delay_ms = if self.random.chance(self.noise) {
            self.random.exponential(1_500)
        } else {
            0
        };
        (self.now() + least_ms + delay_ms, self.serial)
    }

    fn step(&mut self, process: &mut Process) -> Checked {
        let now = self.now();
        let node = process.member.node;
        // Clients come first, so that a process that resumes serves one before it learns what it has missed.
        self.check_lease(process);
        self.serve_clients(process)?;
        self.serve_batches(process)?;
        self.step_relays(process)?;
        self.serve_versions(process)?;
        process.core.context.lag_ms = self.pressure.lag_ms.unwrap_or(LAG_MS);
        self.press(process)?;
        super::sleep::wake_corrupt_replicas(&mut process.core);
        process.core.tick(now - process.started_ms);
        process.reference.tick(now - process.started_ms);
        if !mutant!(TrustsOwnClock) {
            process
                .core
                .set_clocks(self.wall_ms(node), process.reference.times());
        }
        self.talk_to_center(process);
        self.check_lease(process);
        while let Some(arrived) = process
            .inbox
            .first_entry()
            .filter(|first| first.key().0 <= now)
        {
            match arrived.remove() {
                Input::Message(from, mut message) => {
                    if let Some(reply) = super::outages::confirm_late(process, from, &mut message) {
                        self.send(process.member, Link::ToLeader(from.node), reply, 0);
                    }
                    message.0.is_deaf |= self.seems_silent(from.node, node);
                    process.core.receive(from, message)
                }
                Input::Beat(from, beat) => process.core.receive_beat(from, &beat),
                Input::Verdict(report, verdict) => process.core.resolve(&report, verdict),
                Input::Layout(layout) if layout.revision > process.layout.revision => {
                    super::layouts::apply_difference(&mut process.core, &process.layout, &layout);
                    process.layout = layout;
                }
                Input::Read(read) if read.reader == Reader::Client => drop(
                    process
                        .core
                        .read_fetched(read.run(), 1, crate::core::Authority::Lease),
                ),
                Input::Read(read) => process.core.finish_read(read.run()),
                Input::Cleaning(step) => process.core.finish_cleaning(step.run()),
                Input::Layout(_) => {}
            }
        }
        if let Some((_, job)) = process.sync.take_if(|(due_ms, _)| *due_ms <= now) {
            let fails = self.machine(node).disk.0.lock().is_full && self.random.one_in(2);
            process.core.finish_sync(if fails {
                Err(std::io::ErrorKind::StorageFull.into())
            } else {
                job()
            });
        }
        let disk_ms = self
            .pressure
            .sync_ms(node, process.core.unsynced_bytes(), now);
        if let Some(job) = process.core.start_sync() {
            process.sync = Some((
                now + disk_ms + self.random.exponential(self.machines[&node].sync_ms),
                job,
            ));
        }
        self.finish_leased_step(process);
        self.send_all(process);
        self.send_beats(process);
        for read in process.core.take_reads() {
            self.start_read(process, read);
        }
        if let Some(step) = process.core.take_cleaning() {
            process.inbox.insert(self.arrival(0), Input::Cleaning(step));
        }
        self.handle_events(process, now)?;
        self.step_compaction(process)?;
        self.step_states(process)
    }

    fn handle_events(&mut self, process: &mut Process, now: u64) -> Checked {
        let node = process.member.node;
        for event in process.core.take_events() {
            self.digest.add(now, node, &event);
            match event {
                Event::Report(report) => self.send_report(process, report)?,
                Event::Confirmed(ticket, result) => self.release_answer(process, ticket, result)?,
                Event::BatchAppended(ticket, appended) => {
                    self.end_batch(process, ticket, Ok(appended))?
                }
                Event::Appended(ticket, Err(error)) if !process.appends.contains_key(&ticket) => {
                    self.end_batch(process, ticket, Err(error))?
                }
                Event::Appended(ticket, result) => {
                    let Append {
                        shard,
                        values,
                        began_ms,
                    } = process
                        .appends
                        .remove(&ticket)
                        .expect("one answer for each append");
                    match result {
                        Ok(offset) => {
                            self.history.note(shard, offset, values)?;
                            self.outages.acknowledged += 1;
                            let slowest_ms = self.history.slowest_ms.entry(shard).or_default();
                            *slowest_ms = (now - began_ms).max(*slowest_ms);
                        }
                        Err(Error::OutcomeUnknown(cause)) => {
                            let text = format!("{began_ms}..{now}: {node} shard {shard}: {cause}");
                            self.history.unknown.push(text);
                        }
                        Err(_) => {
                            self.outages.refused += 1;
                            self.history.refuse(shard, &values)?
                        }
                    }
                }
                Event::Notice(id, text) | Event::Warning(id, text)
                    if std::env::var_os("SIM_LOG").is_some() =>
                {
                    println!("{now}: {node} shard {}: {text}", id.number)
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn start_read(&mut self, process: &mut Process, read: Read) {
        process
            .inbox
            .insert(self.arrival(self.pressure.read_ms), Input::Read(read));
    }

    fn send_all(&mut self, process: &mut Process) {
        let now = self.now();
        for lane in [Lane::Main, Lane::Bulk] {
            for link in Vec::from_iter(process.core.ready_on(lane)) {
                if let Link::ToFollower(to) = link
                    && let Some(follower) = &self.machines[&to].process
                    && !follower.core.has_room(lane)
                {
                    continue;
                }
                let free_ms = process.lanes.entry((link, lane)).or_default();
                while *free_ms < now + STEP_MS
                    && let Some(message) = process.core.take_message_on(link, lane)
                {
                    self.digest.add_message(link, lane, &message);
                    *free_ms = now.max(*free_ms) + self.pressure.send_ms(&message);
                    self.send(process.member, link, message, *free_ms - now);
                }
            }
        }
    }

    fn send(&mut self, from: IsrMember, link: Link, message: Message, delay_ms: u64) {
        self.transmit(from.node, link, delay_ms, || {
            Input::Message(from, message.clone())
        });
    }

    /// Delivers an `input` over a link, unless it is lost. It may be late, or arrive twice.
    pub(super) fn transmit(
        &mut self,
        from: u32,
        link: Link,
        delay_ms: u64,
        input: impl Fn() -> Input,
    ) {
        let (Link::ToLeader(to) | Link::ToFollower(to)) = link;
        let leader = if link == Link::ToLeader(to) { to } else { from };
        if self.firewalled == Some(leader)
            || self.is_cut(from, to)
            || self.random.chance(self.noise)
        {
            return;
        }
        for _ in 0..=usize::from(self.random.chance(self.noise)) {
            let arrival = self.arrival(delay_ms);
            if let Some(process) = &mut self.machine(to).process {
                process.inbox.insert(arrival, input());
            }
        }
    }

    fn send_report(&mut self, process: &mut Process, report: Report) -> Checked {
        self.check_learner(process.member.node, &report)?;
        let is_cut = !self.reaches_center(process.member.node);
        let (wait_ms, verdict) = if is_cut || self.random.chance(3 * self.noise) {
            let due_ms = self.now() + self.random.exponential(3_000);
            self.late_reports.extend(
                self.random
                    .one_in(2)
                    .then(|| (due_ms, process.member, report.clone())),
            );
            (CALL_TIMEOUT_MS, Verdict::Unknown)
        } else {
            (0, self.center.report(process.member, &report))
        };
        process
            .inbox
            .insert(self.arrival(wait_ms), Input::Verdict(report, verdict));
        Ok(())
    }

    fn talk_to_center(&mut self, process: &mut Process) {
        let now = self.now();
        let node = process.member.node;
        let own_ms = self.wall_ms(node);
        // Only runs with outages tell the two directions apart.
        let is_heard = !self.is_cut(node, CENTER);
        let hears = !self.is_cut(CENTER, node) && (is_heard || self.outages.is_active);
        if hears
            && process.sent_revision < self.center.state().revision()
            && !self.random.chance(self.pressure.late_layouts)
        {
            process.sent_revision = self.center.state().revision();
            process.inbox.insert(
                self.arrival(0),
                Input::Layout(self.center.layout(node).into()),
            );
        }
        // Like the real client, a broker that gets no response stops sending heartbeats when its lease has expired.
        if now.is_multiple_of(PASS_MS) && is_heard && (hears || now < process.lease_end_ms) {
            let granted_ms = self
                .center
                .heartbeat(process.member, process.core.applied_revision());
            if hears {
                let lease_ms = granted_ms.unwrap_or(0);
                process.has_ended = granted_ms.is_none();
                process.lease_end_ms = now + lease_ms;
                process.is_lease_withdrawn = lease_ms == 0;
                process
                    .reference
                    .compare(own_ms..=own_ms, Some(self.wall_ms(CENTER)));
            }
        }
        if !now.is_multiple_of(STATUS_MS) || !self.reaches_center(node) {
            return;
        }
        process.core.expire(if mutant!(TrustsOwnClock) {
            own_ms
        } else {
            process.reference.earliest(own_ms)
        });
        let skew = process.reference.skew();
        let status = process.core.status_with(skew);
        self.digest.add(now, node, &status);
        self.digest.add_reports(now, node, &mut process.core);
        if self.reports_shards {
            self.center
                .report_status(process.member, process.layout.revision, status);
        }
        self.center.report_logs(process.member, &mut process.core);
    }

    pub(super) fn append(
        &mut self,
        process: &mut Process,
        shard: u32,
        values: Vec<Bytes>,
    ) -> Checked {
        let began_ms = self.now();
        let id = ShardId {
            group: GROUP.0,
            number: shard,
        };
        let time_ms = self.wall_ms(process.member.node);
        let has_lease = began_ms < process.lease_end_ms;
        let result = process.core.append(id, values.clone(), time_ms, has_lease);
        self.digest.add(began_ms, process.member.node, &result);
        match result {
            Ok(ticket) => drop(process.appends.insert(
                ticket,
                Append {
                    shard,
                    values,
                    began_ms,
                },
            )),
            Err(error) => {
                self.outages.refused += u64::from(!matches!(error, Error::NotLeader(_)));
                self.history.refuse(shard, &values)?
            }
        }
        Ok(())
    }

    fn serve_clients(&mut self, process: &mut Process) -> Checked {
        let has_lease = self.now() < process.lease_end_ms;
        let number = self.pick_shard();
        let id = ShardId {
            group: GROUP.0,
            number,
        };
        if self.random.chance(self.load) {
            self.serial += 1;
            let values: Vec<Bytes> = (0..=self.random.below(2))
                .map(|index| {
                    format!("{}.{index}{}", self.serial, " ".repeat(self.value_bytes)).into()
                })
                .collect();
            self.give_keys(number, &values);
            self.append(process, number, values)?;
        }
        if self.outages.is_active && !has_lease || self.crashes.always_confirms {
            return self.read_with_rounds(process, id);
        }
        let committed = process.core.committed(id, has_lease);
        self.digest.add(self.now(), process.member.node, &committed);
        let Ok(committed) = committed else {
            return Ok(());
        };
        let highest = self.history.committed.entry(number).or_default();
        *highest = committed.end.max(*highest);
        if committed.end
            < self
                .history
                .end(number)
                .max(self.history.committed[&number])
        {
            return Err(format!(
                "broker {} reads shard {number} only up to {}",
                process.member.node, committed.end
            ));
        }
        let offset = if self.random.one_in(20) {
            committed.start + self.random.below(committed.end - committed.start + 1)
        } else {
            self.history.end(number).max(committed.start)
        };
        match process.core.read(id, offset, 100, has_lease) {
            Ok(batch) => self.history.note(
                number,
                offset,
                batch.records.into_iter().map(|record| record.value),
            ),
            Err(error) => {
                self.digest.add(self.now(), process.member.node, error);
                Ok(())
            }
        }
    }
}
