//! Watch events. Each event is encoded lazily, once, and shared by all watchers.

use super::CURRENT;
use super::attributes::Attributes;
use super::label::Label;
use super::record::{Record, Value};
use bytes::Bytes;
use mutants::mutant;
use prost::Message;
use protocol::mvccpb::event::EventType;
use protocol::mvccpb::{self, KeyValue};
use std::sync::{Arc, OnceLock};
use storage::{Read, Result};

/// Estimated per-event memory overhead.
const EVENT_OVERHEAD_BYTES: usize = 200;
/// Maximum number of copies an event holds: the stored form, and the encodings with and without the previous version.
pub const COPIES_MAX: usize = 3;
/// Memory limit for the events of one apply batch. Watchers read the revisions beyond it from the store.
const KEPT_BYTES_MAX: usize = 32 << 20;

/// One change of one key.
#[derive(Debug)]
pub struct Event {
    key: Bytes,
    revision: i64,
    by_deadline: bool,
    /// The new version as a validated record with an inline value; `None` for a delete.
    version: Option<Bytes>,
    /// The previous version, in the same form.
    previous: Option<Bytes>,
    encoded: OnceLock<Bytes>,
    encoded_with_previous: OnceLock<Bytes>,
}

/// What a change means to a watcher of one label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LabelChange {
    /// The key has the label, or had it until this deletion.
    Labeled,
    /// The key was written without the label, which it had before.
    Lost,
    Unrelated,
    /// The key may have had the label, but that version is compacted.
    Unknown,
}

/// The events of one revision, in order. Never empty.
#[derive(Debug)]
pub struct Revision {
    number: i64,
    events: Box<[Event]>,
    bytes: usize,
}

impl Event {
    /// The key that changed.
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// The revision of the change.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Whether the key was deleted.
    pub fn is_delete(&self) -> bool {
        self.version.is_none()
    }

    /// Whether the key has expired or become due.
    pub fn is_by_deadline(&self) -> bool {
        self.by_deadline
    }

    /// The new version with its attributes; `None` for a delete.
    pub fn version(&self) -> Option<KeyValue> {
        self.version
            .as_ref()
            .map(|version| self.key_value(version, true))
    }

    /// The previous version with its attributes, if there is one and it was read.
    pub fn previous(&self) -> Option<KeyValue> {
        self.previous
            .as_ref()
            .map(|version| self.key_value(version, true))
    }

    /// Relates the change to a label. The watcher must have asked for previous versions.
    pub fn label_change(&self, label: &Label) -> LabelChange {
        let [new, old] =
            [&self.version, &self.previous].map(|version| version.as_ref().map(record));
        let has = |attributes: Attributes<'_>| attributes.has(label.encoded());
        match (new, old) {
            (Some(new), _) if has(new.attributes) => LabelChange::Labeled,
            (None, Some(old)) if has(old.attributes) => LabelChange::Labeled,
            (Some(_), Some(old)) if has(old.attributes) => LabelChange::Lost,
            (_, Some(_)) | (Some(Record { version: 1, .. }), None) => LabelChange::Unrelated,
            (_, None) => LabelChange::Unknown,
        }
    }

    /// The encoded `mvccpb.Event`, optionally with the previous version.
    pub fn encoded(&self, with_previous: bool) -> Bytes {
        let slot = if with_previous && self.previous.is_some() {
            &self.encoded_with_previous
        } else {
            &self.encoded
        };
        let encode = || self.to_message(with_previous).encode_to_vec().into();
        slot.get_or_init(encode).clone()
    }

    /// Builds the proto message. Values share the event's memory.
    pub fn to_message(&self, with_previous: bool) -> mvccpb::Event {
        let (kind, kv) = match &self.version {
            Some(version) if mutant!(AlwaysNew) => {
                let put = KeyValue {
                    create_revision: self.revision,
                    version: 1,
                    ..self.key_value(version, false)
                };
                (EventType::Put, put)
            }
            Some(version) => (EventType::Put, self.key_value(version, false)),
            None => {
                let deleted = KeyValue {
                    key: self.key.clone(),
                    mod_revision: self.revision,
                    ..KeyValue::default()
                };
                (EventType::Delete, deleted)
            }
        };
        let previous = self.previous.as_ref().filter(|_| with_previous);
        mvccpb::Event {
            r#type: kind.into(),
            kv: Some(kv),
            prev_kv: previous.map(|version| self.key_value(version, false)),
        }
    }

    fn key_value(&self, version: &Bytes, with_attributes: bool) -> KeyValue {
        let record = record(version);
        let Value::Inline(value) = record.value else {
            unreachable!("the value was inlined when the event was made");
        };
        record.to_key_value_with(self.key.clone(), version.slice_ref(value), with_attributes)
    }

