//! The types in which the status of long-running work is reported.

use crate::entity::BrokerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Work that was accepted and takes time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intent {
    /// What kind of work it is.
    pub kind: IntentKind,
    /// The id of the broker, group, plan, operator or restart, by kind.
    pub id: u64,
    /// The broker concerned; for a rolling restart, the one that is restarting.
    pub node: Option<BrokerId>,
    /// Names the work, such as `drain broker 3`.
    pub title: String,
    /// The operation's progress.
    pub state: IntentState,
    /// What is left to do, counted in `unit`.
    pub remaining: u64,
    /// `replicas`, `leaderships`, `moves`, `shards` or `brokers`.
    pub unit: String,
    /// The constraint that blocks it, why it was cancelled, what a rolling restart is waiting for, or a caveat.
    pub reason: Option<String>,
    /// What an administrator can do about `reason`.
    pub remedy: Option<String>,
    /// Set while it copies replicas, if the brokers report on that or copies are limited.
    pub copy: Option<CopyStatus>,
}

/// The progress of some work in bytes. What is not known is absent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CopyStatus {
    /// Since the work began, or since the center's leader has changed.
    pub copied_bytes: Option<u64>,
    /// Including the replicas that wait for their turn.
    pub remaining_bytes: Option<u64>,
    /// Over the last seconds.
    pub bytes_per_second: Option<u64>,
    /// At that rate.
    pub seconds_left: Option<u64>,
    /// The brokers in its running copies that have a copy rate or are paused, and do not say that they enforce it.
    pub not_enforced_by: Vec<BrokerId>,
}

/// The kinds of [`Intent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum IntentKind {
    /// All replicas leave a broker.
    Drain,
    /// All leaderships leave a broker.
    Maintenance,
    /// The replicas of a broker that is down are replaced.
    Repair,
    /// The shards of a group get as many replicas as its policy asks for.
    ReplicaCount,
    /// A plan is carried out.
    Rebalance,
    /// An administrator moves one replica.
    Move,
    /// Brokers restart one at a time.
    RollingRestart,
    /// The shards of a group move to where its rules want them.
    Rules,
    /// Replicas leave a broker above the high disk watermark.
    Disk,
    /// Shards leave a broker above the high memory watermark.
    Memory,
}

/// The progress of an [`Intent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum IntentState {
    /// Some of the remaining work is running or about to start.
    Progressing,
    /// None of the remaining work can proceed.
    Blocked,
    /// Nothing is left.
    Done,
    /// The operation ended before it was done.
    Cancelled,
}

/// What keeps work from proceeding. Its `Display` is the reason. Members exchange an [`Intent`] with both as text.
pub trait Blocks: std::fmt::Display {
    /// What an administrator can do to unblock the work.
    fn remedy(&self) -> String;
}

impl Intent {
    /// The balancing of jobs, while a stopped rolling restart holds it back.
    pub fn paused_balancing(blocker: impl Blocks) -> Intent {
        let title = "balance the jobs".to_owned();
        let mut intent = Intent::new(IntentKind::Rebalance, 0, title, 0);
        intent.state = IntentState::Progressing;
        intent.blocked_by(Some(blocker))
    }

    /// Whether this is [`Intent::paused_balancing`]. Any other blocked rebalancing has a plan, or work that remains.
    pub fn is_paused_balancing(&self) -> bool {
        (self.kind, self.id, self.remaining) == (IntentKind::Rebalance, 0, 0)
    }

    /// Work that is progressing, or done if nothing remains.
    pub fn new(kind: IntentKind, id: u64, title: String, remaining: usize) -> Intent {
        let unit = match kind {
            IntentKind::Drain | IntentKind::Repair | IntentKind::ReplicaCount => "replicas",
            IntentKind::Maintenance => "leaderships",
            IntentKind::Rebalance | IntentKind::Move => "moves",
            IntentKind::RollingRestart | IntentKind::Disk | IntentKind::Memory => "brokers",
            IntentKind::Rules => "shards",
        };
        let state = match remaining {
            0 => IntentState::Done,
            _ => IntentState::Progressing,
        };
        Intent {
            kind,
            id,
            node: None,
            title,
            state,
            remaining: remaining as u64,
            unit: unit.to_owned(),
            reason: None,
            remedy: None,
            copy: None,
        }
    }

    /// Marks progressing work as blocked, if there is a `blocker`.
    #[must_use]
    pub fn blocked_by(mut self, blocker: Option<impl Blocks>) -> Intent {
        if let Some(blocker) = blocker.filter(|_| self.state == IntentState::Progressing) {
            self.state = IntentState::Blocked;
            (self.reason, self.remedy) = (Some(blocker.to_string()), Some(blocker.remedy()));
        }
        self
    }

    /// Marks the work as cancelled.
    #[must_use]
    pub fn cancelled(mut self, reason: String) -> Intent {
        (self.state, self.reason) = (IntentState::Cancelled, Some(reason));
        self
    }
}
