//! The `detail` of a replica's status: free text, in which a few released forms have a meaning for the center.
//!
//! Brokers write these forms and the center reads them, so both sides take them from this module.

use std::fmt;

const VERIFYING: &str = "verifying";
const WARNING_PREFIX: &str = "warning: ";
const REMEDY_SEPARATOR: &str = "; remedy: ";

/// What the detail of a replica's status means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail<'a> {
    /// The leader has yet to read all of its own log, so the center keeps the shard's surplus replicas.
    Verifying,
    /// The broker has a fault that stops no shard, such as a wrong clock.
    Warning(Warning<'a>),
    /// Any other text, which the center only shows.
    Other(&'a str),
}

/// A fault that a broker has found in itself, and what an administrator can do about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Warning<'a> {
    /// Completes the sentence "broker 1 reports that ...".
    pub finding: &'a str,
    /// What to do about the fault, if the broker says so.
    pub remedy: Option<&'a str>,
}

impl<'a> Detail<'a> {
    /// Reads the text that a broker has reported. Every text has a meaning, so this cannot fail.
    pub fn parse(text: &'a str) -> Detail<'a> {
        match text.strip_prefix(WARNING_PREFIX) {
            Some(warning) => Detail::Warning(Warning::parse(warning)),
            None if text == VERIFYING => Detail::Verifying,
            None => Detail::Other(text),
        }
    }
}

impl<'a> Warning<'a> {
    /// A warning with a remedy.
    pub fn new(finding: &'a str, remedy: &'a str) -> Warning<'a> {
        Warning {
            finding,
            remedy: Some(remedy),
        }
    }

    fn parse(text: &'a str) -> Warning<'a> {
        match text.split_once(REMEDY_SEPARATOR) {
            Some((finding, remedy)) => Warning::new(finding, remedy),
            None => Warning {
                finding: text,
                remedy: None,
            },
        }
    }
}

impl fmt::Display for Detail<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Detail::Verifying => formatter.write_str(VERIFYING),
            Detail::Warning(warning) => write!(formatter, "{WARNING_PREFIX}{warning}"),
            Detail::Other(text) => formatter.write_str(text),
        }
    }
}

impl fmt::Display for Warning<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.finding)?;
        match self.remedy {
            Some(remedy) => write!(formatter, "{REMEDY_SEPARATOR}{remedy}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_texts_are_read_and_written_unchanged() {
        let warning = |finding, remedy| Detail::Warning(Warning { finding, remedy });
        for (text, detail) in [
            ("verifying", Detail::Verifying),
            ("verifying a backup", Detail::Other("verifying a backup")),
            ("", Detail::Other("")),
            ("slow; remedy: wait", Detail::Other("slow; remedy: wait")),
            ("warning: verifying", warning("verifying", None)),
            ("warning: slow; remedy: wait", warning("slow", Some("wait"))),
            (
                "warning: slow; remedy: wait; remedy: or not",
                warning("slow", Some("wait; remedy: or not")),
            ),
        ] {
            assert_eq!(Detail::parse(text), detail);
            assert_eq!(detail.to_string(), text);
        }
    }
}
