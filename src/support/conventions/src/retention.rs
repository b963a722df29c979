//! The group setting `retention`, as the broker library reads it.

use host::quantity::Unit;

/// The name of the setting.
pub const RETENTION: &str = "retention";

/// How much of a shard is kept. A record goes once it is beyond either limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limit {
    /// The records up to this age.
    pub age_ms: Option<u64>,
    /// The newest records of this size.
    pub bytes: Option<u64>,
}

impl Limit {
    /// Needs a unit. `M` could mean minutes, months or megabytes, and a wrong guess would delete records.
    ///
    /// It must accept nothing more that a user may have stored, or an upgrade would begin to delete records. So two
    /// limits need their labels, as in `time:7d,size:10GiB`.
    pub fn parse(text: &str) -> Option<Limit> {
        let mut limit = Limit::default();
        if let [first, second] = Vec::from_iter(text.split(','))[..] {
            let part = |label| {
                [first, second]
                    .iter()
                    .find_map(|part| part.trim().strip_prefix(label))
            };
            limit.age_ms = Some(Limit::parse(part("time:")?)?.age_ms?);
            limit.bytes = Some(Limit::parse(part("size:")?)?.bytes?);
            return Some(limit);
        }
        match text.trim().chars().last()? {
            'B' | 'b' => limit.bytes = Some(Unit::Bytes.parse(text.trim())?),
            unit if unit.is_alphabetic() && !text.contains('M') => {
                limit.age_ms = Some(Unit::Milliseconds.parse(text.trim())?)
            }
            _ => return None,
        }
        Some(limit)
    }

    /// This limit without a time or a size that is too large to be read back, for which the other would be ignored too.
    #[must_use]
    pub fn representable(self) -> Limit {
        let is_read_back = |limit: Limit| Limit::parse(&limit.to_string()) == Some(limit);
        Limit {
            age_ms: self.age_ms.filter(|_| {
                is_read_back(Limit {
                    bytes: None,
                    ..self
                })
            }),
            bytes: self.bytes.filter(|_| {
                is_read_back(Limit {
                    age_ms: None,
                    ..self
                })
            }),
        }
    }
}

/// The value of the setting; empty without a limit.
impl std::fmt::Display for Limit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (self.age_ms, self.bytes) {
            (Some(age_ms), Some(bytes)) => write!(f, "time:{age_ms}ms,size:{bytes}B"),
            (Some(age_ms), None) => write!(f, "{age_ms}ms"),
            (None, Some(bytes)) => write!(f, "{bytes}B"),
            (None, None) => Ok(()),
        }
    }
}

/// Whether a value asks for all records to be kept. [`Limit::parse`] finds no limit in such a value, as in a malformed
/// one, but it deserves no warning.
pub fn is_unlimited(text: &str) -> bool {
    ["-1", "forever"]
        .iter()
        .any(|word| text.trim().eq_ignore_ascii_case(word))
}

/// The valid spelling of a size that lacks its `B`, such as `10GiB` for `10g`.
pub fn as_size(text: &str) -> Option<String> {
    let text = text.trim().to_uppercase();
    let stem = text.trim_end_matches('I');
    let size = format!("{stem}iB");
    (stem.ends_with(char::is_alphabetic) && Limit::parse(&size).is_some()).then_some(size)
}

/// What to write instead of a value that [`Limit::parse`] refuses.
pub fn suggestion(text: &str) -> String {
    let parts = Vec::from_iter(text.split([',', ';', '+', '/', ' ', ':', '=']));
    let find = |field: fn(Limit) -> Option<u64>| {
        parts
            .iter()
            .find(|part| Limit::parse(part).and_then(field).is_some())
    };
    match (find(|limit| limit.age_ms), find(|limit| limit.bytes)) {
        (Some(time), Some(size)) => return format!("time:{time},size:{size}"),
        _ if text.contains(',') && text.contains(':') => {
            return "both limits like time:7d,size:10GiB".to_owned();
        }
        (Some(one), None) | (None, Some(one)) if text.contains(':') => return one.to_string(),
        _ => {}
    }
    let mut time = text.trim().to_lowercase();
    if time.ends_with('m') {
        time.push_str("in");
    }
    match (as_size(text), Limit::parse(&time)) {
        (Some(size), Some(_)) => format!("{size} for a size or {time} for a time"),
        (Some(size), None) => size,
        (None, Some(_)) => time.replace(' ', ""),
        (None, None) => "a time such as 7d or a size such as 10GiB".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_values_stay_ignored_and_get_a_suggestion() {
        for (text, wanted) in [
            ("10G", "10GiB"),
            ("10GiB, 7d", "time:7d,size:10GiB"),
            ("time:1GiB,size:7d", "time:7d,size:1GiB"),
            ("time:20s", "20s"),
            ("10Gi", "10GiB"),
            ("1.5t", "1.5TiB"),
            ("500M", "500MiB for a size or 500min for a time"),
            ("30 Minutes", "30minutes"),
            ("3600", "a time such as 7d or a size such as 10GiB"),
            ("", "a time such as 7d or a size such as 10GiB"),
        ] {
            assert_eq!((Limit::parse(text), &*suggestion(text)), (None, wanted));
        }
        for (text, age_ms, bytes) in [
            ("500m", Some(30_000_000), None),
            ("30minutes", Some(1_800_000), None),
            ("32kb", None, Some(32_768)),
            ("size:1KiB, time:1s", Some(1_000), Some(1_024)),
        ] {
            assert_eq!(Limit::parse(text), Some(Limit { age_ms, bytes }));
        }
    }

    #[test]
    fn unlimited_values_set_no_limit() {
        for text in ["-1", "forever", " Forever "] {
            assert!(is_unlimited(text) && Limit::parse(text).is_none(), "{text}");
        }
        assert!(!is_unlimited("-1d"));
    }

    #[test]
    fn time_that_is_too_long_is_omitted_and_stays_ignored_where_it_is_stored() {
        let longest = Limit {
            age_ms: Some(i64::MAX as u64),
            bytes: Some(1_024),
        };
        assert_eq!(Limit::parse(&longest.to_string()), None);
        assert_eq!(longest.representable().to_string(), "1024B");
    }
}
