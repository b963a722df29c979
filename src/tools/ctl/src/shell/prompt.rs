//! Input of the shell: a `rustyline` editor with history on a terminal, plain lines otherwise.

use std::fs;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use rustyline::error::ReadlineError;
use rustyline::history::{FileHistory, History};
use rustyline::{CompletionType, Config, Editor};

use super::complete::Completions;

const PROMPT: &str = "placement> ";

/// Enough for the largest value, in UTF-16.
const LINE_BYTES_MAX: u64 = 32 << 20;

const HISTORY_LINES_MAX: usize = 1000;

/// A larger file is not a history and is not loaded.
const HISTORY_BYTES_MAX: u64 = 1024 * 1024;

/// Reads commands from standard input.
pub struct Prompt {
    /// `None` when running a script.
    editor: Option<Editor<Completions, FileHistory>>,
    history_file: Option<PathBuf>,
}

impl Prompt {
    /// Creates the prompt. The history file is used only on a terminal.
    pub fn new(history_file: Option<PathBuf>, completions: Completions) -> io::Result<Prompt> {
        let mut editor = None;
        if io::stdin().is_terminal() && io::stdout().is_terminal() {
            let config = config().map_err(io::Error::other)?;
            let history = load_history(&config, history_file.as_deref());
            editor = Some(Editor::with_history(config, history).map_err(io::Error::other)?);
        }
        let mut prompt = Prompt {
            editor,
            history_file,
        };
        prompt.set_completions(completions);
        Ok(prompt)
    }

    /// Whether the input is a terminal.
    pub fn is_interactive(&self) -> bool {
        self.editor.is_some()
    }

    /// Replaces the source of Tab completions.
    pub fn set_completions(&mut self, completions: Completions) {
        if let Some(editor) = &mut self.editor {
            editor.set_helper(Some(completions));
        }
    }

    /// Reads the next line; `None` at EOF or Ctrl-D. Ctrl-C discards the line being typed.
    pub fn read(&mut self) -> io::Result<Option<String>> {
        let Some(editor) = &mut self.editor else {
            return host::encoding::input_line(LINE_BYTES_MAX);
        };
        loop {
            match editor.readline(PROMPT) {
                Ok(line) => {
                    add_to_history(editor.history_mut(), &line)?;
                    return Ok(Some(line));
                }
                Err(ReadlineError::Interrupted) => {}
                Err(ReadlineError::Eof) => return Ok(None),
                Err(error) => return Err(io::Error::other(error)),
            }
        }
    }

    /// Saves the history of an interactive session.
    pub fn save(&mut self) -> io::Result<()> {
        match (&mut self.editor, &self.history_file) {
            (Some(editor), Some(file)) => save_history(editor.history_mut(), file),
            _ => Ok(()),
        }
    }
}

fn config() -> rustyline::Result<Config> {
    let config = Config::builder()
        .max_history_size(HISTORY_LINES_MAX)?
        .completion_type(CompletionType::List)
        .completion_show_all_if_ambiguous(true)
        // With bracketed paste, several pasted lines would become one command.
        .bracketed_paste(false);
    Ok(config.build())
}

fn load_history(config: &Config, file: Option<&Path>) -> FileHistory {
    let mut history = FileHistory::with_config(config);
    let is_small = |file: &&Path| {
        fs::metadata(file).is_ok_and(|data| data.is_file() && data.len() <= HISTORY_BYTES_MAX)
    };
    if let Some(file) = file.filter(is_small) {
        // The shell works without a history.
        let _ = history.load(file);
    }
    history
}

/// Adds a line, unless it is blank, repeats the previous one or may contain a password.
fn add_to_history(history: &mut FileHistory, line: &str) -> io::Result<()> {
    if !line.contains("--user") {
        history.add(line.trim()).map_err(io::Error::other)?;
    }
    Ok(())
}

/// Writes the history with mode 0600.
fn save_history(history: &mut FileHistory, file: &Path) -> io::Result<()> {
    if let Some(dir) = file.parent() {
        fs::create_dir_all(dir)?;
    }
    history.save(file).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn load(file: &Path) -> FileHistory {
        load_history(&config().expect("valid"), Some(file))
    }

    #[test]
    fn saved_history_is_private_and_has_no_passwords() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("state/history");
        let mut history = load(&file);
        for line in ["status", " status ", "  ", "--user ann:secret kv list"] {
            add_to_history(&mut history, line)?;
        }
        save_history(&mut history, &file)?;
        assert_eq!(Vec::from_iter(load(&file).iter()), ["status"]);
        assert_eq!(fs::metadata(&file)?.permissions().mode() & 0o777, 0o600);
        Ok(())
    }

    #[test]
    fn plain_history_file_is_loaded_within_limits() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("history");
        let lines = (0..=HISTORY_LINES_MAX).map(|number| format!("kv get {number}\n"));
        fs::write(&file, String::from_iter(lines))?;
        let history = load(&file);
        assert_eq!(history.len(), HISTORY_LINES_MAX);
        assert_eq!(history[0], "kv get 1");
        fs::write(&file, "x".repeat(HISTORY_BYTES_MAX as usize + 1))?;
        assert!(load(&file).is_empty());
        Ok(())
    }
}
