//! Removal notices: a handshake rejection that tells a server to shut down. Accepted only with a proof of the cluster
//! token.

use protocol::placement::internal::v1::PeerRefused;
use protocol::placement::internal::v1::peer_refused::Stray;
use tokio::sync::watch;

/// Why a server must shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dismissal {
    /// The server was removed. It may not know, because members that have applied the change stop sending to it,
    /// possibly before it received the change.
    Removed,
    /// The server's id belongs, or belonged, to a member with another data directory: its disk was wiped, or it never
    /// was that member. Alternatively, the sender's state diverged in a forced recovery; a server whose own state shows
    /// that may keep running.
    OtherInstance,
    /// The server runs on an older copy of the member's data directory, or the member runs twice.
    OlderIncarnation,
}

impl Dismissal {
    /// The dismissal that a rejection claims, not yet verified.
    pub(super) fn claimed(refused: &PeerRefused) -> Option<Dismissal> {
        match refused.stray() {
            _ if refused.removed => Some(Dismissal::Removed),
            Stray::OtherInstance => Some(Dismissal::OtherInstance),
            Stray::OlderIncarnation => Some(Dismissal::OlderIncarnation),
            Stray::Unspecified => None,
        }
    }

    /// The rejection message for this dismissal.
    pub(super) fn refusal(self, reason: String, proof: Vec<u8>) -> PeerRefused {
        let stray = match self {
            Dismissal::Removed => Stray::Unspecified,
            Dismissal::OtherInstance => Stray::OtherInstance,
            Dismissal::OlderIncarnation => Stray::OlderIncarnation,
        };
        PeerRefused {
            reason,
            removed: self == Dismissal::Removed,
            proof: proof.into(),
            stray: stray.into(),
        }
    }
}

/// The latest dismissal received, until it is consumed.
#[derive(Clone, Debug, Default)]
pub(super) struct Dismissals(watch::Sender<Option<Dismissal>>);

impl Dismissals {
    pub(super) fn notify(&self, dismissal: Dismissal) {
        self.0.send_replace(Some(dismissal));
    }

    /// Takes the next one. Cancel-safe.
    pub(super) async fn next(&self) -> Dismissal {
        let mut changes = self.0.subscribe();
        loop {
            let mut next = None;
            self.0.send_if_modified(|pending| {
                next = pending.take();
                false
            });
            if let Some(dismissal) = next {
                return dismissal;
            }
            // Cannot fail: `self` holds the sender.
            let _ = changes.changed().await;
        }
    }
}