    fn bytes(&self) -> usize {
        let length = |version: &Option<Bytes>| version.as_ref().map_or(0, Bytes::len);
        let own = self.key.len() + length(&self.version) + length(&self.previous);
        EVENT_OVERHEAD_BYTES + COPIES_MAX * own
    }
}

fn record(version: &Bytes) -> Record<'_> {
    Record::decode(CURRENT, version).expect("the version was decoded when the event was made")
}

impl Revision {
    /// The revision number.
    pub fn number(&self) -> i64 {
        self.number
    }

    /// The events, in order.
    pub fn events(&self) -> &[Event] {
        &self.events
    }

    /// Upper estimate of the memory held.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Splits the revision into one per event. Used only by a mutant.
    pub fn parts(&self) -> Vec<Arc<Revision>> {
        let parts = self.events.iter().map(|event| {
            let event = Event {
                key: event.key.clone(),
                revision: event.revision,
                by_deadline: event.by_deadline,
                version: event.version.clone(),
                previous: event.previous.clone(),
                encoded: OnceLock::new(),
                encoded_with_previous: OnceLock::new(),
            };
            Arc::new(Revision {
                number: self.number,
                bytes: event.bytes(),
                events: [event].into(),
            })
        });
        parts.collect()
    }
}

/// Collects events, one revision at a time.
#[derive(Debug)]
pub(super) struct Collector {
    is_enabled: bool,
    /// A revision that takes the events beyond this size is dropped.
    bytes_max: usize,
    open: Vec<Event>,
    open_bytes: usize,
    done: Vec<Arc<Revision>>,
    done_bytes: usize,
}

/// Starts disabled, with the standard memory limit.
impl Default for Collector {
    fn default() -> Collector {
        Collector {
            is_enabled: false,
            bytes_max: KEPT_BYTES_MAX,
            open: Vec::new(),
            open_bytes: 0,
            done: Vec::new(),
            done_bytes: 0,
        }
    }
}

/// Input to the collector, with both versions in stored form.
pub(super) struct NewEvent<'a> {
    pub(super) key: &'a [u8],
    pub(super) revision: i64,
    pub(super) by_deadline: bool,
    /// `None` when the key was deleted.
    pub(super) version: Option<Bytes>,
    pub(super) previous: Option<Bytes>,
}

impl Collector {
    /// An enabled collector with its own memory limit.
    pub(super) fn within(bytes_max: usize) -> Collector {
        Collector {
            is_enabled: true,
            bytes_max,
            ..Collector::default()
        }
    }

    /// Whether the next event would be kept. Check before copying anything for it.
    pub(super) fn is_enabled(&self) -> bool {
        self.is_enabled && !self.is_oversized()
    }

    /// Whether the revision being collected is dropped.
    pub(super) fn is_oversized(&self) -> bool {
        self.done_bytes + self.open_bytes > self.bytes_max
    }

    /// Enables or disables collection. Call only between revisions, or one would be incomplete.
    pub(super) fn set_enabled(&mut self, is_enabled: bool) {
        self.is_enabled = is_enabled;
    }

    /// Adds an event. It outlives `reader`, so it gets copies of the values that are stored separately.
    pub(super) fn add<R: Read>(&mut self, reader: &R, changed: NewEvent<'_>) -> Result<()> {
        let inline = |version: Bytes| -> Result<Bytes> {
            let record = Record::decode(CURRENT, &version)?;
            if let Value::Inline(_) = record.value {
                return Ok(version);
            }
            let value = record.read_value(reader)?;
            let value = Value::Inline(&value);
            Ok(Record { value, ..record }.encode().into())
        };
        let event = Event {
            key: Bytes::copy_from_slice(changed.key),
            revision: changed.revision,
            by_deadline: changed.by_deadline,
            version: changed.version.map(inline).transpose()?,
            previous: changed.previous.map(inline).transpose()?,
            encoded: OnceLock::new(),
            encoded_with_previous: OnceLock::new(),
        };
        self.open_bytes += event.bytes();
        self.open.push(event);
        if self.is_oversized() {
            self.open = Vec::new();
        }
        Ok(())
    }

    /// Ends a revision. An empty or oversized one is dropped.
    pub(super) fn close(&mut self, number: i64) {
        let bytes = std::mem::take(&mut self.open_bytes);
        if self.open.is_empty() {
            return;
        }
        let events: Box<[Event]> = std::mem::take(&mut self.open).into();
        self.done_bytes += bytes;
        self.done.push(Arc::new(Revision {
            number,
            events,
            bytes,
        }));
    }

    /// Size of the revision being collected.
    pub(super) fn open_bytes(&self) -> usize {
        self.open_bytes
    }

    /// Takes the revisions completed since the last call.
    pub(super) fn take(&mut self) -> Vec<Arc<Revision>> {
        self.done_bytes = 0;
        std::mem::take(&mut self.done)
    }
}
