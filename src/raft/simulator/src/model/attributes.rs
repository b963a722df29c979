//! Reference model for deadlines and labels. It has no index: every answer is derived from the versions of the keys.

use super::Model;
use crate::counters::Count;
use bytes::Bytes;
use protocol::etcdserverpb::compare::CompareResult;
use protocol::etcdserverpb::{Compare, PutRequest, RangeRequest};
use protocol::mvccpb::KeyValue;
use protocol::placement::internal::v1::put_options::Deadline as Wanted;
use protocol::placement::internal::v1::{CountOperand, KeysExpire, StoredAttributes};
use state_machine::kv::Rejection;

/// The label `due=true` in its stored form.
const DUE: &[u8] = b"\x03due\x04true";

/// The labels and the deadline of a version.
#[derive(Clone, Debug, Default)]
pub(super) struct Attributes {
    /// The labels that a client has set, in their stored form.
    labels: Bytes,
    is_due: bool,
    deadline: Option<Deadline>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Deadline {
    time_ms: u64,
    /// The key becomes due instead of being deleted.
    makes_due: bool,
}

impl Attributes {
    /// Whether it has a label, given in its stored form. The empty label matches every version.
    fn has(&self, label: &[u8]) -> bool {
        let mut rest = &self.labels[..];
        while !rest.is_empty() && !rest.starts_with(label) {
            let value_at = 1 + usize::from(rest[0]);
            rest = &rest[value_at + 1 + usize::from(rest[value_at])..];
        }
        rest.starts_with(label) || (self.is_due && label == DUE)
    }

    /// The form that a response has: the kind of the deadline, its time, and the labels with `due` last.
    fn stored(&self) -> Option<Box<StoredAttributes>> {
        let mut encoded = vec![0];
        if let Some(deadline) = self.deadline {
            encoded[0] = if deadline.makes_due { 2 } else { 1 };
            encoded.extend_from_slice(&deadline.time_ms.to_be_bytes());
        }
        encoded.extend_from_slice(&self.labels);
        if self.is_due {
            encoded.extend_from_slice(DUE);
        }
        (encoded.len() > 1).then(|| {
            Box::new(StoredAttributes {
                encoded: encoded.into(),
            })
        })
    }
}

/// The place of a deadline in the order in which they fire, as [`KeysExpire::from`] names it.
fn place(deadline: Deadline, kv: &KeyValue) -> Bytes {
    Bytes::from([&deadline.time_ms.to_be_bytes()[..], &kv.key[..]].concat())
}

impl Model {
    fn attributes_of(&self, kv: &KeyValue) -> Attributes {
        let found = self.attributes.get(&(kv.mod_revision, kv.key.clone()));
        found.cloned().unwrap_or_default()
    }

    /// All keys of a range at a revision that have a label, which may be empty.
    pub(crate) fn find(&self, range: &RangeRequest, label: &[u8], at: i64) -> Vec<KeyValue> {
        let mut kvs = self.live_keys(&range.key, &range.range_end, at);
        kvs.retain_mut(|kv| {
            let attributes = self.attributes_of(kv);
            if range.with_attributes {
                kv.attributes = attributes.stored();
            }
            attributes.has(label)
        });
        kvs
    }

    /// Whether a condition on a count holds.
    pub(super) fn count_holds(&self, compare: &Compare, operand: &CountOperand) -> bool {
        let kvs = self.live_keys(&compare.key, &compare.range_end, self.now.revision);
        let counts = |kv: &&KeyValue| self.attributes_of(kv).has(&operand.label);
        let keys = kvs.iter().filter(counts).count() as u64;
        match compare.result() {
            CompareResult::Equal => keys == operand.keys,
            CompareResult::NotEqual => keys != operand.keys,
            CompareResult::Greater => keys > operand.keys,
            CompareResult::Less => keys < operand.keys,
        }
    }

