//! Limits the lines about denied changes for each user, so that no client can rotate the others' lines out of the log.

use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The lines that one user can cause at once.
const BURST: u32 = 200;
/// The time in which a user earns another line.
const INTERVAL: Duration = Duration::from_secs(1);

/// Whose allowance a denial uses.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// Callers without a user share one.
    User(Option<String>),
    /// Failed logins, which programs without a login must not hide.
    Login,
}

#[derive(Default)]
pub(super) struct Denials(BTreeMap<Source, Allowance>);

struct Allowance {
    /// When the user has its whole burst again.
    restored: Instant,
    omitted: u64,
}

impl Denials {
    /// Counts a denial. If it gets a line, returns how many of its source's were left out before it.
    pub(super) fn admit(&mut self, source: Source, now: Instant) -> Option<u64> {
        let allowance = self.0.entry(source).or_insert(Allowance {
            restored: now,
            omitted: 0,
        });
        let restored = allowance.restored.max(now) + INTERVAL;
        if restored > now + BURST * INTERVAL {
            allowance.omitted += 1;
            return None;
        }
        allowance.restored = restored;
        Some(std::mem::take(&mut allowance.omitted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_of_one_user_hides_no_other() {
        let (mut denials, start) = (Denials::default(), Instant::now());
        let logged = (0..BURST + 7).filter_map(|_| denials.admit(Source::User(None), start));
        assert_eq!(logged.count(), BURST as usize);
        for other in [Source::User(Some("ann".to_owned())), Source::Login] {
            assert_eq!(denials.admit(other, start), Some(0));
        }
        assert_eq!(denials.admit(Source::User(None), start + INTERVAL), Some(7));
        assert_eq!(denials.admit(Source::User(None), start + INTERVAL), None);
    }
}
