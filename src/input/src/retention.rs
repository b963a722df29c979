//! The group setting `retention`, as the broker library reads it.

use crate::quantity::Unit;

/// The name of the setting.
pub const RETENTION: &str = "retention";

/// How much of a shard is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The records up to this age.
    AgeMs(u64),
    /// The newest records of this size.
    Bytes(u64),
}

impl Limit {
    /// Needs a unit. `M` could mean minutes, months or megabytes, and a wrong guess would delete records.
    ///
    /// It must never accept more: a stored value that keeps everything today would delete records after an upgrade.
    pub fn parse(text: &str) -> Option<Limit> {
        match text.trim().chars().last()? {
            'B' | 'b' => Unit::Bytes.parse(text.trim()).map(Limit::Bytes),
            unit if unit.is_alphabetic() && !text.contains('M') => {
                Unit::Milliseconds.parse(text.trim()).map(Limit::AgeMs)
            }
            _ => None,
        }
    }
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
            ("10Gi", "10GiB"),
            ("1.5t", "1.5TiB"),
            ("500M", "500MiB for a size or 500min for a time"),
            ("30 Minutes", "30minutes"),
            ("3600", "a time such as 7d or a size such as 10GiB"),
            ("", "a time such as 7d or a size such as 10GiB"),
        ] {
            assert_eq!((Limit::parse(text), &*suggestion(text)), (None, wanted));
        }
        assert_eq!(Limit::parse("500m"), Some(Limit::AgeMs(30_000_000)));
        assert_eq!(Limit::parse("30minutes"), Some(Limit::AgeMs(1_800_000)));
        assert_eq!(Limit::parse("32kb"), Some(Limit::Bytes(32_768)));
    }
}
