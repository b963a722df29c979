//! Limits the lines about denied changes for each user, so that no client can rotate the others' lines out of the log.

use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The lines that one user can cause at once.
const BURST: u32 = 200;
/// The time in which a user earns another line.
const INTERVAL: Duration = Duration::from_secs(1);

/// By user. Callers without one share an entry.
#[derive(Default)]
pub(super) struct Denials(BTreeMap<Option<String>, Allowance>);

struct Allowance {
    /// When the user has its whole burst again.
    restored: Instant,
    omitted: u64,
}

impl Denials {
    /// Counts a denial. If it gets a line, returns how many of the user's were left out before it.
    pub(super) fn admit(&mut self, user: Option<String>, now: Instant) -> Option<u64> {
        let allowance = self.0.entry(user).or_insert(Allowance {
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
        let logged = (0..BURST + 7).filter_map(|_| denials.admit(None, start));
        assert_eq!(logged.count(), BURST as usize);
        assert_eq!(denials.admit(Some("ann".to_owned()), start), Some(0));
        assert_eq!(denials.admit(None, start + INTERVAL), Some(7));
        assert_eq!(denials.admit(None, start + INTERVAL), None);
    }
}
