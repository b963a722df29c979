//! Released flags, environment variables, configuration keys and commands still exist.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::Ctl;
use harness::binary;
use harness::launch;
use harness::server::center_command;

use crate::pinned::{self, NEWEST, run};

/// The flags, variables and positional arguments that a help text declares. Mentions in descriptions do not count.
fn declared(command: &mut Command) -> Result<BTreeSet<String>> {
    let help = String::from_utf8(run(command.arg("--help"))?)?;
    let mut found = BTreeSet::new();
    for line in help.lines().map(str::trim) {
        let declaration = line.split("  ").next().unwrap_or_default();
        let is_declaration = line.starts_with(['-', '<', '[']);
        let notes = ["[env: ", "[alias: ", "[aliases: "].into_iter();
        let notes = notes.filter_map(|note| line.split_once(note)?.1.split(']').next());
        for text in notes.chain(is_declaration.then_some(declaration)) {
            found.extend(names(text));
        }
    }
    Ok(found)
}

/// The names in a text such as `<KEY> [VALUE] -h, --help --to <NODE>`, without the placeholders of flags.
fn names(text: &str) -> Vec<String> {
    let (positional, flags) = if text.starts_with('-') {
        ("", text)
    } else {
        text.split_at(text.find(" -").unwrap_or(text.len()))
    };
    let flags = flags.split([' ', ',', '[']);
    let flags = flags.filter(|word| word.starts_with('-'));
    let words = positional.split_whitespace().chain(flags);
    // An argument that can be repeated can also be given once.
    words
        .flat_map(|word| [word, word.trim_end_matches("...")])
        .map(str::to_owned)
        .collect()
}

#[test]
fn released_server_flags_and_variables_still_exist() -> Result<()> {
    let current = declared(&mut launch::command()?)?;
    let released = NEWEST.lines("server-flags.txt")?.into_iter().collect();
    pinned::all_kept(&released, &current)
}

#[test]
fn released_configuration_keys_are_accepted() -> Result<()> {
    let directory = tempfile::TempDir::new_in(binary::scratch()?)?;
    let check = |text: &str| {
        let file = directory.path().join("configuration.toml");
        fs::write(&file, text)?;
        run(center_command(&file)?
            .args(["--check-config", "--log-config"])
            .arg(binary::workspace().join("config/log4rs.yaml"))
            .current_dir(&directory))
    };
    let released = fs::read_to_string(NEWEST.path("configuration.toml"))?;
    check(&released)?;
    let unknown = check(&format!("{released}unknown_key = 1\n"));
    ensure!(unknown.is_err(), "a removed key would go unnoticed");
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn released_agent_flags_and_keys_still_exist() -> Result<()> {
        let current = declared(&mut Command::new(binary::placement_agent()?))?;
        let released = NEWEST.lines("agent-flags.txt")?.into_iter().collect();
        pinned::all_kept(&released, &current)?;
        let directory = tempfile::TempDir::new_in(binary::scratch()?)?;
        let in_directory = |program| {
            let mut command = Command::new(program);
            command.current_dir(&directory);
            command
        };
        for line in ["cert init", "cert issue client worker"] {
            Ctl::default().in_directory(&directory).run(line)?;
        }
        let file = |name| directory.path().join(name);
        fs::write(file("password"), "secret")?;
        // Only root may name another user.
        let user = directory.path().metadata()?.uid().to_string();
        let keys = fs::read_to_string(NEWEST.path("agent.toml"))?;
        fs::write(file("placement-agent.toml"), keys.replace("root", &user))?;
        run(in_directory(binary::placement_agent()?).arg("--check-config")).map(drop)
    }

    #[test]
    fn released_commands_keep_their_arguments_and_flags() -> Result<()> {
        let (mut released, mut current) = (BTreeSet::new(), BTreeSet::new());
        for line in NEWEST.lines("commands.txt")? {
            let (name, arguments) = line.split_once(" => ").unwrap_or((&line, ""));
            let mut command = Ctl::default().command("")?;
            // Fails when the command does not exist.
            let found = declared(command.args(name.split(' ').skip(1)))?;
            let qualified = |argument: String| format!("{name} {argument}");
            for argument in names(arguments) {
                // A flag that was renamed is a hidden alias.
                let is_alias = argument.starts_with("--")
                    && !found.contains(&argument)
                    && run(Ctl::default()
                        .command("")?
                        .args(name.split(' ').skip(1))
                        .args([&argument, "1", "--help"]))
                    .is_ok();
                released.extend((!is_alias).then(|| qualified(argument)));
            }
            // An optional argument can still be given where it was required.
            let optional = found.iter().filter(|it| it.starts_with('['));
            let as_required = optional.map(|it| it.replace('[', "<").replace(']', ">"));
            current.extend(as_required.chain(found.iter().cloned()).map(qualified));
        }
        pinned::all_kept(&released, &current)
    }
}
