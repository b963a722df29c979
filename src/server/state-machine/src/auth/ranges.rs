//! Key sets, as used by permissions and requests.

use bytes::{BufMut, Bytes, BytesMut};

/// The keys in `start..end` (`None`: unbounded). Never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    start: Bytes,
    end: Option<Bytes>,
}

impl Span {
    /// Parses etcd's `key` and `range_end`: an empty end means the single key, and a single zero byte means unbounded.
    /// Returns `None` for an empty range (`range_end <= key`).
    pub fn new(key: &Bytes, range_end: &[u8]) -> Option<Span> {
        let end = match range_end {
            [] => return Some(Span::one(key)),
            [0] => None,
            end if end <= &key[..] => return None,
            end => Some(Bytes::copy_from_slice(end)),
        };
        Some(Span {
            start: key.clone(),
            end,
        })
    }

    /// A single key.
    pub fn one(key: &Bytes) -> Span {
        let mut next = BytesMut::with_capacity(key.len() + 1);
        next.put_slice(key);
        next.put_u8(0);
        Span {
            start: key.clone(),
            end: Some(next.freeze()),
        }
    }

    /// The keys in `start..end`.
    pub fn between(start: &Bytes, end: Option<&Bytes>) -> Span {
        Span {
            start: start.clone(),
            end: end.cloned(),
        }
    }
}

/// A key set, stored as sorted spans that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranges(Vec<Span>);

impl Ranges {
    /// Whether every key of `wanted` is in the set.
    pub fn cover(&self, wanted: &Span) -> bool {
        let after = self.0.partition_point(|span| span.start <= wanted.start);
        let Some(span) = after.checked_sub(1).and_then(|at| self.0.get(at)) else {
            return false;
        };
        match (&span.end, &wanted.end) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(end), Some(wanted_end)) => wanted_end <= end,
        }
    }
}

impl FromIterator<Span> for Ranges {
    /// The union.
    fn from_iter<I: IntoIterator<Item = Span>>(spans: I) -> Ranges {
        let mut spans: Vec<Span> = spans.into_iter().collect();
        spans.sort_unstable_by(|a, b| a.start.cmp(&b.start));
        let mut merged: Vec<Span> = Vec::with_capacity(spans.len());
        for span in spans {
            match merged.last_mut() {
                // An unbounded span covers all later ones.
                Some(Span { end: None, .. }) => {}
                Some(Span { end: Some(end), .. }) if span.start <= *end => {
                    if span.end.as_ref().is_none_or(|own| own > end) {
                        let last = merged.last_mut();
                        last.expect("it was matched above").end = span.end;
                    }
                }
                _ => merged.push(span),
            }
        }
        Ranges(merged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn span(key: &str, range_end: &str) -> Option<Span> {
        Span::new(
            &Bytes::copy_from_slice(key.as_bytes()),
            range_end.as_bytes(),
        )
    }

    fn covers(granted: &[(&str, &str)], key: &str, range_end: &str) -> bool {
        let granted: Ranges = granted
            .iter()
            .filter_map(|(key, end)| span(key, end))
            .collect();
        granted.cover(&span(key, range_end).expect("there are keys"))
    }

    #[test]
    fn single_key_grant_covers_no_other_key() {
        // The end `\0` means "from this key on" and must not be read as "this key".
        assert!(covers(&[("a", "")], "a", ""));
        for wider in ["\0", "b", "a\0\0", "aa"] {
            assert!(!covers(&[("a", "")], "a", wider), "{wider:?}");
        }
        assert!(
            covers(&[("a", "")], "a", "a\0"),
            "the equivalent explicit range"
        );
    }

    #[test]
    fn adjacent_spans_merge_and_gaps_remain() {
        assert!(covers(&[("b", "c"), ("a", "b")], "a", "c"));
        assert!(!covers(&[("a", "b"), ("b\0", "c")], "a", "c"));
        assert!(covers(&[("a", "\0"), ("b", "c")], "x", "\0"));
        assert!(!covers(&[("a", "b")], "a", "\0"));
        assert!(!covers(&[], "a", ""));
        assert_eq!(span("b", "a"), None);
        assert_eq!(span("b", "b"), None);
    }

    /// Single-letter bounds, so that random cases hit the boundaries.
    fn letters() -> impl Strategy<Value = (u8, u8)> {
        (b'a'..=b'h', prop_oneof![Just(0), b'a'..=b'i'])
    }

    proptest! {
        #[test]
        fn cover_matches_per_key_check(granted in prop::collection::vec(letters(), 0..6), wanted in letters()) {
            let read = |(key, end): (u8, u8)| Span::new(&Bytes::copy_from_slice(&[key]), &[end]);
            let contains = |span: &Span, key: &[u8]| {
                span.start[..] <= *key && span.end.as_ref().is_none_or(|end| *key < end[..])
            };
            let spans: Vec<Span> = granted.iter().copied().filter_map(read).collect();
            let ranges: Ranges = spans.iter().cloned().collect();
            if let Some(wanted) = read(wanted) {
                // Bounds are letters, so each letter and one key just after it represent all keys.
                let keys = (b'a'..=b'z').flat_map(|letter| [vec![letter], vec![letter, 0]]);
                let each = keys
                    .filter(|key| contains(&wanted, key))
                    .all(|key| spans.iter().any(|span| contains(span, &key)));
                prop_assert_eq!(ranges.cover(&wanted), each);
            }
        }
    }
}
