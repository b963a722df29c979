//! The settings of brokers and groups that the center itself reads or writes. Brokers receive them like any
//! other. `apply` never reads them.

use crate::entity::{ClusterId, ConfigScope, Millis, NodeId, NodeKey};
use crate::{Command, ConfigChange, Session, State};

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
/// The setting of a broker in which the center records its last crash or silence: the epoch of that run, and the
/// evidence. Each change leaves an event, like that of [`LAST_OUTAGE`].
pub const LAST_CRASH: &str = "placement.last_crash";
/// The setting of a cluster with the names of the group settings that its brokers' program reads itself, separated by
/// commas. The center accepts any value for those.
pub const OWN_SETTINGS: &str = "placement.own_settings";
/// The setting of a group with the min ISR that it gets once its added replicas are in sync.
pub const PENDING_MIN_ISR: &str = "placement.pending_min_isr";
/// The setting of a group in which the center records that a broker runs a state machine for it.
pub const STATE_MACHINE: &str = "placement.state_machine";
const DEFAULT_SOAK_MS: u32 = 30_000;

/// Why the center takes a broker for down before its lease has expired, or no longer does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashEvidence {
    /// The broker's port refuses the center and another broker.
    Refused,
    /// A new process has the broker's directory.
    Restarted,
    /// The broker has sent a heartbeat after it was taken for crashed.
    Refuted,
    /// Neither the center nor another broker hears the broker.
    Silent,
    /// The center hears the broker, but its followers do not.
    CutOff,
    /// The broker is neither silent nor cut off any more.
    Heard,
}

impl CrashEvidence {
    /// Whether the evidence says that the broker cannot serve its shards.
    pub fn is_unresponsive(self) -> bool {
        !matches!(self, CrashEvidence::Refuted | CrashEvidence::Heard)
    }

    fn name(self) -> &'static str {
        match self {
            CrashEvidence::Refused => "refused",
            CrashEvidence::Restarted => "restarted",
            CrashEvidence::Refuted => "refuted",
            CrashEvidence::Silent => "silent",
            CrashEvidence::CutOff => "cut_off",
            CrashEvidence::Heard => "heard",
        }
    }

    /// What the evidence says about a broker, as the rest of a sentence that begins with the broker.
    pub fn describe(self) -> &'static str {
        match self {
            CrashEvidence::Refused => {
                "has crashed: its heartbeat stream has closed, and its port refuses the center and another broker"
            }
            CrashEvidence::Restarted => {
                "was restarted after a crash: a new process on its machine has its directory"
            }
            CrashEvidence::Refuted => {
                "has not crashed, since it sends heartbeats again: check its firewall and its proxies"
            }
            CrashEvidence::Silent => {
                "is silent: it has missed two heartbeats, and another broker does not hear it either"
            }
            CrashEvidence::CutOff => {
                "is cut off: it sends heartbeats, but is silent to the brokers that share its shards"
            }
            CrashEvidence::Heard => "is heard again, without a restart",
        }
    }

    /// Reads a value of [`LAST_CRASH`].
    fn parse(value: &str) -> Option<(u64, CrashEvidence)> {
        let (epoch, name) = value.split_once(' ')?;
        let mut all = [
            CrashEvidence::Refused,
            CrashEvidence::Restarted,
            CrashEvidence::Refuted,
            CrashEvidence::Silent,
            CrashEvidence::CutOff,
            CrashEvidence::Heard,
        ]
        .into_iter();
        Some((
            epoch.parse().ok()?,
            all.find(|evidence| evidence.name() == name)?,
        ))
    }

    /// The command that records the crash of a run.
    pub fn record(self, Session { node: key, epoch }: Session) -> Command {
        Command::SetConfig(ConfigChange {
            scope: ConfigScope {
                cluster: key.cluster,
                node: Some(key.node),
            },
            expected: None,
            values: vec![(
                LAST_CRASH.to_owned(),
                Some(format!("{epoch} {}", self.name())),
            )],
        })
    }

    /// The broker and the evidence, if a change records a crash.
    pub fn recorded_by(change: &ConfigChange) -> Option<(NodeKey, CrashEvidence)> {
        let [(name, Some(value))] = &change.values[..] else {
            return None;
        };
        let (_, evidence) = CrashEvidence::parse(value).filter(|_| name == LAST_CRASH)?;
        let ConfigScope { cluster, node } = change.scope;
        Some((
            NodeKey {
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
    fn setting(&self, cluster: ClusterId, node: Option<NodeId>, name: &str) -> Option<&str> {
        Some(
            self.config(ConfigScope { cluster, node })?
                .values
                .get(name)?,
        )
    }

    /// See [`COPY_RATE`].
    pub fn copy_rate(&self, NodeKey { cluster, node }: NodeKey) -> Option<u64> {
        self.setting(cluster, Some(node), COPY_RATE)
            .or(self.setting(cluster, None, COPY_RATE))?
            .parse()
            .ok()
    }

    /// The evidence with which the center has recorded a crash of a broker's current registration, if it has.
    pub fn crash_evidence(&self, key: NodeKey) -> Option<CrashEvidence> {
        let (epoch, evidence) =
            CrashEvidence::parse(self.setting(key.cluster, Some(key.node), LAST_CRASH)?)?;
        (self.node(key)?.epoch == epoch).then_some(evidence)
    }

    /// Whether a broker is marked as stopping only so that a new process can replace its crashed one.
    pub fn is_being_replaced(&self, key: NodeKey) -> bool {
        self.node(key).is_some_and(|broker| broker.stopping)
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
