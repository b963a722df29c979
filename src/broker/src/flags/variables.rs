//! Refuses an environment variable that has the library's prefix and belongs to no flag, such as a misspelled one.

use std::ffi::OsStr;

use clap::builder::TypedValueParser;
use clap::error::ErrorKind;
use clap::{Arg, Command};
use host::kubernetes::is_service_variable;

const PREFIX: &str = "PLACEMENT_BROKER_";

/// A flag's parser that first checks the environment. Only a parser sees the whole command, with the application's
/// flags.
#[derive(Clone)]
pub(super) struct Checking<P>(pub(super) P);

impl<P: TypedValueParser> TypedValueParser for Checking<P> {
    type Value = P::Value;

    fn parse_ref(
        &self,
        command: &Command,
        flag: Option<&Arg>,
        value: &OsStr,
    ) -> Result<P::Value, clap::Error> {
        let known = command
            .get_arguments()
            .filter_map(|flag| flag.get_env()?.to_str());
        let known = Vec::from_iter(known.filter(|name| name.starts_with(PREFIX)));
        let unknown = std::env::vars_os().find_map(|(name, value)| {
            let name = name.into_string().ok()?;
            let is_meant = name.starts_with(PREFIX)
                && !value.is_empty()
                && !is_service_variable(&name, &value);
            (is_meant && !known.contains(&name.as_str())).then_some(name)
        });
        let Some(name) = unknown else {
            return self.0.parse_ref(command, flag, value);
        };
        let message = format!(
            "no flag reads the variable {name}: unset it, or write one of {}\n",
            known.join(", ")
        );
        Err(clap::Error::raw(ErrorKind::UnknownArgument, message).with_cmd(command))
    }
}
