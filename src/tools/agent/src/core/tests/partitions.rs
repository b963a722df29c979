//! Failsafe mode under the real controller, while each link is cut and healed in each direction and an administrator
//! changes the shard. A client writes to every primary, and a write is confirmed once any replica has acknowledged it.

mod center;
mod host;
mod server;

use super::*;
use center::{Center, Change};
use host::Host;
use server::{Confirmed, Server};

const HOSTS: usize = 4;
const SECOND: Duration = Duration::from_secs(1);

/// One direction of a connection. Hosts count from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Link {
    Requests(usize),
    Responses(usize),
    /// The watch can lag while heartbeats are answered.
    Watch(usize),
    Data {
        from: usize,
        to: usize,
    },
}

#[derive(Clone, Copy, Debug)]
enum Incident {
    Cut(Link),
    Heal(Link),
    Change(Change),
    /// A replica loses its connection, and opens another.
    Reconnect(usize),
}

/// Incidents with their times.
type Script = Vec<(Time, Incident)>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Failsafe,
    Off,
}

struct World {
    random: Random,
    now: Time,
    center: Center,
    hosts: Vec<Host>,
    servers: Vec<Server>,
    cuts: BTreeSet<Link>,
    /// The client writes in one of this many steps.
    pace: u64,
    confirmed: Vec<Confirmed>,
    steps_without_primary: u32,
}

impl World {
    fn new(seed: u64, mode: Mode) -> Result<World, String> {
        let mut random = Random::scrambled(seed);
        let center = Center::new(mode, &mut random);
        let mut world = World {
            hosts: (0..HOSTS).map(|at| Host::new(at, mode, &center)).collect(),
            servers: (0..HOSTS).map(|_| Server::default()).collect(),
            pace: *random.pick(&[1, 1, 1, 20]),
            random,
            now: Time::ZERO,
            center,
            cuts: BTreeSet::new(),
            confirmed: Vec::new(),
            steps_without_primary: 0,
        };
        world.settle()?;
        world.steps_without_primary = 0;
        Ok(world)
    }

    fn step(&mut self) -> Result<(), String> {
        self.now += STEP;
        self.center.step(self.now);
        for (host, server) in self.hosts.iter_mut().zip(&mut self.servers) {
            host.step(server, &mut self.center, &self.cuts, self.now);
        }
        let writes = self.random.one_in(self.pace);
        let primaries = (0..HOSTS).filter(|at| self.servers[*at].is_writable());
        match primaries.collect::<Vec<_>>()[..] {
            [] => self.steps_without_primary += 1,
            [at] => self.servers[at].append(writes, self.now),
            _ => return Err(format!("two writable primaries at {:?}", self.now)),
        }
        for at in 0..HOSTS {
            if server::feed(&mut self.servers, at, &self.cuts, self.now) {
                self.confirmed.push(Confirmed {
                    write: self.now,
                    needed_failsafe: !self.hosts[at].has_lease(self.now),
                });
            }
        }
        Ok(())
    }

    /// Runs until all replicas have followed one primary for some seconds.
    fn settle(&mut self) -> Result<(), String> {
        let deadline = self.now + 300 * SECOND;
        let mut disturbed = self.now;
        while self.now < disturbed + 3 * SECOND {
            self.step()?;
            let leader = self.center.settled_leader();
            if !leader.is_some_and(|at| self.servers[at].is_writable()) {
                disturbed = self.now;
            }
            if self.now > deadline {
                return Err("it does not recover".to_owned());
            }
        }
        Ok(())
    }

    fn play(&mut self, script: &Script) -> Result<(), String> {
        let start = self.now;
        for (time, incident) in script {
            while self.now < start + *time {
                self.step()?;
            }
            self.center.note(format!("{incident:?}"));
            match *incident {
                Incident::Cut(link) => drop(self.cuts.insert(link)),
                Incident::Heal(link) => drop(self.cuts.remove(&link)),
                Incident::Change(change) => self.center.change(change),
                Incident::Reconnect(at) => self.servers[at].disconnect(),
            }
        }
        Ok(())
    }

    fn has_kept(&self, write: Time) -> bool {
        let mut primaries = self.servers.iter().filter(|server| server.is_writable());
        primaries.any(|primary| primary.has(write))
    }
}

fn time_below(random: &mut Random, seconds: u64) -> Duration {
    STEP * random.below(seconds * 10) as u32
}