    /// Refuses a put that keeps a part of a missing key, or that would give a key both a lease and a deadline.
    pub(super) fn check_kept(&self, request: &PutRequest) -> Result<(), Rejection> {
        if !request.ignore_value && !request.ignore_lease {
            return Ok(());
        }
        let old = self.latest(&request.key).ok_or(Rejection::KeyNotFound)?;
        let sets_deadline = matches!(
            request
                .options
                .as_ref()
                .and_then(|options| options.deadline),
            Some(Wanted::ExpireAfterMs(_) | Wanted::DueAfterMs(_))
        );
        if sets_deadline && request.ignore_lease && old.lease != 0 {
            return Err(Rejection::LeaseAndDeadline);
        }
        Ok(())
    }

    /// The attributes of the version that a put writes. A plain put leaves none.
    pub(super) fn attributes_after(&mut self, request: &PutRequest) -> Attributes {
        let old = self.latest(&request.key);
        let old = old.map(|kv| self.attributes_of(&kv)).unwrap_or_default();
        let options = request.options.clone().unwrap_or_default();
        let after = |duration_ms: u64, makes_due: bool| Deadline {
            time_ms: self.time_ms + duration_ms,
            makes_due,
        };
        let (deadline, stays_due) = match options.deadline {
            None => (None, false),
            Some(Wanted::ExpireAfterMs(duration_ms)) => (Some(after(duration_ms, false)), false),
            Some(Wanted::DueAfterMs(duration_ms)) => (Some(after(duration_ms, true)), false),
            Some(Wanted::KeepDeadline(_)) => (old.deadline, old.is_due),
        };
        if old.deadline.is_some() && deadline != old.deadline {
            self.counts.push(if request.ignore_value {
                Count::DeadlinesMoved
            } else {
                Count::DeadlinesOverwritten
            });
        }
        Attributes {
            labels: if options.keep_labels {
                old.labels
            } else {
                options.labels
            },
            is_due: options.keep_labels && stays_due,
            deadline,
        }
    }

    /// The keys that have a deadline at a revision, in the order in which they fire.
    fn deadlines(&self, at: i64) -> Vec<(Deadline, KeyValue)> {
        let kvs = self.live_keys(&Bytes::new(), &Bytes::from_static(b"\0"), at);
        let mut found: Vec<(Deadline, KeyValue)> = kvs
            .into_iter()
            .filter_map(|kv| Some((self.attributes_of(&kv).deadline?, kv)))
            .collect();
        found.sort_by_key(|(deadline, kv)| (deadline.time_ms, kv.key.clone()));
        found
    }

    /// The times of the deadlines at a revision, earliest first.
    pub(crate) fn deadline_times(&self, at: i64) -> Vec<u64> {
        let deadlines = self.deadlines(at).into_iter();
        deadlines.map(|(deadline, _)| deadline.time_ms).collect()
    }

    /// Whether deadlines have caused the changes of a revision.
    pub(crate) fn is_by_deadline(&self, revision: i64) -> bool {
        self.by_deadline.contains(&revision)
    }

    /// Acts on the earliest deadlines of the current versions, and on none after the time of the entry. The revision
    /// has the keys that become due, and then those that are deleted, each in key order.
    pub(super) fn expire_keys(&mut self, command: &KeysExpire) {
        let mut passed = self.deadlines(self.now.revision);
        let mut places = passed.iter().map(|(deadline, kv)| place(*deadline, kv));
        if places.all(|other| other != command.from) {
            self.counts.push(Count::ExpiriesOvertaken);
        }
        let up_to_ms = command.up_to_ms.min(self.time_ms);
        passed.retain(|(deadline, kv)| {
            deadline.time_ms <= up_to_ms && place(*deadline, kv) >= command.from
        });
        passed.truncate(command.keys_max as usize);
        if passed.is_empty() {
            return;
        }
        passed.sort_by_key(|(deadline, kv)| (!deadline.makes_due, kv.key.clone()));
        self.now.revision += 1;
        self.by_deadline.insert(self.now.revision);
        for (deadline, kv) in passed {
            if deadline.makes_due {
                self.counts.push(Count::KeysBecameDue);
                let attributes = Attributes {
                    is_due: true,
                    deadline: None,
                    ..self.attributes_of(&kv)
                };
                let put = PutRequest {
                    key: kv.key,
                    value: kv.value,
                    ..PutRequest::default()
                };
                self.write(&put, attributes);
            } else {
                self.counts.push(Count::KeysExpired);
                self.delete_keys(&[kv], self.now.revision);
            }
        }
    }
}
