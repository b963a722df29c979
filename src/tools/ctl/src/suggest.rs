//! "Did you mean" hints: the nearest known word and, for commands, matches under another parent or synonym (`put` is
//! `kv put`, `rm` is `remove`).

use std::ffi::OsString;

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, Error};

/// A word counts as a typo if at most one in this many characters differs.
const EDITS_SHARE: usize = 3;

/// Maximum number of suggestions.
const SUGGESTIONS_MAX: usize = 3;

/// Command names that are synonyms in other tools.
const SYNONYMS: [&[&str]; 8] = [
    &["put", "set", "write"],
    &["get", "read", "cat"],
    &["del", "delete", "rm", "remove", "unregister"],
    &["list", "ls"],
    &["show", "describe", "info"],
    &["add", "create", "make", "new", "register"],
    &["transfer", "move"],
    &["renew", "keep-alive", "keepalive", "refresh"],
];

/// The closest candidate, if it is close enough to be a typo.
pub fn nearest<'a>(word: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let edits = candidates.map(|known| (strsim::damerau_levenshtein(word, known), known));
    let (edits, known) = edits.min_by_key(|(edits, _)| *edits)?;
    (edits <= word.chars().count().div_ceil(EDITS_SHARE)).then_some(known)
}

/// Adds command suggestions to clap's error for an unknown subcommand.
pub fn improve(mut error: Error, root: &Command, words: &[OsString]) -> Error {
    if error.kind() != ErrorKind::InvalidSubcommand {
        return error;
    }
    let Some(ContextValue::String(wrong)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let found = matching_commands(root, words, wrong);
    if !found.is_empty() {
        let tip = format!("did you mean '{}'?", found.join("' or '"));
        let tip = vec![StyledStr::from(tip)];
        // clap's own suggestion goes by spelling only, and offers `get` for `set`.
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tip));
    }
    error
}

/// Commands that end in this word or a synonym. Prefers those under the typed parent.
fn matching_commands(root: &Command, words: &[OsString], wrong: &str) -> Vec<String> {
    let group = SYNONYMS.iter().find(|group| group.contains(&wrong));
    let means = |name: &str| name == wrong || group.is_some_and(|group| group.contains(&name));
    let mut paths = Vec::new();
    walk(root, &mut Vec::new(), &mut |path, _| {
        if path.last().is_some_and(|name| means(name)) {
            paths.push(path.to_vec());
        }
    });
    let typed: Vec<&str> = words.iter().filter_map(|word| word.to_str()).collect();
    let at = typed.iter().position(|word| *word == wrong).unwrap_or(0);
    let beside = |path: &Vec<String>| match path.split_last() {
        Some((_, [])) | None => false,
        Some((_, parents)) => {
            typed[..at].ends_with(&parents.iter().map(String::as_str).collect::<Vec<_>>())
        }
    };
    if paths.iter().any(beside) {
        paths.retain(beside);
    }
    paths.truncate(SUGGESTIONS_MAX);
    let named = paths
        .iter()
        .map(|path| format!("{} {}", root.get_name(), path.join(" ")));
    named.collect()
}

/// Visits every command below `command` with its path from there.
pub fn walk(
    command: &Command,
    path: &mut Vec<String>,
    visit: &mut impl FnMut(&[String], &Command),
) {
    for below in command
        .get_subcommands()
        .filter(|below| below.get_name() != "help" && !below.is_hide_set())
    {
        path.push(below.get_name().to_owned());
        visit(path, below);
        walk(below, path, visit);
        path.pop();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse;

    fn error_for(line: &str) -> String {
        let words: Vec<OsString> = line.split(' ').skip(1).map(OsString::from).collect();
        let error = parse(&words).expect_err("the command is wrong");
        assert_eq!(error.exit_code(), 2, "{line}");
        error.to_string()
    }

    #[test]
    fn unknown_command_suggests_the_right_one() {
        for (line, expected) in [
            ("placement-ctl put color blue", "'placement-ctl kv put'"),
            ("placement-ctl kv set color blue", "'placement-ctl kv put'"),
            ("placement-ctl user del ann", "'placement-ctl user delete'"),
            (
                "placement-ctl lease keep-alive 1f",
                "'placement-ctl lease renew'",
            ),
            (
                "placement-ctl --timeout 3 member info",
                "'placement-ctl member show'",
            ),
            ("placement-ctl statsu", "'status'"),
            ("placement-ctl status --al", "'--all'"),
            ("placement-ctl --endpont a:1 status", "'--endpoint"),
        ] {
            let error_for = error_for(line);
            assert!(error_for.contains(expected), "{line}: {error_for}");
        }
        assert!(!error_for("placement-ctl xyzzy").contains("tip"));
    }

    #[test]
    fn only_close_words_are_suggested() {
        let known = ["node-1", "node-2", "prod"];
        assert_eq!(nearest("nod-2", known.into_iter()), Some("node-2"));
        assert_eq!(nearest("porduction", known.into_iter()), None);
        assert_eq!(nearest("x", std::iter::empty()), None);
    }
}