/// Most links to the center fail at about the same time, as the mode needs, and each returns by itself.
fn draw_script(seed: u64) -> Script {
    let random = &mut Random::scrambled(!seed);
    let mut script = Script::new();
    let onset = time_below(random, 4);
    let mut outage = |links: &[Link], start: Time, length: Duration| {
        for link in links {
            script.push((start, Incident::Cut(*link)));
            script.push((start + length, Incident::Heal(*link)));
        }
    };
    let spread = *random.pick(&[1, 1, 8]);
    let longest = *random.pick(&[12, 25, 60]);
    // In half of the seeds, one host stays with the center, and the others lose one direction before the other.
    let spared = random.one_in(2).then(|| random.index(HOSTS));
    for at in (0..HOSTS).filter(|at| Some(*at) != spared) {
        let links = [Link::Requests(at), Link::Responses(at), Link::Watch(at)];
        if spared.is_some() {
            let length = 5 * SECOND + time_below(random, longest);
            outage(&links[1..], onset, length);
            outage(&links[..1], onset + time_below(random, 3), length);
            continue;
        }
        for _ in 0..*random.pick(&[0, 1, 1, 1, 1, 2, 2]) {
            let kinds = [
                &links[..],
                &links[..],
                &links[..1],
                &links[1..],
                &links[2..],
            ];
            let start = onset + time_below(random, spread);
            outage(
                kinds[random.index(kinds.len())],
                start,
                time_below(random, longest),
            );
        }
        if random.one_in(4) {
            outage(&links, time_below(random, longest), time_below(random, 15));
        }
    }
    for _ in 0..random.below(4) {
        let (from, to) = (random.index(HOSTS), random.index(HOSTS));
        let links = [Link::Data { from, to }, Link::Data { from: to, to: from }];
        outage(
            &links[random.index(2)..],
            time_below(random, 20),
            time_below(random, 30),
        );
    }
    for _ in 0..random.below(5) {
        let horizon = *random.pick(&[3, longest]);
        script.push((
            time_below(random, horizon),
            Incident::Change(Change::draw(random)),
        ));
    }
    if random.one_in(2) {
        let time = onset.saturating_sub(time_below(random, 1));
        script.push((time, Incident::Change(Change::draw(random))));
    }
    script.sort_by_key(|(time, _)| *time);
    script
}

fn run(seed: u64, mode: Mode) -> Result<World, String> {
    let mut world = World::new(seed, mode)?;
    match world.play(&draw_script(seed)).and_then(|()| world.settle()) {
        Ok(()) => Ok(world),
        Err(problem) => Err(format!("{problem}\n{}", world.center.history)),
    }
}

/// Returns whether the mode has served a write. Without it, such a write is refused, so none of them may be lost.
fn check(seed: u64) -> Result<bool, String> {
    let world = run(seed, Mode::Failsafe)?;
    let confirmed = || world.confirmed.iter();
    let mut lost: Vec<_> = confirmed()
        .filter(|confirmed| !world.has_kept(confirmed.write))
        .collect();
    if !lost.is_empty() {
        let twin = run(seed, Mode::Off)?;
        lost.retain(|confirmed| confirmed.needed_failsafe || twin.has_kept(confirmed.write));
    }
    match lost.first() {
        Some(first) => Err(format!(
            "{} writes are lost, from {first:?}\n{}",
            lost.len(),
            world.center.history
        )),
        None => Ok(confirmed().any(|confirmed| confirmed.needed_failsafe)),
    }
}

#[test]
fn move_ends_failsafe_mode_although_the_replica_count_was_raised() -> Result<(), String> {
    for seed in seeds(20) {
        let mut world = World::new(seed, Mode::Failsafe)?;
        world.center.change(Change::MoveFrom(seed as usize % HOSTS));
        world.center.change(Change::Replicas(4));
        world.settle()?;
        assert!(!world.center.is_moving(), "{}", world.center.history);
    }
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn failsafe_mode_adds_no_primary_and_loses_no_confirmed_write() {
        let mut served = 0;
        let mut failures = Vec::new();
        for seed in seeds(200) {
            match check(seed) {
                Ok(has_served) => served += u64::from(has_served),
                Err(problem) => failures.push(format!("seed {seed}: {problem}")),
            }
        }
        assert!(failures.is_empty(), "{}", failures.join("\n"));
        assert!(
            served > seeds(200).end / 4,
            "only {served} seeds have used the mode"
        );
    }

    #[test]
    fn failsafe_mode_outlasts_replicas_that_reconnect() -> Result<(), String> {
        for seed in seeds(20) {
            let mut world = World::new(seed, Mode::Failsafe)?;
            let cuts = (0..HOSTS).map(|at| (Time::ZERO, Incident::Cut(Link::Responses(at))));
            let mut script: Script = cuts.collect();
            for round in 1..5 {
                let time = 4 * round * SECOND + time_below(&mut world.random, 1);
                script.push((time, Incident::Reconnect(world.random.index(HOSTS))));
            }
            world.play(&script)?;
            assert_eq!(
                world.steps_without_primary, 0,
                "seed {seed}: the primary has stopped"
            );
        }
        Ok(())
    }

    #[test]
    fn cancelled_move_removes_no_replica_that_the_primary_counts_on() -> Result<(), String> {
        for (seed, steps) in (0..4).flat_map(|seed| (0..30).map(move |steps| (seed, steps))) {
            let mut world = World::new(seed, Mode::Failsafe)?;
            world.center.change(Change::MoveFrom(seed as usize % HOSTS));
            world.center.change(Change::Replicas(4));
            world.play(&vec![(STEP * steps, Incident::Change(Change::CancelMove))])?;
            world.settle()?;
        }
        Ok(())
    }
}
