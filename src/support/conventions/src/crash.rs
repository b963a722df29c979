//! The record of a broker's last crash or silence, which the center stores and sends as a setting.

/// The setting of a broker in which the center records its last crash or silence: the epoch of that run, and the
/// evidence. Each change leaves an event.
pub const LAST_CRASH: &str = "placement.last_crash";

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

    /// The value of [`LAST_CRASH`] for the run of a broker with this epoch.
    pub fn value(self, epoch: u64) -> String {
        format!("{epoch} {}", self.name())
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
    pub fn parse(value: &str) -> Option<(u64, CrashEvidence)> {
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
}
