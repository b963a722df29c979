//! What the native API and REST report of an event, with or without a label.

use crate::error::ServiceError;
use protocol::placement::v1::key_event::Kind;
use state_machine::kv::{Event, Label, LabelChange, Rejection};

/// How a watcher sees `event`; `None` if its `label` has nothing to do with it.
///
/// # Errors
/// [`Rejection::Compacted`] if the key's labels before the event are no longer known.
pub(crate) fn kind(event: &Event, label: Option<&Label>) -> Result<Option<Kind>, ServiceError> {
    match label.map_or(LabelChange::Labeled, |label| event.label_change(label)) {
        LabelChange::Labeled if event.is_delete() => Ok(Some(Kind::Delete)),
        LabelChange::Labeled => Ok(Some(Kind::Put)),
        LabelChange::Lost => Ok(Some(Kind::Unlabeled)),
        LabelChange::Unrelated => Ok(None),
        LabelChange::Unknown => Err(Rejection::Compacted.into()),
    }
}
