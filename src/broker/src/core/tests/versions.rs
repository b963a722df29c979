//! Brokers of several versions of the application, which are upgraded, rolled back and given replicas in any
//! order, while clients send commands of the new versions.

use std::collections::BTreeMap;

use conventions::labels::PROGRAM_VERSION;
use placement_client::cluster::IsrMember;

use super::Checked;
use super::center::GROUP;
use super::producers::{Origin, Request};
use super::world::{BROKERS, Process, World};
use crate::batch::Content;
use crate::core::report::Subject;
use crate::core::{Payload, Report};
use crate::{Log, NewBatch, ShardId};

const NEWEST: u32 = 2;
/// The prefix of a command that needs a version. The version's digit follows it.
const NEEDS: &str = "needs ";

/// The version of the program that a broker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Release(u32);

/// How a run ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// No command needs a new version, and all brokers go back to this release.
    Rollback(Release),
    Upgrade,
}

#[derive(Default)]
pub(super) struct Versions {
    /// `None` in a run without versions.
    pub(super) outcome: Option<Outcome>,
    /// What each broker runs from its next start on.
    installed: BTreeMap<u32, Release>,
    /// What each registration runs, by its epoch.
    registered: BTreeMap<u64, Release>,
    /// The installations to come, each with its time and its broker.
    planned: Vec<(u64, u32, Release)>,
    /// The highest version of an acknowledged command, by shard.
    pub(super) used: BTreeMap<u32, u32>,
}

impl Release {
    pub(super) fn version(self) -> u32 {
        self.0
    }

    pub(super) fn label(self) -> Option<(String, String)> {
        (self.version() > 0).then(|| (PROGRAM_VERSION.to_owned(), self.version().to_string()))
    }
}

pub(super) fn version_of(command: &[u8]) -> u32 {
    let rest = command.strip_prefix(NEEDS.as_bytes());
    rest.map_or(0, |rest| (rest[0] - b'0').into())
}

fn shard_id(number: u32) -> ShardId {
    ShardId {
        group: GROUP.0,
        number,
    }
}

impl Versions {
    pub(super) fn register(&mut self, member: IsrMember, release: Release) {
        self.registered.insert(member.epoch, release);
    }
}

impl World {
    pub(super) fn play_versions(&mut self) -> Checked {
        self.states.is_active = true;
        let oldest = *self.random.pick(&[Release(0), Release(0), Release(1)]);
        self.versions.installed = (1..=BROKERS).map(|node| (node, oldest)).collect();
        self.versions.outcome = Some(match self.random.below(4) {
            0 => Outcome::Rollback(oldest),
            _ => Outcome::Upgrade,
        });
        self.play()
    }

    /// The version of a shard's log on a broker's disk.
    fn stored_version(&self, node: u32, number: u32) -> u32 {
        let table = self.machines[&node].disk.producers(shard_id(number));
        table.map_or(0, |table| table.program_version())
    }

    /// The release with which a broker starts.
    pub(super) fn installed_release(&self, node: u32) -> Release {
        let installed = self.versions.installed.get(&node);
        installed.copied().unwrap_or(Release(0))
    }

    /// Plans another release for one broker, or for all brokers one after another.
    pub(super) fn disturb_versions(&mut self, node: u32) -> &'static str {
        let version = self.random.below(u64::from(NEWEST) + 1) as u32;
        if self.random.one_in(2) {
            let release = *self.random.pick(&[Release(0), Release(version)]);
            self.versions.planned.push((0, node, release));
            return "another release";
        }
        // The last broker begins without replicas, so it holds back no shard until one moves to it.
        for node in 1..=BROKERS - u32::from(self.random.one_in(2)) {
            let due_ms = self.now() + self.random.below(4_000);
            let release = Release(NEWEST.min(version + 1));
            self.versions.planned.push((due_ms, node, release));
        }
        "upgrade"
    }

    /// Installs the releases that are due, and restarts their brokers.
    pub(super) fn step_versions(&mut self) {
        let now = self.now();
        let due = self
            .versions
            .planned
            .extract_if(.., |(due_ms, ..)| *due_ms <= now);
        for (_, node, release) in Vec::from_iter(due) {
            if self.versions.installed.insert(node, release) == Some(release) {
                continue;
            }
            self.trace.push(format!("{now}: {node} gets {release:?}"));
            if self.random.one_in(3) {
                self.crash(node, 0);
            } else if let Some(process) = &mut self.machine(node).process {
                process.stopping_ms.get_or_insert(now);
            }
        }
    }

    /// Gives all brokers the release with which the run ends.
    pub(super) fn recover_versions(&mut self) {
        let release = match self.versions.outcome {
            None => return,
            Some(Outcome::Rollback(oldest)) => oldest,
            Some(Outcome::Upgrade) => Release(NEWEST),
        };
        self.versions.planned = (1..=BROKERS).map(|node| (0, node, release)).collect();
    }

    /// Whether a shard has taken a command of the newest version, in a run that ends with an upgrade.
    pub(super) fn has_risen(&mut self, number: u32) -> bool {
        self.versions.outcome != Some(Outcome::Upgrade)
            || self.versions.used.get(&number) == Some(&NEWEST)
    }

    /// Checks what a broker has stored and reports, and may send it a command of a new version.
    pub(super) fn serve_versions(&mut self, process: &mut Process) -> Checked {
        if self.versions.outcome.is_none() {
            return Ok(());
        }
        let number = self.pick_shard();
        self.check_rise(process, number)?;
        if self.versions.outcome != Some(Outcome::Upgrade) || !self.random.chance(self.load / 4) {
            return Ok(());
        }
        let version = 1 + self.random.below(NEWEST.into()) as u32;
        let request = Request {
            shard: number,
            values: vec![format!("{NEEDS}{version} {}", self.next_serial()).into()],
            sequence: None,
            origin: Origin::Versioned(version),
        };
        let batch = NewBatch::of(Content::Command, &request.values[0]).needing(version);
        self.submit(process, Payload::Batch(batch.into(), None), request)
    }

    /// Checks that a leader would not rise beyond a replica whose release it knows.
    fn check_rise(&mut self, process: &mut Process, number: u32) -> Checked {
        let (core, id) = (&mut process.core, shard_id(number));
        let Ok(common) = core.common_version(id, crate::core::Authority::Lease) else {
            return Ok(());
        };
        let shard = &core.replicas[&(GROUP.0, number)].assignment.shard;
        let nodes = shard.replicas.iter().chain(&shard.learners);
        let releases = nodes.filter_map(|node| {
            self.versions
                .registered
                .get(&core.context.peer(*node).epoch)
        });
        let lowest = releases.map(|release| release.version()).min().unwrap_or(0);
        if common > lowest.max(self.stored_version(process.member.node, number)) {
            return Err(format!(
                "shard {number} would rise to {common}, and a replica has version {lowest}"
            ));
        }
        Ok(())
    }

    /// Checks that no learner is to become a replica that could not apply its shard's commands.
    pub(super) fn check_learner(&self, leader: u32, report: &Report) -> Checked {
        match report.subject {
            Subject::CaughtUp(learner)
                if self.versions.registered[&learner.epoch].version()
                    < self.stored_version(leader, report.shard.number) =>
            {
                Err(format!(
                    "the outdated broker {} counts as caught up",
                    learner.node
                ))
            }
            _ => Ok(()),
        }
    }
}
