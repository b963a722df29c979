//! Labels in their stored form: for each, the length of its name in one byte, the name, and the same for its value.
//! No label is then a prefix of another, so it can begin the key of an index row.

use super::Rejection;
use bytes::Bytes;

/// The limits of a version's labels. Part of the log's semantics, because all members must refuse the same puts.
const LABELS_MAX: usize = 8;
const NAME_BYTES_MAX: usize = 64;
/// The label `due=true`, which only the store sets.
pub(super) const DUE: &[u8] = b"\x03due\x04true";

/// One valid label, by which keys are found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label(Bytes);

impl Label {
    /// Checks the name and the value.
    pub fn new(name: &str, value: &str) -> Result<Label, Rejection> {
        encode_labels([(name, value)]).map(Label)
    }

    /// The stored form.
    pub fn encoded(&self) -> &Bytes {
        &self.0
    }
}

/// The stored form of pairs whose names ascend. [`super::check_put`] checks them as a whole.
pub fn encode_labels<'t>(
    labels: impl IntoIterator<Item = (&'t str, &'t str)>,
) -> Result<Bytes, Rejection> {
    let mut out = Vec::new();
    for (name, value) in labels {
        check_name(name.as_bytes())?;
        let value_bytes = u8::try_from(value.len()).map_err(|_| Rejection::LabelValueTooLong)?;
        out.reserve(2 + name.len() + value.len());
        out.push(name.len() as u8);
        out.extend_from_slice(name.as_bytes());
        out.push(value_bytes);
        out.extend_from_slice(value.as_bytes());
    }
    Ok(out.into())
}

fn check_name(name: &[u8]) -> Result<(), Rejection> {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"_.-/".contains(byte);
    let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.iter().all(is_allowed);
    is_valid.then_some(()).ok_or(Rejection::InvalidLabelName)
}

/// Checks the labels that a put sets.
pub(super) fn check(encoded: &[u8]) -> Result<(), Rejection> {
    let mut labels = Labels(encoded);
    let mut last: &[u8] = &[];
    for (index, label) in labels.by_ref().enumerate() {
        let (name, _) = parts(label);
        check_name(name)?;
        if name == parts(DUE).0 {
            return Err(Rejection::ReservedLabel);
        }
        if index == LABELS_MAX {
            return Err(Rejection::TooManyLabels);
        }
        if name <= std::mem::replace(&mut last, name) {
            return Err(Rejection::InvalidLabelName);
        }
    }
    labels
        .0
        .is_empty()
        .then_some(())
        .ok_or(Rejection::InvalidLabelName)
}

/// Whether `encoded` is exactly one label.
pub(super) fn is_one(encoded: &[u8]) -> bool {
    Labels(encoded).next() == Some(encoded)
}

/// The name and the value of a label that [`Labels`] has yielded.
pub(super) fn parts(label: &[u8]) -> (&[u8], &[u8]) {
    let value_at = 1 + usize::from(label[0]);
    (&label[1..value_at], &label[value_at + 1..])
}

/// Yields each stored label whole, and ends before one that is cut off.
#[derive(Clone, Debug)]
pub(super) struct Labels<'a>(pub(super) &'a [u8]);

impl<'a> Iterator for Labels<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let value_at = 1 + usize::from(*self.0.first()?);
        let length = value_at + 1 + usize::from(*self.0.get(value_at)?);
        let (label, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(label)
    }
}
