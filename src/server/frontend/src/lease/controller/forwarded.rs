//! Batched lease requests that a follower forwards to the Raft leader.

use super::Leases;
use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
use protocol::placement::internal::v1::leases_told::{Deadline, Life as Wire, life::State};
use protocol::placement::internal::v1::{LeasesAsked, LeasesTold};
use state_machine::lease::TimeToLive;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum leases per request. The sender splits larger batches.
pub(crate) const IDS_MAX: usize = 1024;
/// Time limit for handling a request. Callers also have their own deadlines.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

pub fn encode_request(ids: &[i64], renew: bool) -> Bytes {
    let request = LeasesAsked {
        ids: ids.to_vec(),
        renew,
        deadlines: None,
    };
    request.encode_to_vec().into()
}

/// Decodes the response to a request for `count` leases; `None` if the other member could not handle it.
pub fn decode_response(bytes: Bytes, count: usize) -> Option<Vec<TimeToLive>> {
    let response = LeasesTold::decode(bytes).ok()?;
    if response.lives.len() != count {
        return None;
    }
    let lives = response.lives.iter().map(|life| match life.state() {
        State::Missing => Some(TimeToLive::Missing),
        State::Expiring => Some(TimeToLive::Expiring),
        State::Live => Some(TimeToLive::Live {
            ttl: life.ttl,
            remaining_ms: life.remaining_ms,
        }),
        State::Unspecified => None,
    });
    lives.collect()
}

impl Leases {
    /// Handles an encoded request from another member. An empty response means failure.
    pub fn handle_forwarded(&self, encoded: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            let response = match LeasesAsked::decode(encoded) {
                Ok(LeasesAsked {
                    deadlines: Some(asked),
                    ..
                }) => return encode_response(Vec::new(), self.hand_over(asked)),
                Ok(request) if request.ids.len() <= IDS_MAX => {
                    let lives = async {
                        if request.renew {
                            self.renew(&request.ids).await
                        } else {
                            self.lives(&request.ids).await
                        }
                    };
                    timeout(RESPONSE_TIMEOUT, lives).await
                }
                _ => return Bytes::new(),
            };
            let Ok(Ok(lives)) = response else {
                return Bytes::new();
            };
            encode_response(lives.into_iter().map(wire).collect(), Vec::new())
        })
    }
}

fn encode_response(lives: Vec<Wire>, deadlines: Vec<Deadline>) -> Bytes {
    LeasesTold { lives, deadlines }.encode_to_vec().into()
}

fn wire(life: TimeToLive) -> Wire {
    let (state, ttl, remaining_ms) = match life {
        TimeToLive::Missing => (State::Missing, 0, 0),
        TimeToLive::Expiring => (State::Expiring, 0, 0),
        TimeToLive::Live { ttl, remaining_ms } => (State::Live, ttl, remaining_ms),
    };
    Wire {
        state: state.into(),
        ttl,
        remaining_ms,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_round_trip() {
        let lives = [
            TimeToLive::Missing,
            TimeToLive::Expiring,
            TimeToLive::Live {
                ttl: 60,
                remaining_ms: 59_999,
            },
        ];
        let response = |lives: Vec<Wire>| encode_response(lives, Vec::new());
        let all: Vec<_> = lives.map(wire).to_vec();
        assert_eq!(
            decode_response(response(all.clone()), 3),
            Some(lives.to_vec())
        );
        assert_eq!(
            decode_response(response(all), 2),
            None,
            "wrong number of leases"
        );
        assert_eq!(decode_response(Bytes::new(), 1), None, "empty response");
        let unknown = Wire::default();
        assert_eq!(
            decode_response(response(vec![unknown]), 1),
            None,
            "state from a newer version"
        );
        assert_eq!(decode_response(Bytes::from_static(b"\xff"), 1), None);
    }
}
