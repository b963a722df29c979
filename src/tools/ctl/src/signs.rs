//! Refuses a plus sign before a count. `--replicas +1` reads like one more, but would leave one replica.

use std::any::TypeId;

use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, Command};

fn is_count(argument: &Arg) -> bool {
    let counts = [
        TypeId::of::<u8>(),
        TypeId::of::<u16>(),
        TypeId::of::<u32>(),
        TypeId::of::<u64>(),
        TypeId::of::<usize>(),
        TypeId::of::<Option<u32>>(),
    ];
    let parsed = argument.get_value_parser().type_id();
    counts.into_iter().any(|count| parsed == count)
}

/// Checks the arguments of a command and of its subcommands.
pub fn check(command: &Command, matches: &ArgMatches) -> Result<(), clap::Error> {
    for argument in command
        .get_arguments()
        .filter(|argument| is_count(argument))
    {
        let mut values = matches
            .get_raw(argument.get_id().as_str())
            .into_iter()
            .flatten();
        if let Some(number) = values.find_map(|value| value.to_str()?.strip_prefix('+')) {
            let problem = format!(
                "invalid value '+{number}' for '{argument}': it takes the new value and no step, so write that without a sign\n"
            );
            return Err(clap::Error::raw(ErrorKind::InvalidValue, problem));
        }
    }
    let inner = matches.subcommand();
    let inner = inner.and_then(|(name, matches)| Some((command.find_subcommand(name)?, matches)));
    inner.map_or(Ok(()), |(command, matches)| check(command, matches))
}
