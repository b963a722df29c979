//! What the arguments of all commands share.

use bytes::Bytes;
use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Args, ValueEnum};
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

/// Help heading of the global flags.
pub const GLOBAL: &str = "Global options";

/// Global flags for what a command prints and asks.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct OutputArguments {
    /// Output format; without it, `kv get` writes the raw value to a pipe
    #[arg(short, long, value_enum, value_name = "FORMAT", global = true, help_heading = GLOBAL)]
    pub output: Option<Format>,
    /// Leave out the header row of tables
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub no_headers: bool,
    /// Do not ask on a terminal before destroying data
    #[arg(short, long, global = true, help_heading = GLOBAL)]
    pub yes: bool,
}

/// How results are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable columns, with unprintable bytes escaped
    Table,
    /// One complete JSON document; values are also given in base64
    Json,
}

/// The raw bytes of an argument, which need not be UTF-8.
pub fn bytes(argument: &OsString) -> Bytes {
    Bytes::copy_from_slice(argument.as_bytes())
}

/// Parser for a key: any non-empty byte string.
pub fn key() -> impl TypedValueParser<Value = OsString> {
    OsStringValueParser::new().try_map(|key| {
        if key.is_empty() {
            Err("the key must not be empty")
        } else {
            Ok(key)
        }
    })
}
