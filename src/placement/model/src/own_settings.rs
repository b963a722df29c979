//! The settings of brokers and groups that the center itself reads or writes. Brokers receive them like any
//! other. `apply` never reads them.

use crate::entity::{BrokerId, BrokerKey, ClusterId, ConfigScope, Millis};
use crate::{Command, ConfigChange, Session, State};
pub use conventions::crash::{CrashEvidence, LAST_CRASH};

/// The setting with the bytes per second that a broker copies in, and out.
pub const COPY_RATE: &str = "placement.copy_rate";
/// The value of [`COPY_RATE`] with which a broker overrides the rate of its cluster.
pub const UNLIMITED: &str = "unlimited";
/// The setting of a cluster that is `true` while no replica is to be copied.
pub const MOVES_PAUSED: &str = "placement.moves_paused";
/// The setting of a cluster with the time for which a rolling restart watches each broker.
pub const RESTART_SOAK: &str = "placement.restart_soak_ms";
/// The setting of a broker in which the center records for how many milliseconds it has last served without the center.
/// Each change leaves an event, for which data format 5 has no command of its own.
pub const LAST_OUTAGE: &str = "placement.served_without_center_ms";
/// The setting of a cluster with the names of the group settings that its brokers' program reads itself, separated by
/// commas. The center accepts any value for those.
pub const OWN_SETTINGS: &str = "placement.own_settings";
/// The setting of a group with the min ISR that it gets once its added replicas are in sync.
pub const PENDING_MIN_ISR: &str = "placement.pending_min_isr";
/// The setting of a group in which the center records that a broker runs a state machine for it.
pub const STATE_MACHINE: &str = "placement.state_machine";
const DEFAULT_SOAK_MS: u32 = 30_000;

impl Session {
    /// The command that records the evidence on this run of a broker.
    pub fn record_crash(self, evidence: CrashEvidence) -> Command {
        let BrokerKey { cluster, node } = self.node;
        Command::SetConfig(ConfigChange {
            scope: ConfigScope {
                cluster,
                node: Some(node),
            },
            expected: None,
            values: vec![(LAST_CRASH.to_owned(), Some(evidence.value(self.epoch)))],
        })
    }
}

impl ConfigChange {
    /// The broker and the evidence, if this change records a crash.
    pub fn recorded_crash(&self) -> Option<(BrokerKey, CrashEvidence)> {
        let [(name, Some(value))] = &self.values[..] else {
            return None;
        };
        let (_, evidence) = CrashEvidence::parse(value).filter(|_| name == LAST_CRASH)?;
        let ConfigScope { cluster, node } = self.scope;
        Some((
            BrokerKey {
                cluster,
                node: node?,
            },
            evidence,
        ))
    }
}

/// Whether the center records in a setting what has happened to a broker. A value from anywhere else would be a false
/// record, so a change skips it. Removing one is harmless.
pub fn is_recorded_by_center(name: &str) -> bool {
    [LAST_CRASH, LAST_OUTAGE].contains(&name)
}

/// Whether a value of [`OWN_SETTINGS`] has this name.
pub fn lists_setting(list: &str, name: &str) -> bool {
    list.split(',').any(|listed| listed.trim() == name)
}

impl State {
    fn setting(&self, cluster: ClusterId, node: Option<BrokerId>, name: &str) -> Option<&str> {
        Some(
            self.config(ConfigScope { cluster, node })?
                .values
                .get(name)?,
        )
    }

    /// See [`COPY_RATE`].
    pub fn copy_rate(&self, BrokerKey { cluster, node }: BrokerKey) -> Option<u64> {
        self.setting(cluster, Some(node), COPY_RATE)
            .or(self.setting(cluster, None, COPY_RATE))?
            .parse()
            .ok()
    }

    /// The evidence with which the center has recorded a crash of a broker's current registration, if it has.
    pub fn crash_evidence(&self, key: BrokerKey) -> Option<CrashEvidence> {
        let (epoch, evidence) =
            CrashEvidence::parse(self.setting(key.cluster, Some(key.node), LAST_CRASH)?)?;
        (self.broker(key)?.epoch == epoch).then_some(evidence)
    }

    /// Whether a broker is marked as stopping only so that a new process can replace its crashed one.
    pub fn is_being_replaced(&self, key: BrokerKey) -> bool {
        self.broker(key).is_some_and(|broker| broker.stopping)
            && self.crash_evidence(key) == Some(CrashEvidence::Restarted)
    }

    /// See [`RESTART_SOAK`].
    pub fn restart_soak_ms(&self, cluster: ClusterId) -> Millis {
        let value = self.setting(cluster, None, RESTART_SOAK);
        value
            .and_then(|text| text.parse().ok())
            .unwrap_or(DEFAULT_SOAK_MS)
            .into()
    }

    /// Whether a cluster's [`OWN_SETTINGS`] has this name.
    pub fn is_own_setting(&self, cluster: ClusterId, name: &str) -> bool {
        lists_setting(
            self.setting(cluster, None, OWN_SETTINGS)
                .unwrap_or_default(),
            name,
        )
    }

    /// See [`MOVES_PAUSED`].
    pub fn are_moves_paused(&self, cluster: ClusterId) -> bool {
        self.setting(cluster, None, MOVES_PAUSED) == Some("true")
    }
}
