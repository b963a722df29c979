//! The reports on the shards, for the center and the clients.

use super::*;
use placement_client::cluster::{ShardId, ShardLogEnd, ShardState, ShardStatus};
use std::time::Duration;

/// Clients wait during a handover, so the status hook runs without its pause for this long.
const HURRY_TIME: Duration = Duration::from_secs(5);

/// What the program does with a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    Leader,
    Follower,
    Stopped,
}

/// Whether a shard works. Later variants are worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    Ready,
    Starting,
    /// The replica serves in its role, with a fault that another leader would not cure.
    #[serde(rename = "failing")]
    Degraded,
    Failing,
    /// The replica has no role until an administrator acts, and another leader would not help.
    #[serde(rename = "failing")]
    Blocked,
}

impl Condition {
    pub fn state(self) -> ShardState {
        match self {
            Condition::Ready => ShardState::Ready,
            Condition::Starting => ShardState::Starting,
            Condition::Degraded | Condition::Failing | Condition::Blocked => ShardState::Failing,
        }
    }
}

/// A report that a leader repeats until the shard's state shows the effect.
#[derive(Debug)]
pub enum LeaderReport {
    Recovered,
    Isr(Proposal),
    CompleteLearners(Vec<IsrMember>),
}

impl Core {
    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub fn is_asynchronous(&self) -> bool {
        self.is_asynchronous
    }

    /// The latest status, which may be old.
    pub fn sample(&self) -> &Sample {
        &self.sample
    }

    /// Why there is no current status.
    pub fn status_error(&self) -> Option<&str> {
        match &self.program.silence {
            _ if self.program.is_offline => Some("the program is stopped for the offline hook"),
            Some(silence) => Some(&silence.error),
            None => self.is_halted().then_some("the program is halted"),
        }
    }

    fn is_stopping(&self, shard: &Shard) -> bool {
        shard.blocks_successor() && !self.program.is_frozen()
    }

    /// The revision up to which every shard that was taken away has stopped.
    pub fn applied_revision(&self) -> u64 {
        let pending = self
            .shards()
            .filter_map(|shard| shard.deposed.filter(|_| self.is_stopping(shard)));
        pending.fold(self.revision, |applied, (before, _)| applied.min(before))
    }

    /// The condition of a shard, with its cause or the `progress` of its hook.
    pub fn condition(&self, shard: &Shard, progress: &str) -> (Condition, String) {
        if let Some(trouble) = self.program.trouble() {
            return (Condition::Failing, trouble);
        }
        let probed = shard
            .leadership
            .as_ref()
            .map(|leadership| &leadership.probed);
        let own = || shard.error.as_deref().unwrap_or(progress);
        let (condition, detail) = match (shard.condition, self.status_error(), probed) {
            (Condition::Blocked, ..) => (Condition::Blocked, own()),
            (_, Some(error), _) if shard.should_lead() && self.is_unresponsive() => {
                (Condition::Failing, error)
            }
            (Condition::Failing, ..) => (Condition::Failing, own()),
            _ if shard.blocks_successor() => (Condition::Starting, "still stopping as the leader"),
            _ if shard.should_lead() && shard.awaits_predecessor() => (
                Condition::Starting,
                "waiting until the old leader has stopped",
            ),
            (Condition::Starting, ..) if !progress.is_empty() => (Condition::Starting, progress),
            (_, Some(error), _) => (Condition::Starting, error),
            (Condition::Ready, _, Some((condition, detail)))
            | (Condition::Degraded, _, Some((condition @ Condition::Failing, detail))) => {
                (*condition, detail.as_str())
            }
            (condition, ..) => (condition, shard.error.as_deref().unwrap_or_default()),
        };
        (condition, detail.to_owned())
    }

    /// The entry of a shard in the report to the center, without an address.
    pub fn shard_status(
        &self,
        shard: &Shard,
        (condition, detail): (Condition, String),
    ) -> Option<ShardStatus> {
        let stopping = self.is_stopping(shard).then(|| {
            shard
                .deposed
                .map_or(Duration::ZERO, |(_, since)| self.since(since))
        });
        let id = match stopping {
            Some(_) => shard.id()?,
            None => shard.assignment.as_ref()?.record.id(),
        };
        Some(ShardStatus {
            shard: Some(id),
            leader_epoch: shard.condition_epoch,
            state: condition.state().into(),
            detail,
            address: String::new(),
            needs_administrator: matches!(condition, Condition::Degraded | Condition::Blocked)
                || self.settings.is_synchronous.is_none() && shard.is_handing_over(),
            // In whole seconds, because each change is a new report.
            stopping_ms: stopping.map_or(0, |time| time.as_secs() * 1_000 + 1),
        })
    }

