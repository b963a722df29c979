//! The requests that use deadlines, labels and counts. They share their keys with all other requests, so plain puts,
//! deletes and leases replace versions that have a deadline.

use super::{Client, Freshness, Request, key, value};
use crate::model::Change;
use bytes::Bytes;
use protocol::etcdserverpb::compare::CompareResult;
use protocol::etcdserverpb::request_op::Request as Operation;
use protocol::etcdserverpb::{Compare, PutRequest, RangeRequest, RequestOp, TxnRequest};
use protocol::placement::internal::v1::put_options::Deadline;
use protocol::placement::internal::v1::{CountOperand, PutOptions};
use state_machine::kv::{Label, encode_labels};
use test_random::Random;

/// Two values for each name that clients set, one a prefix of the other, and the label that the store sets.
const LABELS: [(&str, &str); 5] = [
    ("broker", "1"),
    ("broker", "12"),
    ("user", ""),
    ("user", "ann"),
    ("due", "true"),
];
/// Times until a deadline, from none to longer than an outage.
const DURATIONS_MS: [u64; 5] = [0, 50, 300, 1_500, 8_000];
/// The end of a range without an upper bound.
const UNBOUNDED: &[u8] = b"\0";

/// Finds and counts the latest keys of a range, with their attributes.
#[derive(Clone, Debug)]
pub(crate) struct Search {
    pub(crate) range: RangeRequest,
    /// Only keys with this label.
    pub(crate) label: Option<Label>,
}

impl Search {
    fn new(key: Bytes, range_end: Bytes, pair: Option<(&str, &str)>) -> Search {
        Search {
            range: RangeRequest {
                key,
                range_end,
                with_attributes: true,
                ..RangeRequest::default()
            },
            label: pair.map(|(name, value)| Label::new(name, value).expect("a valid label")),
        }
    }

    /// Draws a search. Its range is never inverted, so it can also be watched.
    pub(crate) fn draw(keys: u64, rng: &mut Random) -> Search {
        let first = rng.below(keys);
        let (start, end) = match rng.below(4) {
            0 => (key(first), Bytes::new()),
            1 => (key(first), key(first + 1 + rng.below(keys))),
            _ => (key(0), Bytes::from_static(UNBOUNDED)),
        };
        let pair = *rng.pick(&LABELS);
        Search::new(start, end, rng.chance(700).then_some(pair))
    }

    /// The searches of the whole store: one for each label, and one without.
    pub(crate) fn each() -> impl Iterator<Item = Search> {
        let pairs = LABELS.into_iter().map(Some).chain([None]);
        pairs.map(|pair| Search::new(key(0), Bytes::from_static(UNBOUNDED), pair))
    }

    /// The label in its stored form; empty without one.
    pub(crate) fn stored_label(&self) -> &[u8] {
        match &self.label {
            Some(label) => label.encoded(),
            None => &[],
        }
    }
}

impl Client {
    /// The next request that uses attributes. `unique` makes its written values distinct.
    pub(super) fn attribute_request(&mut self, unique: u64) -> Request {
        let freshness = *self.rng.pick(&[
            Freshness::Linearizable,
            Freshness::Session,
            Freshness::Serializable,
        ]);
        match self.rng.below(100) {
            0..=54 => Request::Write(Change::Put(self.attribute_put(unique))),
            55..=69 => Request::Write(self.counting_txn(unique)),
            70..=89 => {
                let mut search = Search::draw(self.keys, &mut self.rng);
                search.range.limit = *self.rng.pick(&[0, 0, 2]);
                Request::Search(search, freshness)
            }
            _ => {
                let range = RangeRequest {
                    with_attributes: true,
                    ..self.range()
                };
                Request::Read(range, freshness)
            }
        }
    }

    /// A put that writes a whole version, or only the deadline, or only the value.
    fn attribute_put(&mut self, unique: u64) -> PutRequest {
        let put = PutRequest {
            key: self.key(),
            prev_kv: self.rng.chance(300),
            ..PutRequest::default()
        };
        let keeping_labels = |deadline| PutOptions {
            labels: Bytes::new(),
            keep_labels: true,
            deadline,
        };
        match self.rng.below(10) {
            0..=6 => PutRequest {
                value: value(unique),
                // Keeping the lease gives labels to keys that end with it.
                ignore_lease: self.rng.chance(150),
                options: Some(PutOptions {
                    labels: self.labels(),
                    keep_labels: false,
                    deadline: self.deadline(),
                }),
                ..put
            },
            7..=8 => PutRequest {
                ignore_value: true,
                ignore_lease: true,
                options: Some(keeping_labels(self.deadline())),
                ..put
            },
            _ => PutRequest {
                value: value(unique),
                ignore_lease: true,
                options: Some(keeping_labels(Some(Deadline::KeepDeadline(true)))),
                ..put
            },
        }
    }

    /// At most one label of each name.
    fn labels(&mut self) -> Bytes {
        let names = [&LABELS[..2], &LABELS[2..4]].into_iter();
        let pairs = names.filter_map(|values| values.get(self.rng.index(3)).copied());
        encode_labels(pairs).expect("valid labels")
    }

    fn deadline(&mut self) -> Option<Deadline> {
        let duration_ms = *self.rng.pick(&DURATIONS_MS);
        match self.rng.below(5) {
            0..=1 => Some(Deadline::ExpireAfterMs(duration_ms)),
            2..=3 => Some(Deadline::DueAfterMs(duration_ms)),
            _ => None,
        }
    }

    /// Puts a key on the condition of a count, and then reads the range that was counted.
    fn counting_txn(&mut self, unique: u64) -> Change {
        let search = Search::draw(self.keys, &mut self.rng);
        let result = *self.rng.pick(&[
            CompareResult::Equal,
            CompareResult::NotEqual,
            CompareResult::Greater,
            CompareResult::Less,
        ]);
        let compare = Compare {
            result: result as i32,
            key: search.range.key.clone(),
            range_end: search.range.range_end.clone(),
            count: Some(CountOperand {
                keys: self.rng.below(4),
                label: Bytes::copy_from_slice(search.stored_label()),
            }),
            ..Compare::default()
        };
        let operation = |operation| RequestOp {
            request: Some(operation),
        };
        let put = operation(Operation::RequestPut(self.attribute_put(unique)));
        let read = operation(Operation::RequestRange(search.range));
        Change::Txn(TxnRequest {
            compare: vec![compare],
            success: vec![put, read.clone()],
            failure: vec![read],
        })
    }
}
