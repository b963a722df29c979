//! Wire encoding of a forwarded command's outcome: a tag byte and its payload. Never stored.

use bytes::Bytes;
use consensus::ProposeError;

const REPLY: u8 = 0;
/// The command was not applied, and can be retried on the next leader.
const NOT_APPLIED: u8 = 1;
const OVERLOADED: u8 = 2;
const TOO_LARGE: u8 = 3;
const UNKNOWN: u8 = 4;

pub(crate) fn encode(outcome: Result<Bytes, ProposeError>) -> Bytes {
    let error = match outcome {
        Ok(reply) => return [&[REPLY][..], &reply].concat().into(),
        Err(error) => error,
    };
    match error {
        ProposeError::NotLeader { .. }
        | ProposeError::Superseded { .. }
        | ProposeError::Stopping {
            outcome_unknown: false,
        } => Bytes::from_static(&[NOT_APPLIED]),
        ProposeError::Overloaded => Bytes::from_static(&[OVERLOADED]),
        ProposeError::TooLarge { bytes, bytes_max } => {
            let sizes = [bytes, bytes_max].map(|size| (size as u64).to_le_bytes());
            [&[TOO_LARGE][..], &sizes.concat()].concat().into()
        }
        ProposeError::OutcomeUnknown { .. }
        | ProposeError::Stopping {
            outcome_unknown: true,
        } => Bytes::from_static(&[UNKNOWN]),
    }
}

/// Decodes the response of member `leader`. An undecodable one means that the outcome is unknown.
pub(crate) fn decode(mut response: Bytes, leader: u64) -> Result<Bytes, ProposeError> {
    let leader = Some(leader);
    if response.is_empty() {
        return Err(ProposeError::OutcomeUnknown { leader });
    }
    let body = response.split_off(1);
    match response[0] {
        REPLY => Ok(body),
        NOT_APPLIED => Err(ProposeError::NotLeader { leader: None }),
        OVERLOADED => Err(ProposeError::Overloaded),
        TOO_LARGE => Err(too_large(&body).unwrap_or(ProposeError::OutcomeUnknown { leader })),
        _ => Err(ProposeError::OutcomeUnknown { leader }),
    }
}

fn too_large(body: &[u8]) -> Option<ProposeError> {
    let (bytes, rest) = body.split_first_chunk()?;
    let size = |bytes| usize::try_from(u64::from_le_bytes(bytes)).ok();
    Some(ProposeError::TooLarge {
        bytes: size(*bytes)?,
        bytes_max: size(rest.try_into().ok()?)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarder_learns_whether_command_was_applied() {
        let unknown = ProposeError::OutcomeUnknown { leader: Some(2) };
        let not_applied = ProposeError::NotLeader { leader: None };
        let too_large = ProposeError::TooLarge {
            bytes: 9,
            bytes_max: 8,
        };
        let stopping = |outcome_unknown| ProposeError::Stopping { outcome_unknown };
        for (sent, received) in [
            (Ok(Bytes::from("reply")), Ok(Bytes::from("reply"))),
            (Ok(Bytes::new()), Ok(Bytes::new())),
            (Err(not_applied.clone()), Err(not_applied.clone())),
            (
                Err(ProposeError::Superseded { leader: Some(3) }),
                Err(not_applied.clone()),
            ),
            (Err(stopping(false)), Err(not_applied)),
            (Err(stopping(true)), Err(unknown.clone())),
            (Err(ProposeError::Overloaded), Err(ProposeError::Overloaded)),
            (Err(too_large.clone()), Err(too_large)),
            (Err(unknown.clone()), Err(unknown.clone())),
        ] {
            assert_eq!(decode(encode(sent), 2), received);
        }
        for corrupt in [&[][..], &[TOO_LARGE, 1], &[99]] {
            let received = decode(Bytes::copy_from_slice(corrupt), 2);
            assert_eq!(received, Err(unknown.clone()));
        }
    }
}
