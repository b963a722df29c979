//! Yes-or-no questions on the terminal.

use std::io::{self, BufRead, IsTerminal, Read, Write};

use super::Error;

/// Longest reply that is read from the terminal.
const REPLY_BYTES_MAX: u64 = 1024;

/// Whether there is someone to ask.
pub fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Whether the operator answers yes. A script, which has no terminal, is not asked.
pub fn confirmed(question: &str) -> Result<bool, Error> {
    if !is_interactive() {
        return Ok(true);
    }
    write!(io::stderr(), "{question} [y/N] ")?;
    let mut reply = String::new();
    let mut input = io::stdin().lock().take(REPLY_BYTES_MAX);
    input.read_line(&mut reply).map_err(Error::Terminal)?;
    Ok(matches!(reply.trim().to_lowercase().as_str(), "y" | "yes"))
}
