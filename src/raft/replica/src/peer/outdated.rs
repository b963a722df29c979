//! Members whose version is too old to run beside this one.
//!
//! Only the accepting side of a connection states its version. So a member is found to be outdated when this one calls
//! it, and its own calls are then refused too.

use parking_lot::Mutex;
use semver::Version;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The oldest release whose members run beside this one.
const OLDEST: Version = Version::new(0, 8, 0);
/// How long a finding lasts. A link repeats it about once a second. It must expire, because a member that was upgraded
/// may be reachable only by a callback, which needs one of its own calls.
const FINDING_TIME: Duration = Duration::from_secs(3);

/// The refusal of a member, which both sides log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "version {0} cannot run beside version {current}: upgrade every member to {OLDEST} first, or stop all members \
     and start them on {current}",
    current = env!("CARGO_PKG_VERSION")
)]
pub struct OutdatedVersion(pub String);

/// Checks the version that a member has stated.
pub(super) fn check(version: &str) -> Result<(), OutdatedVersion> {
    match Version::parse(version) {
        Ok(parsed) if parsed >= OLDEST => Ok(()),
        _ => Err(OutdatedVersion(version.to_owned())),
    }
}

/// The members that were lately found to be outdated.
#[derive(Default)]
pub(super) struct Outdated {
    findings: Mutex<BTreeMap<u64, (OutdatedVersion, Instant)>>,
    /// Notified of each finding, so that the member's open calls end.
    pub(super) found: watch::Sender<()>,
}

impl Outdated {
    pub(super) fn insert(&self, member: u64, version: OutdatedVersion) {
        self.findings
            .lock()
            .insert(member, (version, Instant::now()));
        self.found.send_replace(());
    }

    pub(super) fn remove(&self, member: u64) {
        self.findings.lock().remove(&member);
    }

    /// Fails if the calls of `member` must be refused.
    pub(super) fn admit(&self, member: u64) -> Result<(), OutdatedVersion> {
        match self.findings.lock().get(&member) {
            Some((version, found)) if found.elapsed() < FINDING_TIME => Err(version.clone()),
            _ => Ok(()),
        }
    }
}
