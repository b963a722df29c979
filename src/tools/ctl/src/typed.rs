//! Tells a command that a person has typed from one in a script that runs on the same terminal.

use std::{fs, io};

use nix::unistd::{getpid, getppid, getsid, tcgetpgrp};

const SHELLS: [&str; 11] = [
    "ash", "bash", "csh", "dash", "fish", "ksh", "mksh", "nu", "sh", "tcsh", "zsh",
];
/// The options of a shell whose value is not a script.
const OPTIONS_WITH_VALUE: [&str; 4] = ["--init-file", "--rcfile", "-O", "-o"];
/// `sudo` puts up to two processes between its caller and the command.
const ANCESTORS_MAX: usize = 3;

/// Whether an interactive shell has started this process as its foreground job. False if that is unknown.
///
/// The job alone proves nothing: `sudo` and `set -m` make one in a script too.
pub fn was_typed() -> bool {
    tcgetpgrp(io::stdin()) == Ok(getpid())
        && getsid(None) != Ok(getpid())
        && caller().is_some_and(|line| is_interactive_shell(&line))
}

/// The command line of the nearest ancestor other than `sudo`, with a zero after each word.
fn caller() -> Option<String> {
    let mut process = getppid().as_raw();
    for _ in 0..ANCESTORS_MAX {
        let line = fs::read_to_string(format!("/proc/{process}/cmdline")).ok()?;
        if program(&line) != "sudo" {
            return Some(line);
        }
        process = procfs::process::Process::new(process)
            .ok()?
            .stat()
            .ok()?
            .ppid;
    }
    None
}

fn program(line: &str) -> &str {
    let path = line.split('\0').next().unwrap_or_default();
    // A login shell has a dash before its name.
    path.rsplit('/')
        .next()
        .unwrap_or(path)
        .trim_start_matches('-')
}

/// Whether it is a shell without an operand, which would be a script or the text of `-c`.
fn is_interactive_shell(line: &str) -> bool {
    let words = line.split_terminator('\0');
    let mut pairs = words.clone().zip(words.skip(1));
    SHELLS.contains(&program(line))
        && pairs.all(|(before, word)| word.starts_with('-') || OPTIONS_WITH_VALUE.contains(&before))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_is_interactive_only_without_a_script() {
        let is_interactive = |line: &str| is_interactive_shell(&line.replace(' ', "\0"));
        for line in ["-bash ", "/bin/zsh -il ", "bash --init-file start.sh "] {
            assert!(is_interactive(line), "{line}");
        }
        for line in [
            "bash -m job ",
            "sh -ic job ",
            "bash -o monitor job ",
            "make ",
            "",
        ] {
            assert!(!is_interactive(line), "{line}");
        }
    }
}
