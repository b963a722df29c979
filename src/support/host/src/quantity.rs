//! Numbers written as text, with or without a unit: `8871`, `10s`, `1GiB`, `40%`.

const MIB: u64 = 1024 * 1024;

/// The unit of a numeric key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A count, port or id.
    Count,
    /// Time.
    Milliseconds,
    /// Size.
    Bytes,
    /// Rate.
    BytesPerSecond,
    /// Size.
    Mebibytes,
    /// Percentage.
    Percent,
}

impl Unit {
    /// The unit of a key, which is part of its name.
    pub fn of(key: &str) -> Unit {
        let suffixes = [
            ("_ms", Unit::Milliseconds),
            ("_mib", Unit::Mebibytes),
            ("_bytes", Unit::Bytes),
            ("_bytes_max", Unit::Bytes),
            ("_bytes_per_second", Unit::BytesPerSecond),
            ("_percent", Unit::Percent),
        ];
        let found = suffixes.iter().find(|(suffix, _)| key.ends_with(suffix));
        found.map_or(Unit::Count, |(_, unit)| *unit)
    }

    /// Parses `text` as a whole number of this unit. A bare number is already in this unit.
    ///
    /// `KB`, `MB` and `GB` are powers of 1024, as they are in the log configuration.
    pub fn parse(self, text: &str) -> Option<u64> {
        if let Ok(number) = text.replace('_', "").parse() {
            return Some(number);
        }
        // In lower case, "5M" is five minutes and not five months.
        let text = text.to_lowercase();
        match self {
            Unit::Count => None,
            Unit::Milliseconds => {
                let nanoseconds = humantime::parse_duration(&text).ok()?.as_nanos();
                let is_whole = nanoseconds.is_multiple_of(1_000_000);
                u64::try_from(nanoseconds / 1_000_000)
                    .ok()
                    .filter(|_| is_whole)
            }
            Unit::Bytes => bytes(&text),
            Unit::BytesPerSecond => bytes(text.strip_suffix("/s").unwrap_or(&text)),
            Unit::Mebibytes => bytes(&text)
                .filter(|bytes| bytes.is_multiple_of(MIB))
                .map(|bytes| bytes / MIB),
            Unit::Percent => text.strip_suffix('%')?.trim_end().parse().ok(),
        }
    }

    /// The note on units that follows a key's range in a message.
    pub fn hint(self) -> &'static str {
        match self {
            Unit::Count | Unit::Percent => "",
            Unit::Milliseconds => " (milliseconds), which may be written with a unit, as \"10s\"",
            Unit::Bytes | Unit::BytesPerSecond => {
                " (bytes), which may be written with a unit, as \"2MiB\""
            }
            Unit::Mebibytes => " (MiB), which may be written with a unit, as \"1GiB\"",
        }
    }
}

/// A size with a unit. Without one, "1.5" would be rounded to two bytes.
fn bytes(text: &str) -> Option<u64> {
    let has_unit = text.ends_with(|last: char| last.is_ascii_alphabetic());
    let size = parse_size::Config::new().with_binary().parse_size(text);
    size.ok().filter(|_| has_unit)
}