    /// The role in which clients may use a shard now: the program has it, and the center still wants it.
    pub fn serving_role(&self, shard: &Shard) -> Role {
        let has_role = shard
            .current()
            .is_some_and(|assignment| match &shard.leadership {
                Some(leadership) => assignment.leads && leadership.probed.0 == Condition::Ready,
                None => {
                    shard.role == Role::Follower
                        && !assignment.leads
                        && assignment.shard.isr.contains(&self.me.node)
                }
            });
        let works = self.allows_leading()
            && self.program.is_running()
            && !self.program.is_offline
            && !self.hangs()
            && shard.condition < Condition::Failing;
        if has_role && works {
            shard.role
        } else {
            Role::Stopped
        }
    }

    /// Whether it serves as the leader, and every replica that the center could elect is connected to it.
    pub fn is_followed_by_all(&self, shard: &Shard) -> bool {
        let status = self
            .sample
            .status
            .shard(&shard.name)
            .filter(|_| self.status_error().is_none());
        self.serving_role(shard) == Role::Leader
            && shard
                .current()
                .zip(status)
                .is_some_and(|(assignment, status)| {
                    let electable = assignment.shard.isr.iter().chain(&assignment.shard.elr);
                    electable
                        .filter_map(|node| assignment.peers.get(node))
                        .all(|peer| status.followers.contains_key(&peer.address))
                })
    }

    /// The report that is due, with the shard and its leader epoch.
    pub fn leader_report(&self, name: &ShardName) -> Option<(ShardId, u64, LeaderReport)> {
        let shard = self
            .shard(name)
            .filter(|shard| shard.is_replicated() && shard.leadership.is_some())?;
        let assignment = shard.current().filter(|assignment| assignment.leads)?;
        let report = if assignment.shard.recovering {
            LeaderReport::Recovered
        } else if let Some(proposal) = shard.isr.proposal() {
            LeaderReport::Isr(proposal.clone())
        } else {
            LeaderReport::CompleteLearners(
                Some(shard.isr.complete_learners()).filter(|learners| !learners.is_empty())?,
            )
        };
        Some((shard.id()?, assignment.shard.leader_epoch, report))
    }

    /// The positions of the replicas whose shard has no acting leader, by which the center chooses the next one. Each
    /// is from a status that began after the program had stopped taking writes.
    pub fn log_ends(&mut self) -> Vec<ShardLogEnd> {
        let is_frozen = self.program.is_frozen();
        let mut logs = Vec::new();
        // Its data may be foreign, with any position.
        if self.program.retiring.is_some() && !is_frozen {
            return logs;
        }
        for shard in self.shards.values_mut() {
            let earlier = shard.position_wanted.take();
            // Data that is not this shard's must not win an election.
            let Some(assignment) = shard
                .current()
                .filter(|assignment| assignment.shard.leader == 0 && shard.is_replicated())
            else {
                continue;
            };
            let leader_epoch = assignment.shard.leader_epoch;
            let is_compared =
                assignment.is_in_handover() && self.settings.is_synchronous != Some(true);
            let is_stopped = is_frozen || shard.may_lead.is_none() && shard.role == Role::Stopped;
            let is_catching_up =
                is_compared && shard.may_lead.is_none() && !shard.follows_predecessor();
            if !(is_stopped || is_catching_up) {
                continue;
            }
            let since = earlier
                .filter(|(epoch, _)| *epoch == leader_epoch)
                .map_or(self.now, |(_, since)| since);
            shard.position_wanted = Some((leader_epoch, since));
            if is_compared && self.now < since + HURRY_TIME {
                self.actions.push(Action::WantStatus);
            }
            // No successor can catch up with a frozen program.
            let status = self
                .sample
                .status
                .shard(&shard.name)
                .filter(|_| !(is_frozen && is_compared));
            let position = status.and_then(|status| Some((status.epoch, status.reported_end()?)));
            // An old leader without a position says so, or its successor would wait for one.
            let position = position.or((is_compared && is_stopped).then_some((0, 0)));
            if let Some((last_epoch, end)) =
                position.filter(|_| is_frozen || self.sample.started > since)
            {
                logs.push(ShardLogEnd {
                    shard: shard.id(),
                    leader_epoch,
                    last_epoch,
                    end,
                });
            }
        }
        logs
    }
}
