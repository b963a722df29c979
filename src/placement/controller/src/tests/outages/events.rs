//! Draws a fleet, and what happens to it.

use super::Checked;
use super::world::{Fault, Host, Process, World, key};
use crate::tests::fleet::CLUSTER;
use placement_model::entity::*;
use placement_model::*;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Event {
    Dies(BrokerId),
    ZoneDies(u32),
    /// Each broker dies with this probability in percent.
    ManyDie(u64),
    PowerFails,
    Stops(BrokerId),
    Flaps(BrokerId),
    Sickens(Fault, BrokerId),
    LinkFails(BrokerId, BrokerId),
    /// The brokers that are down start, some seconds apart.
    AllStart,
    Heals,
    CenterElects,
    Transfers,
    Drains(BrokerId),
    Maintenance(BrokerId),
    RollingRestart,
    Joins,
    GroupsChange,
}

impl Event {
    /// Whether it must cost no shard more than a handover.
    pub(super) fn is_planned(self) -> bool {
        use Event::*;
        matches!(
            self,
            Transfers | Drains(_) | Maintenance(_) | RollingRestart | Joins | GroupsChange
        )
    }

    pub(super) fn kind(self) -> String {
        match self {
            Event::Sickens(fault, _) => format!("{fault:?}"),
            _ => format!("{self:?}")
                .chars()
                .take_while(char::is_ascii_alphabetic)
                .collect(),
        }
    }
}

