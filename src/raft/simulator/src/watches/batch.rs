//! Converts production watch batches to the checker's types.

use super::{Change, Version};
use protocol::mvccpb::KeyValue;
use state_machine::watch::Batch;

impl Version {
    /// Converts a received key-value.
    pub fn of(kv: &KeyValue) -> Version {
        Version {
            revision: kv.mod_revision,
            create_revision: kv.create_revision,
            version: kv.version,
            value: kv.value.to_vec(),
        }
    }
}

/// The events of a batch.
///
/// # Panics
/// When an event has no key-value, which never happens.
pub fn changes(batch: &Batch) -> Vec<Change> {
    let changes = batch.events().map(|event| {
        let message = event.to_message(batch.spec().previous);
        let kv = message.kv.expect("an event has its key");
        let is_put = message.r#type == 0;
        Change {
            revision: kv.mod_revision,
            key: kv.key.to_vec(),
            now: is_put.then(|| Version::of(&kv)),
            before: message.prev_kv.as_ref().map(Version::of),
        }
    });
    changes.collect()
}
