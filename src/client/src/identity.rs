//! The unique identity of this process, sent with everything that it registers.

use crate::random;
use protocol::placement::v1::Identity;
use std::sync::LazyLock;
use std::time::SystemTime;

/// Generated on first use.
static IDENTITY: LazyLock<Identity> = LazyLock::new(|| {
    let mut incarnation = [0; 16];
    // Without randomness the incarnation is empty; the center then identifies the process by id and start time.
    let drawn = random::fill(&mut incarnation);
    // An upper bound on the start time, for display. No timeout depends on it.
    #[allow(
        clippy::disallowed_methods,
        reason = "the start time is only displayed"
    )]
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = now.unwrap_or_default().as_millis();
    Identity {
        address: String::new(),
        process_id: std::process::id(),
        started_ms: u64::try_from(now).unwrap_or(0),
        incarnation: drawn
            .map_or_else(|_| Vec::new(), |()| incarnation.to_vec())
            .into(),
    }
});

/// The identity of this process.
pub(crate) fn identity() -> Identity {
    IDENTITY.clone()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_is_stable() {
        assert_eq!(identity(), identity());
        assert_eq!(identity().incarnation.len(), 16);
        assert!(identity().started_ms > 0);
    }
}