impl World {
    pub(super) fn play(&mut self) -> Checked {
        (0..self.pick(&[3, 3, 4, 4, 5, 6, 9, 12, 20, 30])).for_each(|_| self.add_broker());
        self.run(8_000)?;
        (0..1 + self.random.below(3)).for_each(|_| self.add_group());
        self.run(12_000)?;
        for _ in 0..1 + self.random.below(5) {
            let event = self.draw_event();
            self.happen(event)?;
            let pause = self.pick(&[500, 3_000, 15_000, 40_000]);
            self.run(pause)?;
        }
        self.check_remedies()?;
        self.check_forecast()
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len() as u64) as usize]
    }

    fn add_broker(&mut self) {
        let host = Host {
            process: Process::StartsAt(self.now() + self.random.below(6_000)),
            lag: self.pick(&[0, 1, 8]) * u64::from(self.is_asynchronous),
            caps: Caps {
                leaders: self.pick(&[None, None, None, Some(3)]),
                replicas: self.pick(&[None, None, None, Some(12)]),
            },
            ..Host::default()
        };
        self.hosts
            .insert(BrokerId(self.hosts.len() as u32 + 1), host);
    }

    /// The fleet may be too small for it.
    fn add_group(&mut self) {
        let (replicas, min_isr) = self.pick(&[
            (3, 2),
            (3, 2),
            (3, 2),
            (3, 1),
            (2, 1),
            (2, 2),
            (5, 3),
            (1, 1),
        ]);
        let mode = if replicas == 1 {
            GroupMode::Assignment
        } else {
            GroupMode::Replicated
        };
        let group = NewGroup {
            cluster: CLUSTER,
            name: format!("g{}", self.state().revision()),
            policy: Policy {
                replicas,
                min_isr,
                ..Policy::default()
            },
            shards: self.pick(&[1, 4, 12]),
            options: GroupOptions {
                mode,
                ..GroupOptions::default()
            },
            ..NewGroup::default()
        };
        self.apply(Command::CreateGroup(group));
    }

    fn draw_event(&mut self) -> Event {
        use Event::*;
        let known: Vec<BrokerId> = self
            .state()
            .brokers(CLUSTER)
            .map(|broker| broker.id)
            .collect();
        let node = self.pick(&known);
        let other = self.pick(&known);
        let percent = self.pick(&[50, 85]);
        self.pick(&[
            Dies(node),
            Dies(node),
            ZoneDies(node.0 % 3),
            ManyDie(percent),
            PowerFails,
            Stops(node),
            Flaps(node),
            Sickens(Fault::Firewalled, node),
            Sickens(Fault::Isolated, node),
            Sickens(Fault::Slow, node),
            LinkFails(node, other),
            AllStart,
            Heals,
            CenterElects,
            Transfers,
            Drains(node),
            Maintenance(node),
            RollingRestart,
            Joins,
            GroupsChange,
        ])
    }

    pub(super) fn happen(&mut self, event: Event) -> Checked {
        let now = self.now();
        self.note(event);
        match event {
            Event::Dies(node) => self.kill(|_, other| other == node),
            Event::ZoneDies(zone) => self.kill(|_, node| node.0 % 3 == zone),
            Event::ManyDie(percent) => self.kill(|world, _| world.random.below(100) < percent),
            Event::PowerFails => return self.lose_power(),
            Event::Stops(node) => self.stop(node),
            Event::Flaps(node) => return self.flap(node),
            Event::Sickens(fault, node) => self.host(node).fault = Some(fault),
            Event::LinkFails(one, other) => self.cuts.extend([(one, other), (other, one)]),
            Event::AllStart => self.nodes().into_iter().for_each(|node| self.start(node)),
            Event::Heals => self.nodes().into_iter().for_each(|node| self.heal(node)),
            Event::CenterElects => {
                self.term += 1;
                self.core.promote(self.term);
            }
            Event::Transfers => self.transfer_all(),
            Event::Drains(node) => drop(self.apply(Command::Drain {
                node: key(node),
                on: true,
            })),
            Event::Maintenance(node) => drop(self.apply(Command::Maintenance {
                node: key(node),
                until: Some(now + 30_000),
            })),
            Event::RollingRestart => {
                let serving = self
                    .state()
                    .brokers(CLUSTER)
                    .filter(|broker| broker.may_follow());
                self.restart.1 = serving.map(|broker| broker.id).take(4).collect();
            }
            Event::Joins => self.add_broker(),
            Event::GroupsChange => self.change_groups(),
        }
        Ok(())
    }

    fn kill(&mut self, dies: impl Fn(&mut World, BrokerId) -> bool) {
        for node in self.nodes() {
            if dies(self, node) {
                self.host(node).process = Process::Dead;
            }
        }
    }

    pub(super) fn start(&mut self, node: BrokerId) {
        if self.hosts[&node].process == Process::Dead {
            self.host(node).process = Process::StartsAt(self.now() + self.random.below(8_000));
        }
    }

    pub(super) fn heal(&mut self, node: BrokerId) {
        self.host(node).fault = None;
        self.cuts
            .retain(|(one, other)| *one != node && *other != node);
    }

    /// All brokers return with their data, and an administrator runs `shard recover --all`.
    fn lose_power(&mut self) -> Checked {
        self.kill(|_, _| true);
        self.restart = Default::default();
        self.hosts
            .values_mut()
            .for_each(|host| host.has_lost_power = true);
        let replicas = self
            .shards
            .values_mut()
            .flat_map(|shard| shard.replicas.values_mut());
        replicas.for_each(|replica| replica.has_forgotten_position = true);
        self.happen(Event::AllStart)?;
        self.run(15_000)?;
        for id in self.state().leaderless().collect::<Vec<_>>() {
            let shard = self.state().shard(id).expect("a shard");
            let reports = self
                .state()
                .contenders(id, &self.core.log_ends(id).expect("it leads"));
            self.apply(Command::ApproveUnclean(Recovery {
                shard: id,
                expected: shard.shard_epoch,
                reports,
                waited: true,
                approved: true,
            }));
        }
        Ok(())
    }

    fn flap(&mut self, node: BrokerId) -> Checked {
        for _ in 0..3 {
            if self.hosts[&node].process != Process::Running {
                return Ok(());
            }
            self.note(Event::Flaps(node));
            self.host(node).process = Process::Paused;
            self.run(7_000)?;
            if self.hosts[&node].process == Process::Paused {
                self.host(node).process = Process::Running;
            }
            self.run(3_000)?;
        }
        self.check_probation(node)
    }

    /// An administrator picks brokers that health does not complain about.
    fn transfer_all(&mut self) {
        let transfers = self
            .state()
            .walk(CLUSTER, None)
            .filter_map(|(cursor, shard)| {
                let is_fit = |node: &BrokerId| {
                    self.hosts[node].runs() && self.broker(*node).suspicion.is_none()
                };
                let to = shard
                    .isr()
                    .filter(is_fit)
                    .find(|node| !shard.is_led_by(*node))?;
                Some(Command::TransferLeader {
                    shard: cursor.shard,
                    to: Some(to),
                    expected: None,
                })
            });
        for transfer in transfers.collect::<Vec<_>>() {
            self.apply(transfer);
        }
    }

    fn change_groups(&mut self) {
        let first = self.state().groups().next().map(|group| group.id);
        match (first, self.random.below(3)) {
            (Some(group), 0) => drop(self.apply(Command::DeleteGroup { group })),
            (Some(group), 1) => {
                let shards = Some(self.state().shards(group).len() as u32 + 3);
                self.apply(Command::UpdateGroup(GroupChange {
                    group,
                    shards,
                    ..GroupChange::default()
                }));
            }
            _ => self.add_group(),
        }
    }
}
