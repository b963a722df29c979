//! `placement-ctl watch`: repeats a read-only command on the same screen.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use tokio::time::sleep;

use super::center::{Center, seconds};
use super::output::Output;
use super::{Error, dispatch, parse};

pub const EXAMPLES: &str = "\
Examples:
  placement-ctl watch status --all
  placement-ctl watch --interval 1 broker list
  placement-ctl watch operator list --running";

/// Final words of the read-only commands. Others are rejected: `watch member remove` is surely a mistake.
const READ_ONLY: [&str; 8] = [
    "status", "list", "members", "show", "get", "health", "explain", "locate",
];

/// `watch`
#[derive(Debug, Args)]
pub struct Watch {
    /// Refresh interval
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = seconds)]
    pub interval: Duration,
    /// A read-only command and its arguments
    #[arg(
        required = true,
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "COMMAND"
    )]
    pub words: Vec<OsString>,
}

/// Repeats the command until interrupted. Failures after the first run are shown and retried.
pub async fn run(center: &Center, output: &Output, watch: &Watch) -> Result<(), Error> {
    let (inner, name) = parse(&watch.words)?;
    if !READ_ONLY.contains(&name.as_str()) {
        return Err(Error::NotWatched(READ_ONLY.join(", ")));
    }
    let own = center.with_overrides(inner.center);
    let center = own.as_ref().unwrap_or(center);
    let words: Vec<_> = watch
        .words
        .iter()
        .map(|word| word.to_string_lossy())
        .collect();
    let title = format!(
        "{}   (every {:?}, until Ctrl-C)",
        words.join(" "),
        watch.interval
    );
    let frame = output.with_flags(inner.output).framed(title);
    let mut is_first = true;
    loop {
        match Box::pin(dispatch(center, &frame, &inner.command)).await {
            Err(error) if is_first || error.is_final() => return Err(error),
            Err(error) => frame.text(&error.printable())?,
            Ok(()) => {}
        }
        is_first = false;
        sleep(watch.interval).await;
    }
}
