//! State machines and the Raft core must be deterministic, so they may not use clocks, hash maps, threads or I/O.

use crate::finding::Finding;
use crate::masked::Masked;
use crate::source::is_test_file;

/// Files and directories that must be pure.
const PURE: [&str; 12] = [
    "src/broker/src/core",
    "src/tools/agent/src/core",
    "src/server/state-machine/src/kv/",
    "src/server/state-machine/src/machine",
    "src/raft/consensus/src/core",
    "src/placement-center/src/set/decide.rs",
    "src/server/pods/src/surplus.rs",
    "src/placement/registry/src",
    "src/placement/planner/src",
    "src/placement/model/src",
    "src/placement/scheduler/src",
    "src/placement/controller/src",
];

/// A name, and why it may not appear there.
const IMPURE_NAMES: [(&str, &str); 9] = [
    ("Instant", "time comes in with the command or as ticks"),
    ("SystemTime", "time comes in with the command"),
    ("tokio::time", "time comes in with the command or as ticks"),
    ("HashMap", "its order differs between runs; use BTreeMap"),
    ("HashSet", "its order differs between runs; use BTreeSet"),
    ("std::thread", "the driver owns threads"),
    ("std::fs", "storage goes through the `storage` crate"),
    ("std::net", "the service owns sockets"),
    (
        "log::",
        "say it in the reply or the effects; the driver logs",
    ),
];

/// Names that would make a pure file depend on more than its input.
pub fn impure(path: &str, source: &Masked) -> Vec<Finding> {
    let mut findings = Vec::new();
    if is_test_file(path) || !PURE.iter().any(|pure| path.starts_with(pure)) {
        return findings;
    }
    for (name, reason) in IMPURE_NAMES {
        // `crate::log::` is the Raft log, `log::` at the start of a path the logging crate.
        let begins = |at: &usize| name != "log::" || !source.code[..*at].ends_with("::");
        let places = source.words(name).filter(begins);
        for at in places.filter(|at| !source.in_tests(*at)) {
            let message = format!("`{name}` in a pure file: {reason}");
            findings.push(Finding::at(path, source.line(at), name, message));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn impure_names_are_found() {
        let found = |path: &str, text: &str| impure(path, &Masked::new(text)).len();
        assert_eq!(
            found(
                "src/raft/consensus/src/core/a.rs",
                "use std::time::Instant;"
            ),
            1
        );
        for (name, _) in IMPURE_NAMES {
            let text = format!("use {name};");
            assert_eq!(
                found("src/raft/consensus/src/core/read.rs", &text),
                1,
                "{name}"
            );
            assert_eq!(
                found("src/raft/consensus/src/driver/mod.rs", &text),
                0,
                "{name}"
            );
            assert_eq!(
                found("src/server/state-machine/src/kv/check/tests.rs", &text),
                0,
                "{name}"
            );
        }
        assert_eq!(
            found(
                "src/server/state-machine/src/kv/txn.rs",
                "// a HashMap would do\n"
            ),
            0
        );
        assert_eq!(
            found(
                "src/raft/consensus/src/core/mod.rs",
                "use crate::log::Entry;"
            ),
            0
        );
    }
}
