//! `placement-ctl watch`: a command that looks at something, again and again on the same screen.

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
  placement-ctl watch --interval 1 node list
  placement-ctl watch operator list --running";

/// Last words of the commands that change nothing. Another one is not repeated: who types `watch member remove`
/// means something else.
const LOOKS: [&str; 7] = [
    "status", "list", "members", "show", "get", "health", "explain",
];

/// `watch`
#[derive(Debug, Args)]
pub struct Watch {
    /// Seconds between two looks
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = seconds)]
    pub interval: Duration,
    /// A command that looks at something, with its options
    #[arg(
        required = true,
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "COMMAND"
    )]
    pub words: Vec<OsString>,
}

/// Repeats it until somebody interrupts. A look that fails is shown and tried again, unless it is the first.
pub async fn run(center: &Center, output: &Output, watch: &Watch) -> Result<(), Error> {
    let (inner, name) = parse(&watch.words)?;
    if !LOOKS.contains(&name.as_str()) {
        return Err(Error::NotWatched(LOOKS.join(", ")));
    }
    let own = center.unless(inner.center);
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
    let frame = output.with_format(inner.output).framed(title);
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
