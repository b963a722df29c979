//! The terminal under a line that is typed: reads keys, draws, completes. Where no terminal is, it reads plain lines.

use std::fs;
use std::io::{self, BufRead, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use console::{Term, measure_text_width, truncate_str};

use super::complete::Completions;
use super::line::{Line, Typed};

const PROMPT: &str = "placement> ";

/// No history is longer; the limit keeps a file that is something else from being read for ever.
const HISTORY_BYTES_MAX: u64 = 1024 * 1024;

/// Where lines come from.
pub struct Prompt {
    line: Line,
    /// `None` when a script is read.
    terminal: Option<Term>,
    history: Option<PathBuf>,
}

impl Prompt {
    /// On the standard input, with the lines of this file.
    pub fn new(history: Option<PathBuf>) -> Prompt {
        let terminal = (io::stdin().is_terminal() && io::stdout().is_terminal()).then(Term::stdout);
        let history = history.filter(|_| terminal.is_some());
        // The first time there is none.
        let lines = history.as_ref().and_then(|file| {
            let small = fs::metadata(file).is_ok_and(|data| data.len() <= HISTORY_BYTES_MAX);
            small.then(|| fs::read_to_string(file).ok())?
        });
        let lines = lines.unwrap_or_default();
        Prompt {
            line: Line::new(lines.lines().map(str::to_owned).collect()),
            terminal,
            history,
        }
    }

    /// Whether somebody types.
    pub fn is_typed(&self) -> bool {
        self.terminal.is_some()
    }

    /// The next line; `None` at the end.
    pub fn read(&mut self, words: &Completions) -> io::Result<Option<String>> {
        let Some(terminal) = &self.terminal else {
            let mut line = String::new();
            let read = io::stdin().lock().read_line(&mut line)?;
            return Ok((read > 0).then_some(line));
        };
        loop {
            draw(terminal, &self.line)?;
            match self.line.press(&terminal.read_key_raw()?) {
                Typed::More => {}
                Typed::Complete => complete(terminal, &mut self.line, words)?,
                Typed::Dropped => terminal.write_line("")?,
                Typed::Line(line) => {
                    terminal.write_line("")?;
                    return Ok(Some(line));
                }
                Typed::End => {
                    terminal.write_line("")?;
                    return Ok(None);
                }
            }
        }
    }

    /// Remembers a line, here and for the next time.
    pub fn remember(&mut self, line: &str) {
        self.line.remember(line.trim());
    }

    /// Keeps the lines for the next time. They may hold names that are nobody else's business.
    pub fn save(&self) -> io::Result<()> {
        let Some(file) = &self.history else {
            return Ok(());
        };
        if let Some(folder) = file.parent() {
            fs::create_dir_all(folder)?;
        }
        let mut options = fs::OpenOptions::new();
        let mut file = options
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(file)?;
        let lines = self.line.history().iter().map(|line| format!("{line}\n"));
        file.write_all(lines.collect::<String>().as_bytes())
    }
}

/// Writes the line anew, and puts the cursor to its place. Of a line that is wider than the terminal, what is around
/// the cursor.
fn draw(terminal: &Term, line: &Line) -> io::Result<()> {
    let (_, columns) = terminal.size();
    let room = usize::from(columns)
        .saturating_sub(measure_text_width(PROMPT) + 1)
        .max(1);
    let (text, before) = (line.text(), line.before());
    let mut hidden = 0;
    while measure_text_width(&before[hidden..]) > room {
        hidden += before[hidden..].chars().next().map_or(1, char::len_utf8);
    }
    let shown = truncate_str(&text[hidden..], room, "");
    let column = measure_text_width(PROMPT) + measure_text_width(&before[hidden..]);
    terminal.write_str(&format!("\r\x1b[K{PROMPT}{shown}\r\x1b[{column}C"))
}

/// Adds what is certain of the word that has begun; shows the choice when nothing is.
fn complete(terminal: &Term, line: &mut Line, words: &Completions) -> io::Result<()> {
    let before = line.before();
    let (begun, candidates) = words.complete(&before);
    let Some(first) = candidates.first() else {
        return Ok(());
    };
    let common = candidates.iter().fold(first.as_str(), |common, other| {
        let mut same = common.char_indices().zip(other.chars());
        let differs = same.find(|((_, a), b)| a != b);
        let end = differs.map_or(common.len().min(other.len()), |((at, _), _)| at);
        &common[..end]
    });
    match (common.strip_prefix(begun), candidates.len()) {
        (Some(rest), 1) => line.insert(&format!("{rest} ")),
        (Some(rest), _) if !rest.is_empty() => line.insert(rest),
        _ => terminal.write_line(&format!("\r\n{}", candidates.join("  ")))?,
    }
    Ok(())
}
