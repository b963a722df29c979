//! Tab completion: commands and flags from clap, and member, broker, user and role names from the center.

use std::cell::RefCell;
use std::time::Duration;

use clap::Command;
use rest_types::auth::{Roles, Users};
use rest_types::brokers::Brokers;
use rest_types::members::MembersView;
use rustyline::completion::Completer;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};
use tokio::time::Instant;

use crate::center::{Center, CenterArguments};
use crate::http::Client;
use crate::output::needs_escape;
use crate::{Error, placement};

/// Timeout for fetching names on a key press.
const FETCH_TIMEOUT: Duration = Duration::from_millis(300);

/// How long fetched names are cached.
const NAMES_TTL: Duration = Duration::from_secs(5);

type Fetch = fn(&Client) -> Result<Vec<String>, Error>;

/// The arguments whose values are fetched from the center, by their clap ids.
const NAMED: [(&str, Fetch); 4] = [
    ("member", |client| {
        let members = client
            .get::<MembersView>("/v1/members")?
            .members
            .into_iter();
        Ok(members
            .flat_map(|member| [member.alias, member.id.to_string()])
            .collect())
    }),
    ("node", |client| {
        let path = format!("{}/nodes", placement::only_path(client)?);
        let brokers = client.get::<Brokers>(&path)?.nodes.into_iter();
        Ok(brokers
            .flat_map(|broker| [broker.alias, broker.id.to_string()])
            .collect())
    }),
    ("user", |client| {
        let Users { users } = client.get("/v1/users")?;
        Ok(users.into_iter().map(|user| user.name).collect())
    }),
    ("role", |client| {
        let Roles { roles } = client.get("/v1/roles")?;
        Ok(roles.into_iter().map(|role| role.name).collect())
    }),
];

/// The source of completions.
pub struct Completions {
    root: Command,
    center: CenterArguments,
    /// The last lookup: its argument, time and result.
    names: RefCell<Option<(&'static str, Instant, Vec<String>)>>,
}

impl Completions {
    /// Completes with names from this center.
    pub fn new(center: CenterArguments) -> Completions {
        let mut root = crate::tree::command();
        root.build();
        Completions {
            root,
            center: CenterArguments {
                timeout: Some(FETCH_TIMEOUT),
                ..center
            },
            names: RefCell::new(None),
        }
    }

    /// All words that start with `prefix` and may follow `before`.
    fn candidates(&self, before: &[&str], prefix: &str) -> Vec<String> {
        let mut command = &self.root;
        let mut positionals = 0;
        for word in before {
            match command.find_subcommand(word) {
                Some(subcommand) => (command, positionals) = (subcommand, 0),
                None if word.starts_with('-') => {}
                None => positionals += 1,
            }
        }
        let mut words = Vec::new();
        let flag = before.last().and_then(|word| word.strip_prefix("--"));
        let flag = flag.and_then(|flag| {
            let mut flags = command.get_arguments();
            flags.find(|known| known.get_long() == Some(flag) && known.get_action().takes_values())
        });
        if prefix.starts_with('-') {
            let flags = command.get_arguments().filter(|known| !known.is_hide_set());
            words.extend(flags.filter_map(|known| Some(format!("--{}", known.get_long()?))));
        } else if let Some(argument) = flag.or_else(|| command.get_positionals().nth(positionals)) {
            let values = argument.get_possible_values();
            words.extend(values.iter().map(|value| value.get_name().to_owned()));
            words.extend(self.names_of(argument.get_id().as_str()));
        } else {
            words.extend(
                command
                    .get_subcommands()
                    .filter(|it| !it.is_hide_set())
                    .map(|subcommand| subcommand.get_name().to_owned()),
            );
            // The aliases of verbs are left out, because they would make `del` and the like ambiguous.
            if std::ptr::eq(command, &self.root) {
                let nouns = command.get_subcommands();
                let aliases = nouns.flat_map(|noun| noun.get_visible_aliases());
                words.extend(aliases.map(str::to_owned));
            }
            if before.is_empty() {
                words.extend(["use", "exit"].map(str::to_owned));
            }
        }
        // A name with control characters cannot be typed, and must not reach the terminal.
        words.retain(|word| word.starts_with(prefix) && !word.contains(needs_escape));
        words.sort();
        words.dedup();
        words
    }

    /// The values of an argument; empty if the center does not respond quickly.
    fn names_of(&self, argument: &str) -> Vec<String> {
        let Some((argument, fetch)) = NAMED.into_iter().find(|(id, _)| *id == argument) else {
            return Vec::new();
        };
        let mut known = self.names.borrow_mut();
        if let Some((of, at, names)) = &*known
            && *of == argument
            && at.elapsed() < NAMES_TTL
        {
            return names.clone();
        }
        let client = Center::new(self.center.clone()).client();
        let mut names = client.and_then(|client| fetch(&client)).unwrap_or_default();
        names.retain(|name| !name.is_empty());
        *known = Some((argument, Instant::now(), names.clone()));
        names
    }
}

impl Completer for Completions {
    type Candidate = String;

    /// Completes the word before the cursor. A unique match is followed by a space.
    fn complete(
        &self,
        line: &str,
        cursor: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let typed = &line[..cursor];
        let start = typed.trim_end_matches(|c: char| !c.is_whitespace()).len();
        let before: Vec<&str> = typed[..start].split_whitespace().collect();
        let mut candidates = self.candidates(&before, &typed[start..]);
        if let [only] = &mut candidates[..] {
            only.push(' ');
        }
        Ok((start, candidates))
    }
}

impl Hinter for Completions {
    type Hint = String;
}

impl Highlighter for Completions {}

impl Validator for Completions {}

impl Helper for Completions {}

#[cfg(test)]
mod tests {
    use rustyline::history::MemHistory;

    use super::*;

    #[test]
    fn word_before_the_cursor_is_completed() {
        let completions = Completions::new(CenterArguments::default());
        let history = MemHistory::new();
        for (line, cursor, start, expected) in [
            ("memb list", 4, 0, &["member "][..]),
            ("kv list --key", 13, 8, &["--key", "--keys-only"]),
            ("member\u{3000}pro", 12, 9, &["promote "]),
        ] {
            let completed = completions.complete(line, cursor, &Context::new(&history));
            let (found_start, candidates) = completed.expect("completion does not fail");
            assert_eq!(found_start, start, "{line}");
            assert_eq!(candidates, expected, "{line}");
        }
    }

    #[test]
    fn completion_depends_on_position() {
        let unreachable = CenterArguments {
            endpoint: "127.0.0.1:1".parse().ok(),
            ..CenterArguments::default()
        };
        let words = Completions::new(unreachable);
        for (before, prefix, expected) in [
            (&[][..], "memb", &["member"][..]),
            (&["member"], "pro", &["promote"]),
            (&[], "top", &["topic"]),
            (&["partition"], "expl", &["explain"]),
            (&["kv", "list"], "--key", &["--key", "--keys-only"]),
            (&["role", "grant", "app"], "read", &["read", "readwrite"]),
            (&["--output"], "j", &["json"]),
            (&["member", "remove"], "node", &[]),
            (&["no-such-thing"], "x", &[]),
        ] {
            assert_eq!(
                words.candidates(before, prefix),
                expected,
                "{before:?} {prefix}"
            );
        }
    }
}
