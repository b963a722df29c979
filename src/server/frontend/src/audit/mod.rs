//! Writes and parses the audit log. Each change requested through any API gets one line: user, address, change and
//! outcome.

mod denials;
pub mod wording;

use crate::error::{Outcome, ServiceError};
use crate::raft::Caller;
use denials::{Denials, Source};
use parking_lot::Mutex;
pub use protocol::metadata::AUDIT_METADATA;
use serde::{Deserialize, Serialize};
use state_machine::auth::Rejection;
use std::fmt::Display;
use std::sync::LazyLock;
use tokio::time::Instant;
use utoipa::ToSchema;

/// Log target of the audit log.
const AUDIT: &str = "audit";

/// Maximum length of a change's description, and of its error, in bytes. Both contain names chosen by the caller, and
/// one line must not rotate all others out of the log.
const TEXT_BYTES_MAX: usize = 1024;

/// Suffix of the line of a successful change.
const DONE: &str = ": done";

/// Suffix of the line when the client disconnected before the outcome was known.
const CANCELLED: &str = ": the outcome is unknown: the request was cancelled";

/// Suffix of the line of a failed change that may have been applied, or that was applied in part.
const UNKNOWN: &str = ": the outcome is unknown";

static DENIALS: LazyLock<Mutex<Denials>> = LazyLock::new(Mutex::default);

/// The error of an audited change.
pub trait Failure: Display {
    /// Whether the change has taken effect.
    fn outcome(&self) -> Outcome;

    fn is_denial(&self) -> bool;
}

impl<E: Display + Clone + Into<ServiceError>> Failure for E {
    fn outcome(&self) -> Outcome {
        self.clone().into().info().outcome
    }

    fn is_denial(&self) -> bool {
        is_denial(&self.clone().into())
    }
}

/// Whether a request was refused for its user, or for lack of one. A token that has ended is only a reason to log in.
pub fn is_denial(failure: &ServiceError) -> bool {
    use Rejection::{AuthenticationFailed, PermissionDenied, UserEmpty};
    matches!(
        failure,
        ServiceError::Denied(_)
            | ServiceError::WriteDenied(_)
            | ServiceError::Auth(PermissionDenied | UserEmpty | AuthenticationFailed)
    )
}

/// Audits a denied change, unless its user has had too many.
pub(crate) fn audit_denial(what: &impl Display, reason: &impl Display) {
    write_denial(Source::User(Caller::user()), what, reason);
}

/// Audits a wrong user or password, unless there have been too many.
pub(crate) fn audit_failed_login(what: &impl Display, reason: &impl Display) {
    write_denial(Source::Login, what, reason);
}

fn write_denial(source: Source, what: &impl Display, reason: &impl Display) {
    let Some(omitted) = DENIALS.lock().admit(source, Instant::now()) else {
        return;
    };
    let (who, what, reason) = (Caller::described(), sanitize(what), reason_of(reason));
    match omitted {
        0 => log::warn!(target: AUDIT, "{who}: {what}: {reason}"),
        _ => {
            log::warn!(target: AUDIT, "{who}: {what}: {reason} (and {omitted} earlier denials without a line)")
        }
    }
}

/// An error as the end of a line. It may end in a name, which must not pass for an outcome.
fn reason_of(error: &impl Display) -> String {
    let reason = sanitize(error);
    let has_outcome = [DONE, UNKNOWN, CANCELLED]
        .iter()
        .any(|suffix| reason.ends_with(suffix));
    reason + if has_outcome { "." } else { "" }
}

/// Read access to the audit log, provided by the binary that embeds the server.
pub trait AuditLog: Send + Sync {
    /// Reads the newest `count` lines from the log file, oldest first. An error is a message for the operator.
    fn newest(&self, count: usize) -> Result<Vec<String>, String>;
}

/// Runs `change` and audits its outcome. `what` must not contain secrets.
pub async fn audit_change<T, E: Failure>(
    what: &impl Display,
    change: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let line = Line::begin(what);
    let result = change.await;
    line.end(result.as_ref());
    result
}

/// Audits the outcome of a finished change. `what` must not contain secrets.
pub(crate) fn audit_result<T, E: Failure>(what: &impl Display, result: Result<T, &E>) {
    Line::begin(what).end(result);
}

