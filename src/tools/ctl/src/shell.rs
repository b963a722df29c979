//! `placement-ctl shell`: an interactive prompt. Each line holds the arguments of one `placement-ctl` command;
//! connection options and the password are given once.

mod complete;
mod prompt;

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::center::{Center, CenterArguments};
use super::output::Output;
use super::{Error, dispatch, parse};
use complete::Completions;
use prompt::Prompt;

pub const EXAMPLES: &str = "\
Examples:
  placement-ctl shell
  placement-ctl --profile prod shell

In the shell:
  local start                    three members on this machine
  local join 127.0.0.1:8872      add one, through any member's peer address
  member list
  member check node-2            members and brokers by alias or id; Tab completes them
  use 10.0.0.4:8871              switch to another address or profile
  exit";

/// Global, as standard input is.
static READS_SCRIPT: AtomicBool = AtomicBool::new(false);

/// Whether to read another line.
enum Next {
    Read,
    End,
}

struct Shell<'a> {
    center: Center,
    output: &'a Output,
    prompt: Prompt,
}

/// Whether what was read from standard input begins with the script's next command, and so is not meant as a value.
pub fn is_rest_of_script(rest: &[u8]) -> bool {
    if !READS_SCRIPT.load(Relaxed) {
        return false;
    }
    let rest = host::encoding::decode_lossy(rest);
    let words = rest
        .lines()
        .filter_map(shlex::split)
        .find(|words| !words.is_empty());
    words.is_some_and(|words| match (words[0].as_str(), words.len()) {
        ("exit" | "quit", 1) | ("use", 2) | ("placement-ctl", _) => true,
        _ => parse(&words.iter().map(OsString::from).collect::<Vec<_>>()).is_ok(),
    })
}

/// Runs commands until `exit` or EOF. A failed command ends a script, but not an interactive session.
pub async fn run(center: &Center, output: &Output) -> Result<(), Error> {
    READS_SCRIPT.store(!io::stdin().is_terminal(), Relaxed);
    let completions = Completions::new(center.arguments().clone());
    let mut shell = Shell {
        center: Center::new(center.arguments().clone()),
        output,
        prompt: Prompt::new(history_file(), completions).map_err(Error::Terminal)?,
    };
    if shell.prompt.is_interactive() {
        output.text("help lists the commands, Tab completes them, exit quits")?;
    }
    let ended = shell.read().await;
    // Failing to save the history is not an error.
    let _ = shell.prompt.save();
    ended
}

impl Shell<'_> {
    async fn read(&mut self) -> Result<(), Error> {
        let unreadable = |error| Error::Center(format!("cannot read the next command: {error}"));
        while let Some(line) = self.prompt.read().map_err(unreadable)? {
            match self.execute(&line).await {
                Ok(Next::Read) => {}
                Ok(Next::End) => return Ok(()),
                Err(error) if self.prompt.is_interactive() => error.print(),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn execute(&mut self, line: &str) -> Result<Next, Error> {
        let words = shlex::split(line).ok_or(Error::Quotes)?;
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match words[..] {
            [] => return Ok(Next::Read),
            [first, ..] if first.starts_with('#') => return Ok(Next::Read),
            ["exit" | "quit"] => return Ok(Next::End),
            ["use", target] => {
                self.switch_to(target)?;
                return Ok(Next::Read);
            }
            _ => {}
        }
        // Accept lines pasted with the binary name.
        let words = words.iter().skip(usize::from(words[0] == "placement-ctl"));
        let words: Vec<OsString> = words.map(OsString::from).collect();
        let (parsed, name) = parse(&words).map_err(|error| with_lookalike(error, line))?;
        if name == "shell" {
            return Ok(Next::Read);
        }
        let own = self.center.with_overrides(parsed.center);
        let center = own.as_ref().unwrap_or(&self.center);
        let output = self.output.with_flags(parsed.output);
        tokio::select! {
            // A command that cleans up after Ctrl-C sees it first.
            biased;
            done = Box::pin(dispatch(center, &output, &parsed.command)) => done.map(|()| Next::Read),
            // Cancels the command, not the shell.
            _ = tokio::signal::ctrl_c() => Ok(Next::Read),
        }
    }

    /// Switches to another address or profile. Credentials are not carried over: a password belongs to one center.
    fn switch_to(&mut self, target: &str) -> Result<(), Error> {
        let arguments = match target.parse() {
            Ok(endpoint) => CenterArguments {
                endpoint: Some(endpoint),
                trust: self.center.arguments().trust.clone(),
                ..CenterArguments::default()
            },
            Err(_) => CenterArguments {
                profile: Some(target.to_owned()),
                config: self.center.arguments().config.clone(),
                ..CenterArguments::default()
            },
        };
        let center = Center::new(arguments.clone());
        center.client()?;
        self.center = center;
        self.prompt.set_completions(Completions::new(arguments));
        Ok(())
    }
}

/// Adds to a usage error that its line has a character that only looks like a space or a quote.
fn with_lookalike(error: Error, line: &str) -> Error {
    match host::encoding::lookalike(line) {
        // A request for help is an error with the exit code 0.
        Some(found) if error.exit_code() != 0 => Error::Center(format!(
            "the line has {found}\n{}",
            error.to_string().trim_end()
        )),
        _ => error,
    }
}

/// The history file, in the XDG state directory.
fn history_file() -> Option<PathBuf> {
    let directory = crate::profile::state_dir()?;
    Some(directory.join("history"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_error_names_a_no_break_space() {
        for (line, is_named) in [("member\u{a0}list", true), ("memberlist", false)] {
            let Err(error) = parse(&[OsString::from(line)]) else {
                panic!("{line} is no command");
            };
            let error = with_lookalike(error, line);
            assert_eq!(error.to_string().contains("U+00A0"), is_named);
            assert_eq!(error.exit_code(), 2);
        }
    }
}
