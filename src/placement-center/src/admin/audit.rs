//! The line in the audit log for each change that somebody asked for, by whichever API: who, from where, what, and
//! what became of it. Writes the lines, and takes them apart again for those who look them up.

use super::{AdminError, AuditEntry, MemberView, wording};
use crate::auth::Caller;
use serde_json::json;
use std::fmt::Display;

/// Where changes that people make are logged.
const AUDIT: &str = "audit";

/// Longest description of a change, and of what became of it, in bytes. Names are part of it, and their lengths are the
/// choice of whoever asks; one line must not push all others out of the log.
const WORDS_BYTES_MAX: usize = 1024;

/// How the line of a change ends that was made.
const DONE: &str = ": done";

/// How it ends when nobody was there any more to hear what became of the change.
const UNKNOWN: &str = "the outcome is unknown: nobody waited for it";

/// The way to what was logged. It belongs to the program that embeds the node.
pub trait AuditLog: Send + Sync {
    /// The newest lines of the audit log, at most so many, the oldest first. Reads a file. An error is a sentence for
    /// the operator.
    fn newest(&self, count: usize) -> Result<Vec<String>, String>;
}

/// The result of a change of members.
pub(crate) trait Detail {
    /// What the result adds to the line of its change.
    fn detail(&self) -> Option<String>;
}

impl Detail for () {
    fn detail(&self) -> Option<String> {
        None
    }
}

/// The leader after a transfer.
impl Detail for u64 {
    fn detail(&self) -> Option<String> {
        Some(format!("member {self} leads"))
    }
}

impl Detail for MemberView {
    fn detail(&self) -> Option<String> {
        let fields = json!({ "id": self.id, "alias": self.alias, "role": self.role });
        Some(wording::value(&fields))
    }
}

/// Has the cluster changed, and logs what became of that.
pub(crate) async fn audited<T: Detail>(
    what: &impl Display,
    change: impl Future<Output = Result<T, AdminError>>,
) -> Result<T, AdminError> {
    let mut line = Line::begin(what);
    let result = change.await;
    if let Some(detail) = result.as_ref().ok().and_then(Detail::detail) {
        line.what = short(&format!("{what}: {detail}"));
    }
    line.end(result.as_ref());
    result
}

/// Has something changed, and logs what became of `what`. No secret may be in it.
pub(crate) async fn noted<T, E: Display>(
    what: &impl Display,
    change: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let line = Line::begin(what);
    let result = change.await;
    line.end(result.as_ref());
    result
}

/// Logs what became of `what`. No secret may be in it.
pub(crate) fn note<T, E: Display>(what: &impl Display, result: Result<T, E>) {
    Line::begin(what).end(result);
}

/// The line of a change that is under way. When the client goes away, whatever waits for the change is dropped, and
/// the change goes on: then the line says that nobody knows.
pub(crate) struct Line {
    who: String,
    what: String,
    is_written: bool,
}

impl Line {
    /// To be called before the change begins.
    pub(crate) fn begin(what: &impl Display) -> Line {
        Line {
            who: Caller::described(),
            what: short(what),
            is_written: false,
        }
    }

    /// Writes the line.
    pub(crate) fn end<T, E: Display>(mut self, result: Result<T, E>) {
        self.is_written = true;
        let Line { who, what, .. } = &self;
        match result {
            Ok(_) => log::info!(target: AUDIT, "{who}: {what}{DONE}"),
            Err(error) => log::warn!(target: AUDIT, "{who}: {what}: {}", short(&error)),
        }
    }

    /// Nothing was changed that is worth a line.
    pub(crate) fn leave_out(mut self) {
        self.is_written = true;
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        if !self.is_written {
            let Line { who, what, .. } = self;
            log::warn!(target: AUDIT, "{who}: {what}: {UNKNOWN}");
        }
    }
}

