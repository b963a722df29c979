//! Keeps commands out of the log until every member can apply them, and raises the data format.

mod table;
mod tasks;

pub use table::Feature;

use super::{Admin, MemberStats};
use crate::audit::audit_change;
use crate::error::ServiceError;
use crate::error::admin::AdminError;
use crate::raft::{Deadline, Raft, not_applied};
use config::Config;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::time::Duration;
use storage::FORMAT_MIN;
use table::Needs;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The least time between two attempts to enable a feature, each of which asks every member.
pub const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// How long a request that can do without a feature waits for the members' versions: up to three round trips.
const VERSIONS_TIMEOUT: Duration = Duration::from_secs(2);
/// A member with a new data directory reports this, followed by its `storage.initial_format`.
const NEW_PREFIX: &str = "initial-format-";
/// The default of version 0.5.0, which configurations may spell out.
const FIRST_DEFAULT_FORMAT: u8 = 4;

type Result<T> = std::result::Result<T, ServiceError>;

/// The format that a member wants for a new cluster. A switch that is off asks to keep downgrades possible.
pub fn initial_format(config: &Config) -> u8 {
    let mut switches = Feature::ALL.iter().filter_map(|feature| feature.switch);
    match config.storage.initial_format {
        FIRST_DEFAULT_FORMAT.. if switches.any(|switch| !(switch.is_on)(config)) => FORMAT_MIN,
        format => format,
    }
}

/// What a member reports in its status. `initial_format` is given while its data directory is new.
pub fn capabilities(initial_format: Option<u8>) -> Vec<String> {
    let named = Feature::ALL
        .iter()
        .map(|feature| feature.needs)
        .filter(|needs| matches!(needs, Needs::Capability(..)));
    named
        .chain((FORMAT_MIN..=storage::FORMAT_MAX).map(Needs::Format))
        .map(Needs::capability)
        .chain(initial_format.map(|format| format!("{NEW_PREFIX}{format}")))
        .collect()
}

/// Decides whether a [`Feature`] may be used yet.
pub struct Gate {
    raft: Arc<Raft>,
    admin: Arc<dyn Admin>,
    config: Config,
    /// The highest format that was read, which spares frequent requests a read of the store.
    known_format: AtomicU8,
    /// When the last attempt to enable each feature began. Locked during one.
    attempts: Mutex<BTreeMap<&'static str, Instant>>,
}

impl Gate {
    pub fn new(raft: Arc<Raft>, admin: Arc<dyn Admin>, config: &Config) -> Gate {
        Gate {
            raft,
            admin,
            config: config.clone(),
            known_format: FORMAT_MIN.into(),
            attempts: Mutex::default(),
        }
    }

    /// The data format of this member's state.
    pub fn format(&self) -> Result<u8> {
        let format = self.raft.state.format().map_err(ServiceError::internal)?;
        self.known_format.fetch_max(format, Relaxed);
        Ok(format)
    }

    /// The lowest applied index among the members that respond.
    pub async fn lowest_applied(&self) -> Option<u64> {
        let statuses = self.admin.status_all().await.ok()?.into_iter();
        statuses
            .filter_map(|(_, status)| Some(status.ok()?.applied_index))
            .min()
    }

    /// Whether the state already shuts out the versions that lack a feature.
    pub fn is_enabled(&self, feature: Feature) -> bool {
        match feature.needs {
            Needs::Format(needed) => {
                self.known_format.load(Relaxed) >= needed
                    || self.format().is_ok_and(|format| format >= needed)
            }
            // Every version that reads a later format has them all.
            Needs::Capability(_, is_in_use) => {
                self.is_enabled(Feature::of_format(FORMAT_MIN + 1))
                    || self.raft.published.placement.read(is_in_use)
            }
        }
    }

    /// Checks that a command of a feature may be proposed. That command then raises the format.
    ///
    /// # Errors
    /// [`AdminError::Refused`] names a setting, or a member that runs an older version or does not respond.
    pub async fn require(&self, feature: Feature, deadline: Deadline) -> Result<()> {
        self.require_since(feature, None, deadline).await
    }

