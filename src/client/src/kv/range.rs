//! Key ranges in etcd's representation. Pure.

use bytes::Bytes;

/// As a range end, unbounded; as a start, the first key.
const ZERO: Bytes = Bytes::from_static(b"\0");

/// First key and exclusive end of all keys that start with `prefix`; every key for an empty one.
pub(crate) fn of_prefix(prefix: Bytes) -> (Bytes, Bytes) {
    let end = prefix_end(&prefix);
    if prefix.is_empty() {
        (ZERO, end)
    } else {
        (prefix, end)
    }
}

/// The first key after all keys with `prefix`, or [`ZERO`] if there is none.
fn prefix_end(prefix: &[u8]) -> Bytes {
    let Some(last) = prefix.iter().rposition(|byte| *byte != u8::MAX) else {
        return ZERO;
    };
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    end.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_maps_to_range() {
        let cases: [(&'static [u8], &[u8], &[u8]); 5] = [
            (b"a/", b"a/", b"a0"),
            (b"a\xff", b"a\xff", b"b"),
            (b"\xff\xff", b"\xff\xff", b"\0"),
            (b"", b"\0", b"\0"),
            (b"a\0", b"a\0", b"a\x01"),
        ];
        for (prefix, key, end) in cases {
            let range = of_prefix(Bytes::from_static(prefix));
            assert_eq!(
                (range.0.as_ref(), range.1.as_ref()),
                (key, end),
                "{prefix:?}"
            );
        }
    }
}
