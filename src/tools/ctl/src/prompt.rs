//! Questions on the terminal.

use std::fs::File;
use std::io::{self, BufRead, IsTerminal, Read, Write};

use super::Error;
use super::output::Output;

/// Longest reply that is read from the terminal.
const REPLY_BYTES_MAX: u64 = 1024;

/// Whether the operator answers yes, or has passed `--yes`. A script is not asked.
pub fn confirmed(output: &Output, question: &str) -> Result<bool, Error> {
    if output.assumes_yes || !output.is_interactive() {
        return Ok(true);
    }
    let reply = ask(&format!("{question} [y/N]"))?;
    Ok(reply.is_none_or(|reply| matches!(reply.to_lowercase().as_str(), "y" | "yes")))
}

/// The operator's reply; `None` if standard input is not a terminal.
pub fn ask(question: &str) -> Result<Option<String>, Error> {
    if !io::stdin().is_terminal() {
        return Ok(None);
    }
    match File::options().write(true).open("/dev/tty") {
        Ok(mut terminal) if !io::stderr().is_terminal() => write!(terminal, "{question} ")?,
        _ => write!(io::stderr(), "{question} ")?,
    }
    let mut reply = String::new();
    let mut input = io::stdin().lock().take(REPLY_BYTES_MAX);
    input.read_line(&mut reply).map_err(Error::Terminal)?;
    Ok(Some(reply.trim().to_owned()))
}