/// The words, or as many of them as a line may have. Names must not begin a line of their own.
fn short(words: &impl Display) -> String {
    let mut words = words.to_string();
    if words.contains(char::is_control) {
        let escape = |letter: char| match letter.is_control() {
            true => letter.escape_default().to_string(),
            false => letter.to_string(),
        };
        words = words.chars().map(escape).collect();
    }
    if words.len() > WORDS_BYTES_MAX {
        words.truncate(words.floor_char_boundary(WORDS_BYTES_MAX));
        words.push_str("...");
    }
    words
}

/// Takes a line apart. Whoever has the log written in another way finds the whole line in `what`.
pub(super) fn entry(line: &str) -> AuditEntry {
    let stamped = line
        .split_once(' ')
        .filter(|(time, _)| time.starts_with(|first: char| first.is_ascii_digit()));
    let (time, rest) = stamped.unwrap_or(("", line));
    let name_end = match rest.strip_prefix('"') {
        Some(name) => closing_quote(name).map(|end| end + 2),
        None => rest.find(" at ").into_iter().chain(rest.find(": ")).min(),
    };
    let (who, rest) = rest.split_at(name_end.unwrap_or(0));
    let (address, what) = match rest.strip_prefix(" at ") {
        Some(rest) => rest.split_once(": ").unwrap_or(("", rest)),
        None => ("", rest.strip_prefix(": ").unwrap_or(rest)),
    };
    AuditEntry {
        time: time.to_owned(),
        who: who.trim_matches('"').to_owned(),
        address: address.to_owned(),
        what: what.strip_suffix(DONE).unwrap_or(what).to_owned(),
        done: what.ends_with(DONE),
    }
}

/// Where a name ends that was written with escapes.
fn closing_quote(name: &str) -> Option<usize> {
    let mut is_escaped = false;
    name.bytes().position(|byte| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_makes_a_line_long() {
        assert_eq!(short(&"add user \"ann\""), "add user \"ann\"");
        let long = short(&format!("add user {:?}", "\u{20ac}".repeat(1 << 20)));
        assert!(long.starts_with("add user \"\u{20ac}") && long.ends_with("\u{20ac}..."));
        assert!(long.len() <= WORDS_BYTES_MAX + 3, "{}", long.len());
    }

    #[test]
    fn no_name_makes_a_line_of_its_own() {
        let forged = "remove member x\n2026-12-18T15:43:36.123Z \"ann\" at 1: all: done\r\u{85}";
        let told = short(&forged);
        assert!(!told.contains(char::is_control), "{told:?}");
        assert!(told.starts_with("remove member x\\n2026-"), "{told}");
    }

    #[test]
    fn a_line_is_taken_apart_as_it_was_put_together() {
        let time = "2026-12-18T15:43:36.123Z";
        let cases = [
            (
                r#""ann" at 127.0.0.1:50: drain node 3 of cluster "a: done": done"#,
                (
                    "ann",
                    "127.0.0.1:50",
                    r#"drain node 3 of cluster "a: done""#,
                    true,
                ),
            ),
            (
                r#"somebody at [::1]:50: log in as "x": authentication failed"#,
                (
                    "somebody",
                    "[::1]:50",
                    r#"log in as "x": authentication failed"#,
                    false,
                ),
            ),
            (
                r#""a\" at 1: b" at 10.0.0.1:5: revoke lease 7: done"#,
                (r#"a\" at 1: b"#, "10.0.0.1:5", "revoke lease 7", true),
            ),
            ("this node: x: done", ("this node", "", "x", true)),
            ("", ("", "", "", false)),
            ("\"", ("", "", "\"", false)),
        ];
        for (line, (who, address, what, done)) in cases {
            let expected = AuditEntry {
                time: time.to_owned(),
                who: who.to_owned(),
                address: address.to_owned(),
                what: what.to_owned(),
                done,
            };
            assert_eq!(entry(&format!("{time} {line}")), expected);
        }
        assert_eq!(entry("INFO something").what, "INFO something");
    }
}
