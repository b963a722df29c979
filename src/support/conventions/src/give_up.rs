//! The broadcast by which `placement-ctl shard give-up` has a leader of the broker library give up lost records.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;

/// The subject of the broadcast. Its payload is a [`Request`].
pub const SUBJECT: &str = "placement.give_up";
/// The result with which the leader says that it has done so. Any other answer is from an application's handler.
pub const DONE: &str = "given up";

/// Ranges of offsets, written as in `5..8,20..21`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offsets(pub Vec<Range<u64>>);

/// What a leader is to give up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The id of the broker that leads. The others do nothing.
    pub leader: u32,
    /// The name of the group.
    pub group: String,
    /// The number of the shard.
    pub number: u32,
    /// The lost records, as the leader has reported them.
    pub offsets: Offsets,
}

impl Offsets {
    /// The command that gives up these records of the `shard`, which is written as `GROUP/NUMBER`.
    pub fn command(&self, shard: &str) -> String {
        crate::remedy::command("shard give-up", &[shard], &format!("--offsets {self}"))
    }
}

impl fmt::Display for Offsets {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges = self.0.iter().map(|range| format!("{range:?}"));
        formatter.write_str(&Vec::from_iter(ranges).join(","))
    }
}

impl FromStr for Offsets {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Offsets, &'static str> {
        let range = |text: &str| -> Option<Range<u64>> {
            let (start, end) = text.split_once("..")?;
            let range: Range<u64> = start.parse().ok()?..end.parse().ok()?;
            (range.start < range.end).then_some(range)
        };
        let ranges: Option<Vec<_>> = text.split(',').map(range).collect();
        ranges
            .map(Offsets)
            .ok_or("expected the ranges that `cluster health` names, such as 5..8,20..21")
    }
}

impl Request {
    /// The inverse of `to_string`.
    pub fn parse(payload: &str) -> Option<Request> {
        let mut fields = payload.splitn(4, ' ');
        Some(Request {
            leader: fields.next()?.parse().ok()?,
            offsets: fields.next()?.parse().ok()?,
            number: fields.next()?.parse().ok()?,
            group: fields.next()?.to_owned(),
        })
    }
}

impl fmt::Display for Request {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Request {
            leader,
            group,
            number,
            offsets,
        } = self;
        write!(formatter, "{leader} {offsets} {number} {group}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_read_as_it_is_written() {
        let request = Request {
            leader: 2,
            group: "a b/c".to_owned(),
            number: 7,
            offsets: Offsets(vec![5..8, 20..21]),
        };
        assert_eq!(request.to_string(), "2 5..8,20..21 7 a b/c");
        assert_eq!(Request::parse(&request.to_string()), Some(request));
        for text in ["", "5", "5..", "5..5", "8..5", "5..8,", "5..=8"] {
            assert!(text.parse::<Offsets>().is_err(), "{text}");
        }
    }
}