/// The audit line of a change in progress. If the client disconnects, the request future is dropped but the change may
/// still be applied, so dropping this logs the outcome as unknown.
pub struct Line {
    who: String,
    what: String,
    is_written: bool,
}

impl Line {
    /// Replaces the description of the change.
    pub fn describe(&mut self, what: &impl Display) {
        self.what = sanitize(what);
    }

    /// Call before the change starts.
    pub fn begin(what: &impl Display) -> Line {
        Line {
            who: Caller::described(),
            what: sanitize(what),
            is_written: false,
        }
    }

    /// Writes the line.
    pub fn end<T, E: Failure>(mut self, result: Result<T, &E>) {
        self.is_written = true;
        let Line { who, what, .. } = &self;
        let Err(error) = result else {
            return log::info!(target: AUDIT, "{who}: {what}{DONE}");
        };
        if error.is_denial() {
            audit_denial(what, error);
        } else if error.outcome() == Outcome::NotApplied {
            log::warn!(target: AUDIT, "{who}: {what}: {}", reason_of(error));
        } else {
            log::warn!(target: AUDIT, "{who}: {what}: {}{UNKNOWN}", sanitize(error));
        }
    }

    /// Writes no line, because nothing worth auditing changed.
    pub fn discard(mut self) {
        self.is_written = true;
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        if !self.is_written {
            let Line { who, what, .. } = self;
            log::warn!(target: AUDIT, "{who}: {what}{CANCELLED}");
        }
    }
}

/// Truncates the text and escapes control characters, so that a name cannot forge a line.
fn sanitize(text: &impl Display) -> String {
    let mut text = text.to_string();
    if text.contains(char::is_control) {
        let escape = |letter: char| {
            if letter.is_control() {
                letter.escape_default().to_string()
            } else {
                letter.to_string()
            }
        };
        text = text.chars().map(escape).collect();
    }
    if text.len() > TEXT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        text.push_str("...");
    }
    text
}

/// Parses a line. If the log uses a custom format, the whole line ends up in `what`.
pub fn entry(line: &str) -> AuditEntry {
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

/// Position of the first unescaped quote.
fn closing_quote(name: &str) -> Option<usize> {
    let mut is_escaped = false;
    name.bytes().position(|byte| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    })
}

/// A line of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditEntry {
    /// Timestamp, as written in the log.
    pub time: String,
    /// The user; `anonymous` while authentication is disabled.
    pub who: String,
    /// The client's address.
    pub address: String,
    /// The requested change, and the error if it failed.
    pub what: String,
    /// Whether the change succeeded.
    pub done: bool,
}

impl AuditEntry {
    /// Whether the change may have been applied although it has not succeeded.
    pub fn is_unknown(&self) -> bool {
        !self.done
            && [UNKNOWN, CANCELLED]
                .iter()
                .any(|suffix| self.what.ends_with(suffix))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_in_an_error_is_no_outcome() {
        for suffix in [DONE, UNKNOWN] {
            let parsed = entry(&format!(
                "ann: add: {}",
                reason_of(&format!("taken: x{suffix}"))
            ));
            assert!(!parsed.done && !parsed.is_unknown(), "{parsed:?}");
        }
    }

    #[test]
    fn long_names_are_truncated() {
        assert_eq!(sanitize(&"add user \"ann\""), "add user \"ann\"");
        let long = sanitize(&format!("add user {:?}", "\u{20ac}".repeat(1 << 20)));
        assert!(long.starts_with("add user \"\u{20ac}") && long.ends_with("\u{20ac}..."));
        assert!(long.len() <= TEXT_BYTES_MAX + 3, "{}", long.len());
    }

    #[test]
    fn names_cannot_forge_lines() {
        let forged = "remove member x\n2026-12-18T15:43:36.123Z \"ann\" at 1: all: done\r\u{85}";
        let sanitized = sanitize(&forged);
        assert!(!sanitized.contains(char::is_control), "{sanitized:?}");
        assert!(
            sanitized.starts_with("remove member x\\n2026-"),
            "{sanitized}"
        );
    }

    #[test]
    fn entry_parses_written_lines() {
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
                r#"anonymous at [::1]:50: log in as "x": authentication failed"#,
                (
                    "anonymous",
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
