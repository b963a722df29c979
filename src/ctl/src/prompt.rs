//! Questions on the terminal.

use std::io::{self, BufRead, Read, Write};

use super::Error;
use super::output::Output;

/// Longest reply that is read from the terminal.
const REPLY_BYTES_MAX: u64 = 1024;

/// Whether the operator answers yes, or has passed `--yes`. A script is not asked.
pub fn confirmed(output: &Output, question: &str) -> Result<bool, Error> {
    if output.assumes_yes {
        return Ok(true);
    }
    let reply = ask(output, &format!("{question} [y/N]"))?;
    Ok(reply.is_none_or(|reply| matches!(reply.to_lowercase().as_str(), "y" | "yes")))
}

/// The operator's reply; `None` in a script.
pub fn ask(output: &Output, question: &str) -> Result<Option<String>, Error> {
    if !output.is_interactive() {
        return Ok(None);
    }
    write!(io::stderr(), "{question} ")?;
    let mut reply = String::new();
    let mut input = io::stdin().lock().take(REPLY_BYTES_MAX);
    input.read_line(&mut reply).map_err(Error::Terminal)?;
    Ok(Some(reply.trim().to_owned()))
}
