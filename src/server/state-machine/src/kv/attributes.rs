//! What a version has beyond etcd's fields: a deadline and labels.
//!
//! The stored form is empty without either. Otherwise its first byte says what happens at the deadline, whose time
//! follows in eight bytes if there is one. The labels come last.

use super::label::{self, DUE, Labels};
use protocol::mvccpb::KeyValue;
use protocol::placement::internal::v1::put_options::Deadline as Wanted;
use protocol::placement::internal::v1::{PutOptions, StoredAttributes};

/// The data format of labels, deadlines and counts as conditions.
pub const FORMAT: u8 = 6;
/// The longest time until a deadline, which is also that of a lease.
pub const DURATION_MS_MAX: u64 = 9_000_000_000_000;

const NO_DEADLINE: u8 = 0;
const EXPIRE: u8 = 1;
const BECOME_DUE: u8 = 2;

/// What happens to a key at its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The key is deleted.
    Expire,
    /// The key gets the label `due=true`, in a version without a deadline.
    BecomeDue,
}

/// The deadline of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    pub action: Action,
    /// The log time of the deadline, in milliseconds since the Unix epoch.
    pub time_ms: u64,
}

/// The deadline and the labels of a version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attributes<'a>(pub(super) &'a [u8]);

impl<'a> Attributes<'a> {
    /// Those of a key that was read with its attributes.
    pub fn of(stored: &'a KeyValue) -> Attributes<'a> {
        Attributes(
            stored
                .attributes
                .as_ref()
                .map_or(&[], |attributes| &attributes.encoded),
        )
    }

    /// The deadline and the bytes after it; `None` if they are malformed.
    fn split(self) -> Option<(Option<Deadline>, &'a [u8])> {
        let (action, rest) = match self.0 {
            [] => return Some((None, &[])),
            [NO_DEADLINE, labels @ ..] => return Some((None, labels)),
            [EXPIRE, rest @ ..] => (Action::Expire, rest),
            [BECOME_DUE, rest @ ..] => (Action::BecomeDue, rest),
            _ => return None,
        };
        let (time, labels) = rest.split_first_chunk()?;
        let time_ms = u64::from_be_bytes(*time);
        Some((Some(Deadline { action, time_ms }), labels))
    }

    pub(super) fn is_well_formed(self) -> bool {
        self.split().is_some_and(|(_, labels)| {
            Labels(labels).map(<[u8]>::len).sum::<usize>() == labels.len()
        })
    }

    pub fn deadline(self) -> Option<Deadline> {
        self.split()?.0
    }

    /// The names and values of the labels.
    pub fn pairs(self) -> impl Iterator<Item = (String, String)> {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        self.labels()
            .map(label::parts)
            .map(move |(name, value)| (text(name), text(value)))
    }

    pub(super) fn labels(self) -> Labels<'a> {
        Labels(self.split().map_or(&[], |(_, labels)| labels))
    }

    /// Whether it has this label, given in its stored form.
    pub fn has(self, label: &[u8]) -> bool {
        self.labels().any(|own| own == label)
    }

    /// A copy for a response.
    #[inline]
    pub(super) fn to_message(self) -> Option<Box<StoredAttributes>> {
        (!self.0.is_empty()).then(|| {
            Box::new(StoredAttributes {
                encoded: self.0.to_vec().into(),
            })
        })
    }

    /// The stored form for the version that a put at `now_ms` writes over one with these attributes.
    pub(super) fn after_put(self, options: &PutOptions, now_ms: u64) -> Vec<u8> {
        let after = |action, duration_ms| {
            Some(Deadline {
                action,
                time_ms: now_ms.saturating_add(duration_ms),
            })
        };
        let deadline = match options.deadline {
            None => None,
            Some(Wanted::ExpireAfterMs(duration_ms)) => after(Action::Expire, duration_ms),
            Some(Wanted::DueAfterMs(duration_ms)) => after(Action::BecomeDue, duration_ms),
            Some(Wanted::KeepDeadline(_)) => self.deadline(),
        };
        if !options.keep_labels {
            return encode(deadline, Labels(&options.labels));
        }
        let stays_due = matches!(options.deadline, Some(Wanted::KeepDeadline(_)));
        encode(
            deadline,
            self.labels().filter(|label| stays_due || *label != DUE),
        )
    }

    /// The stored form for the version in which the key has become due.
    pub(super) fn after_due(self) -> Vec<u8> {
        encode(
            None,
            self.labels().filter(|label| *label != DUE).chain([DUE]),
        )
    }
}

fn encode<'l>(deadline: Option<Deadline>, labels: impl Iterator<Item = &'l [u8]>) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    match deadline {
        None => out.push(NO_DEADLINE),
        Some(Deadline { action, time_ms }) => {
            out.push(match action {
                Action::Expire => EXPIRE,
                Action::BecomeDue => BECOME_DUE,
            });
            out.extend_from_slice(&time_ms.to_be_bytes());
        }
    }
    labels.for_each(|label| out.extend_from_slice(label));
    if out == [NO_DEADLINE] {
        out.clear();
    }
    out
}