    /// Like [`Gate::require`], for a request that can do without the feature and must not wait long.
    pub async fn allows(&self, feature: Feature, deadline: Deadline) -> bool {
        self.require(feature, deadline.no_later_than(VERSIONS_TIMEOUT))
            .await
            .is_ok()
    }

    /// Like [`Gate::require`]. Every member must also have been running since the `cause`, so that upgrading the last
    /// one raises no format for something that happened before.
    pub async fn require_since(
        &self,
        feature: Feature,
        cause: Option<Instant>,
        deadline: Deadline,
    ) -> Result<()> {
        if self.is_enabled(feature) {
            return Ok(());
        }
        if let Some(switch) = feature
            .switch
            .filter(|switch| !(switch.is_on)(&self.config))
        {
            return refuse(format!("{} is false", switch.key));
        }
        let is_newer = |stats: MemberStats| {
            cause.is_some_and(|cause| Duration::from_millis(stats.uptime_ms) < cause.elapsed())
        };
        // The member list must be current.
        self.raft.read_barrier(deadline).await?;
        let statuses = deadline
            .within(&self.raft.abort, self.admin.status_all())
            .await;
        for (member, status) in statuses.map_err(not_applied)?? {
            let problem = match status {
                Ok(status) if status.figures.is_some_and(is_newer) => {
                    "has started since".to_owned()
                }
                Ok(status) if status.features.contains(&feature.needs.capability()) => continue,
                Ok(_) => "runs an older version".to_owned(),
                Err(reason) => format!("does not report its version: {reason}"),
            };
            return refuse(format!("member {} {problem}", member.id));
        }
        Ok(())
    }

    /// Raises the format for a feature that is asked for again and again, if [`Gate::require_since`] permits it.
    pub async fn enable(
        &self,
        feature: Feature,
        cause: Option<Instant>,
        deadline: Deadline,
    ) -> Result<()> {
        let mut attempts = self.attempts.lock().await;
        if self.is_enabled(feature) {
            return Ok(());
        }
        if attempts
            .get(feature.name)
            .is_some_and(|last| last.elapsed() < RETRY_INTERVAL)
        {
            return refuse("the last attempt has just failed".to_owned());
        }
        attempts.insert(feature.name, Instant::now());
        // These refusals stay out of the audit log, which a rolling upgrade would fill.
        self.require_since(feature, cause, deadline.no_later_than(VERSIONS_TIMEOUT))
            .await?;
        match feature.needs {
            Needs::Format(format) => self.raise(format, deadline).await.map(drop),
            Needs::Capability(..) => Ok(()),
        }
    }

    /// Raises the data format of every member to at least `format`, and returns the result.
    pub async fn raise(&self, format: u8, deadline: Deadline) -> Result<u8> {
        let raising = async {
            self.raft.read_barrier(deadline).await?;
            let current = self.format()?;
            // Any other number may come from a script that prepares a new center for a feature.
            if format == FORMAT_MIN && format < current {
                return refuse(format!(
                    "the data format is {current}, and cannot be lowered"
                ));
            }
            self.propose(format, deadline).await?;
            Ok(format.max(current))
        };
        audit_change(&format!("raise the data format to {format}"), raising).await
    }

    async fn propose(&self, format: u8, deadline: Deadline) -> Result<()> {
        let feature = Feature::of_format(format);
        if self.is_enabled(feature) {
            return Ok(());
        }
        self.require(feature, deadline).await?;
        let written = self
            .raft
            .write(state::machine::encode_raise_format(format), deadline)
            .await;
        // The leader tells a follower no outcome of this command, but the state does.
        if self.raft.read_barrier(deadline).await.is_ok() && self.is_enabled(feature) {
            return Ok(());
        }
        written.map(drop)
    }
}

fn refuse<T>(reason: String) -> Result<T> {
    Err(AdminError::Refused(reason).into())
}
