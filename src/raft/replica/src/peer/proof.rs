//! HMAC proofs that a peer knows the cluster token. The token is never sent, and each proof covers the other side's
//! nonce, so it cannot be replayed. Proofs do not prevent eavesdropping or a man in the middle; that needs TLS or a
//! private network.

use super::dismissal::Dismissal;
use crate::ClusterToken;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// Bytes of a nonce.
pub(super) const NONCE_BYTES: usize = 32;

/// Domain separators, so that one kind of proof cannot be reflected as another.
const CONNECTING: &[u8] = b"placement-center peer v1: connecting";
const ACCEPTING: &[u8] = b"placement-center peer v1: accepting";
const REMOVED: &[u8] = b"placement-center peer v1: removed";
const OTHER_INSTANCE: &[u8] = b"placement-center peer v1: other instance";
const OLDER_INCARNATION: &[u8] = b"placement-center peer v1: older incarnation";

/// The input of a proof: the handshake transcript so far.
pub(super) struct Proof<'a> {
    label: &'static [u8],
    nonce: &'a [u8],
    hello: &'a [u8],
    protocol: u32,
}

impl<'a> Proof<'a> {
    /// The connecting side's proof, over its encoded hello and the accepting side's nonce.
    pub(super) fn connecting(nonce: &'a [u8], hello: &'a [u8]) -> Proof<'a> {
        Proof {
            label: CONNECTING,
            nonce,
            hello,
            protocol: 0,
        }
    }

    /// The accepting side's proof, over the chosen version and the hello with its nonce.
    pub(super) fn accepting(nonce: &'a [u8], hello: &'a [u8], protocol: u32) -> Proof<'a> {
        Proof {
            label: ACCEPTING,
            nonce,
            hello,
            protocol,
        }
    }

    /// The accepting side's proof of a dismissal, over the hello with its nonce.
    pub(super) fn dismissing(dismissal: Dismissal, nonce: &'a [u8], hello: &'a [u8]) -> Proof<'a> {
        let label = match dismissal {
            Dismissal::Removed => REMOVED,
            Dismissal::OtherInstance => OTHER_INSTANCE,
            Dismissal::OlderIncarnation => OLDER_INCARNATION,
        };
        Proof {
            label,
            nonce,
            hello,
            protocol: 0,
        }
    }

    /// Computes the proof.
    pub(super) fn make(&self, token: &ClusterToken) -> Vec<u8> {
        self.mac(token).finalize().into_bytes().to_vec()
    }

    /// Verifies a proof in constant time.
    pub(super) fn holds(&self, token: &ClusterToken, proof: &[u8]) -> bool {
        self.mac(token).verify_slice(proof).is_ok()
    }

    fn mac(&self, token: &ClusterToken) -> Hmac<Sha256> {
        let key = token.expose().as_bytes();
        let mut mac = Hmac::new_from_slice(key).expect("HMAC takes keys of every length");
        let protocol = self.protocol.to_le_bytes();
        for part in [self.label, self.nonce, self.hello, &protocol] {
            // Length-prefixed, so that the input is unambiguous.
            mac.update(&(part.len() as u64).to_le_bytes());
            mac.update(part);
        }
        mac
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proof_is_bound_to_token_and_transcript() {
        let token = ClusterToken::new("the-token-of-these-tests").unwrap();
        let other = ClusterToken::new("another-token-than-theirs").unwrap();
        let proof = Proof::connecting(b"nonce", b"hello").make(&token);
        assert!(Proof::connecting(b"nonce", b"hello").holds(&token, &proof));
        assert!(!Proof::connecting(b"nonce", b"hello").holds(&other, &proof));
        assert!(!Proof::connecting(b"another", b"hello").holds(&token, &proof));
        assert!(!Proof::connecting(b"nonce", b"another").holds(&token, &proof));
        assert!(!Proof::connecting(b"nonceh", b"ello").holds(&token, &proof));
        assert!(!Proof::accepting(b"nonce", b"hello", 0).holds(&token, &proof));
        let dismissing = Proof::dismissing(Dismissal::Removed, b"nonce", b"hello");
        assert!(!dismissing.holds(&token, &proof));
        assert!(!Proof::connecting(b"nonce", b"hello").holds(&token, &proof[1..]));
        let proof = Proof::accepting(b"nonce", b"hello", 1).make(&token);
        assert!(!Proof::accepting(b"nonce", b"hello", 2).holds(&token, &proof));
    }
}
