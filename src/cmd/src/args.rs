//! The command line of `placement-center`: a few dedicated flags, plus one per configuration key.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgMatches, CommandFactory, FromArgMatches, Parser};

use placement_center::config::bump::BumpArguments;
use placement_center::config::settings::keys::{Kind, SPELLINGS};
use placement_center::config::settings::{Key, Layers, Settings, etcd};

/// Run one member of a placement center.
///
/// Every setting can come from a flag, an environment variable or the configuration file, in that order of precedence.
#[derive(Debug, Parser)]
#[command(name = "placement-center")]
#[command(
    after_help = "Example:\n  placement-center --conf config/placement-center.toml --log-level debug\n\n\
    Exit codes: 0 stopped on request, 1 runtime failure, 2 invalid configuration, \
    3 the data directory cannot serve again (replace the member), \
    130 or 143 stopped immediately by a second signal."
)]
pub struct ServerFlags {
    /// Configuration file (TOML); without one, defaults, environment and flags apply
    #[arg(long, value_name = "FILE")]
    conf: Option<PathBuf>,
    /// Print the effective configuration with the source of each value, and exit
    #[arg(long)]
    check_config: bool,
    /// Make this member the only member of its cluster after a permanent loss of quorum; writes that only the others
    /// had are lost. Use for one start, with all other members stopped: see docs/guides/backup.md
    #[arg(long)]
    force_new_cluster: bool,
    #[command(flatten)]
    bump: BumpArguments,
}

/// The parsed command line.
#[derive(Debug)]
pub struct Arguments {
    /// Print the effective configuration instead of serving.
    pub check_config: bool,
    /// The configuration sources: flags, environment and file.
    pub layers: Layers,
}

/// Reads the command line and the environment.
///
/// # Errors
/// Invalid usage, or a request for help or the version. clap's error prints the text and provides the exit code.
pub fn parse(
    arguments: impl IntoIterator<Item = OsString>,
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Arguments, clap::Error> {
    let matches = command()
        .try_get_matches_from(arguments)
        .map_err(explain_etcd_flag)?;
    let own = ServerFlags::from_arg_matches(&matches)?;
    Ok(Arguments {
        check_config: own.check_config,
        layers: Layers {
            file: own.conf,
            environment: environment.into_iter().collect(),
            force_new_cluster: own.force_new_cluster,
            force_bump: own.bump.into(),
            flags: SPELLINGS
                .iter()
                .filter_map(|key| flag_value(&matches, key))
                .collect(),
        },
    })
}

/// Names the equivalent of a flag of etcd. The most similar name, which clap suggests, may mean something else.
fn explain_etcd_flag(error: clap::Error) -> clap::Error {
    let flag = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    let flag = flag.filter(|_| error.kind() == ErrorKind::UnknownArgument);
    match flag.and_then(|flag| Some((etcd::equivalent(&flag)?, flag))) {
        Some((instead, flag)) => clap::Error::raw(
            ErrorKind::UnknownArgument,
            format!(
                "{flag} is a flag of etcd. The equivalent is {instead}.\n`--help` shows the flag for each key.\n"
            ),
        ),
        None => error,
    }
}

fn flag_value(matches: &ArgMatches, key: &'static Key) -> Option<(&'static Key, String)> {
    matches
        .get_one::<String>(key.name)
        .map(|text| (key, text.clone()))
}

fn command() -> clap::Command {
    let defaults = Settings::default();
    let flags = SPELLINGS.iter().map(|key| flag(key, &defaults));
    let forced = |flag: Arg| flag.requires("force_new_cluster");
    ServerFlags::command()
        .mut_arg("bump_revision", forced)
        .mut_arg("mark_compacted", forced)
        .version(crate::VERSION)
        .args(flags)
}

fn flag(key: &'static Key, defaults: &Settings) -> Arg {
    let heading = match key.section() {
        "" => "Settings".to_owned(),
        section => format!("Settings of [{section}]"),
    };
    let range = match key.kind {
        Kind::Whole { min, max, .. } => format!(" [range: {min} to {max}]"),
        _ => String::new(),
    };
    // tests/clients/python/reference.py turns this text into the manual's table of settings.
    let mut help = format!(
        "{} [default: {}]{range} [key: {}] [env: {}]",
        key.help,
        key.text(defaults),
        key.name,
        Vec::from_iter(key.spellings().map(|spelling| spelling.variable())).join(" or ")
    );
    // An alias is a flag of its own, so that both can be given.
    help.extend(
        key.spellings()
            .skip(1)
            .map(|alias| format!(" [alias: --{}]", alias.flag())),
    );
    let arg = Arg::new(key.name)
        .long(key.flag())
        .hide(key.name != key.current_name())
        .value_name(key.value_name())
        .allow_negative_numbers(true)
        .help_heading(heading)
        .help(help);
    match key.kind {
        // A switch needs no value. An explicit one requires `=`, so that the next argument is not consumed.
        Kind::Switch { .. } => arg
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true"),
        _ => arg,
    }
}

#[cfg(test)]
mod tests;
