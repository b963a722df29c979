//! The command tree, with the same verbs under every noun.

use clap::{Command, CommandFactory};

use crate::arguments::Arguments;

/// Each verb with its synonyms, and the commands that have it under a name of their own.
const VERBS: [(&[&str], &[&str]); 4] = [
    (&["list", "ls"], &[]),
    (
        &["show"],
        &["kv get", "snapshot status", "local status", "alarm list"],
    ),
    (
        &["create", "add"],
        &[
            "lease grant",
            "plan make",
            "snapshot save",
            "broadcast send",
        ],
    ),
    (
        &["delete", "remove", "rm"],
        &[
            "kv del",
            "lease revoke",
            "alarm disarm",
            "name release",
            "lock release",
            "election release",
        ],
    ),
];

/// The root command.
pub fn command() -> Command {
    let root = Arguments::command().mut_subcommands(|noun| {
        let name = noun.get_name().to_owned();
        noun.mut_subcommands(|verb| with_synonyms(&name, verb))
    });
    // These are the commands of `local` under their released names.
    let root = root.mut_subcommands(|noun| match noun.get_name() {
        "cluster" => ["start", "join", "members", "stop"]
            .into_iter()
            .fold(noun, |it, verb| it.mut_subcommand(verb, |it| it.hide(true))),
        _ => noun,
    });
    // Under `import etcd`, --endpoints names the source.
    let global = root.get_arguments().find(|it| it.get_id() == "endpoint");
    let plain = global.cloned().map(|it| it.visible_alias(None::<&str>));
    root.mut_subcommand("import", |import| import.args(plain))
}

fn with_synonyms(noun: &str, verb: Command) -> Command {
    let (name, path) = (
        verb.get_name().to_owned(),
        format!("{noun} {}", verb.get_name()),
    );
    let matching = VERBS
        .iter()
        .filter(|(words, others)| words.contains(&&*name) || others.contains(&&*path));
    verb.visible_aliases(
        matching
            .flat_map(|(words, _)| words.iter().copied())
            .filter(|it| *it != name),
    )
}
