//! Output formatting: tables, JSON, and raw bytes for pipes.
//!
//! Everything except [`Output::bytes`] escapes terminal control characters.

pub mod listing;
mod spool;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use comfy_table::{ContentArrangement, Table, presets};
use console::{Term, measure_text_width};
use protocol::placement::v1::Item;
use protocol::placement::v1::item::Deadline;
use serde::Serialize;
use serde::de::IgnoredAny;

use super::typed::was_typed;
use crate::flags::{Format, OutputArguments};

/// Maximum characters of a value in a listing. `kv get` and JSON show all of it.
const VALUE_CHARACTERS_MAX: usize = 64;

/// Characters between two columns of a table.
const GAP: u16 = 2;
/// The widest cell to which the others of its column are padded. One long key would otherwise lengthen every row.
const PADDED_WIDTH_MAX: usize = 300;

/// Moves the cursor home and clears the screen.
const CLEAR_SCREEN: &[u8] = b"\x1b[H\x1b[2J";

/// Commands run one at a time, and build their tables in functions that have only the data.
static NO_HEADERS: AtomicBool = AtomicBool::new(false);

/// Where and how a command prints.
#[derive(Clone, Debug)]
pub struct Output {
    format: Option<Format>,
    terminal: bool,
    no_headers: bool,
    pub assumes_yes: bool,
    /// Set by `watch`: each result replaces the previous one, under this title.
    title: Option<String>,
}

impl Output {
    /// Standard output in the given format, or the default one.
    pub fn new(flags: OutputArguments) -> Output {
        Output {
            format: flags.output,
            no_headers: flags.no_headers,
            assumes_yes: flags.yes,
            terminal: io::stdout().is_terminal(),
            title: None,
        }
    }

    /// The most rows of a list, or 0 for all. Only a terminal gets a limit that was not `given`, because a program
    /// would take the first rows for the whole list.
    pub fn limit(&self, given: Option<usize>) -> usize {
        const TERMINAL_ROWS: usize = 1_000;
        given.unwrap_or(if self.terminal { TERMINAL_ROWS } else { 0 })
    }

    /// A copy with the flags of one command added.
    pub fn with_flags(&self, flags: OutputArguments) -> Output {
        Output {
            format: flags.output.or(self.format),
            no_headers: flags.no_headers || self.no_headers,
            assumes_yes: flags.yes || self.assumes_yes,
            ..self.clone()
        }
    }

    /// A copy that draws each result over the previous one.
    pub fn framed(self, title: String) -> Output {
        Output {
            title: Some(printable(&title)),
            ..self
        }
    }

    /// Makes [`table`] follow `--no-headers`, until the next command.
    pub fn select_headers(&self) {
        NO_HEADERS.store(self.no_headers, Ordering::Relaxed);
    }

    /// The explicitly requested format.
    pub fn format(&self) -> Option<Format> {
        self.format
    }

    /// Whether a person runs the command. JSON indicates a script, and so does a redirection that was not typed.
    pub fn is_interactive(&self) -> bool {
        !matches!(self.format, Some(Format::Json))
            && io::stdin().is_terminal()
            && (self.terminal && io::stderr().is_terminal() || was_typed())
    }

    /// Whether a single value is printed as raw bytes.
    pub fn bare(&self) -> bool {
        self.format.is_none() && !self.terminal && self.title.is_none()
    }

    /// Prints a result as JSON, or as the text that `table` returns.
    pub fn print<T: Serialize>(
        &self,
        result: &T,
        table: impl FnOnce(&T) -> String,
    ) -> io::Result<()> {
        match self.format {
            Some(Format::Json) => {
                let text = serde_json::to_string_pretty(result).map_err(io::Error::other)?;
                self.bytes(format!("{}\n", printable_json(&text)).as_bytes())
            }
            Some(Format::Table) | None => self.text(&table(result)),
        }
    }

    /// Prints a result as JSON, or as a message escaped onto one line.
    pub fn message<T: Serialize>(&self, result: &T, message: &str) -> io::Result<()> {
        self.print(result, |_| {
            printable(&crate::selection::in_message(message))
        })
    }

    /// Prints a response body. JSON stays equivalent JSON; other text is escaped only on a terminal.
    pub fn body(&self, body: &str) -> io::Result<()> {
        let body = match serde_json::from_str::<IgnoredAny>(body) {
            Ok(_) => printable_json(body),
            Err(_) => body.to_owned(),
        };
        if self.terminal {
            self.text(&body)
        } else {
            self.bytes(format!("{body}\n").as_bytes())
        }
    }

    /// Prints human-readable text. Line feeds are kept: pass user text through [`printable`] or [`table`] first.
    pub fn text(&self, text: &str) -> io::Result<()> {
        let text = &printable_lines(text);
        match &self.title {
            Some(title) if self.terminal => {
                let (rows, _) = Term::stdout().size();
                self.bytes(frame(title, text, rows.into()).as_bytes())
            }
            // In a pipe, results are separated by an empty line.
            Some(_) => self.bytes(format!("{text}\n\n").as_bytes()),
            None if text.is_empty() && self.no_headers => Ok(()),
            None => self.bytes(format!("{text}\n").as_bytes()),
        }
    }

    /// Clears the screen before a refresh, if printing tables to a terminal.
    pub fn begin_frame(&self) -> io::Result<()> {
        if self.terminal && self.format != Some(Format::Json) {
            self.bytes(CLEAR_SCREEN)?;
        }
        Ok(())
    }

    /// Prints bytes as they are.
    pub fn bytes(&self, bytes: &[u8]) -> io::Result<()> {
        let mut stdout = io::stdout().lock();
        stdout.write_all(bytes)?;
        stdout.flush()
    }
}

/// Draws text over the previous frame, erasing line by line to avoid flicker. Lines beyond the screen are dropped, so
/// that the top stays visible.
fn frame(title: &str, text: &str, rows: usize) -> String {
    let mut shown = format!("\x1b[H{title}\x1b[K\n\x1b[K");
    // Reserve the title, an empty line and the cursor's line.
    let room = rows.saturating_sub(3).max(1);
    let all = text.lines().count();
    let kept = if all > room { room - 1 } else { all };
    for line in text.lines().take(kept) {
        shown.push_str(&format!("\n{line}\x1b[K"));
    }
    if all > kept {
        shown.push_str(&format!("\n... {} more lines\x1b[K", all - kept));
    }
    shown.push_str("\n\x1b[J");
    shown
}

/// Formats a borderless table, which scripts can split. On a terminal, long cells wrap.
pub fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let size = Term::stdout().size_checked();
    fitted(header, rows, size.map(|(_, columns)| columns))
}

/// Formats a table that wraps at `width`, or not at all.
fn fitted(
    header: &[&str],
    rows: impl IntoIterator<Item = Vec<String>>,
    width: Option<u16>,
) -> String {
    let Some(width) = width else {
        return unwrapped(header, rows.into_iter().collect());
    };
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    if has_headers() {
        table.set_header(header.iter().map(|title| printable(title)));
    }
    for row in rows {
        table.add_row(row.iter().map(|cell| printable(cell)));
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, GAP));
    }
    table.set_content_arrangement(ContentArrangement::Dynamic);
    // The gap after the last column is trimmed.
    table.set_width(width.saturating_add(GAP));
    table.trim_fmt()
}

/// Formats a table with one line for each row. `comfy_table` would hold several copies of each cell for that.
fn unwrapped(header: &[&str], mut rows: Vec<Vec<String>>) -> String {
    if has_headers() {
        rows.insert(0, header.iter().map(|title| (*title).to_owned()).collect());
    }
    let mut widths: Vec<usize> = Vec::new();
    for row in &mut rows {
        widths.resize(widths.len().max(row.len()), 1);
        for (cell, width) in row.iter_mut().zip(&mut widths) {
            *cell = printable(cell);
            widen(width, cell);
        }
    }
    let lines = rows.into_iter().map(|row| {
        let mut line = String::new();
        align(
            row.iter().map(String::as_str).zip(widths.iter().copied()),
            &mut line,
        );
        line
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Makes room for a cell in the `width` of its column, unless the cell is too wide for that.
fn widen(width: &mut usize, cell: &str) {
    if let own @ ..=PADDED_WIDTH_MAX = text_width(cell) {
        *width = own.max(*width);
    }
}

/// Replaces `line` with the cells, each padded to the width of its column.
fn align<'a>(cells: impl Iterator<Item = (&'a str, usize)>, line: &mut String) {
    line.clear();
    for (cell, width) in cells {
        line.push_str(cell);
        let padding = width.saturating_sub(text_width(cell)) + usize::from(GAP);
        line.extend(std::iter::repeat_n(' ', padding));
    }
    line.truncate(line.trim_end().len());
}

fn has_headers() -> bool {
    !NO_HEADERS.load(Ordering::Relaxed)
}

/// The JSON form of a key and value: always base64, and also text if valid UTF-8.
#[derive(Debug, Serialize)]
pub struct ItemView {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    key_base64: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    create_revision: i64,
    mod_revision: i64,
    version: i64,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    labels: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    due_at_ms: Option<i64>,
}

impl ItemView {
    /// Converts an item, with or without its value.
    pub fn new(item: &Item, with_value: bool) -> ItemView {
        let (expires_at_ms, due_at_ms) = match item.deadline {
            None => (None, None),
            Some(Deadline::ExpiresAtMs(time)) => (Some(time), None),
            Some(Deadline::DueAtMs(time)) => (None, Some(time)),
        };
        ItemView {
            key: text(&item.key),
            key_base64: STANDARD.encode(&item.key),
            value: with_value.then(|| text(&item.value)).flatten(),
            value_base64: with_value.then(|| STANDARD.encode(&item.value)),
            create_revision: item.create_revision,
            mod_revision: item.mod_revision,
            version: item.version,
            labels: item.labels.clone(),
            expires_at_ms,
            due_at_ms,
        }
    }
}

fn text(bytes: &[u8]) -> Option<String> {
    std::str::from_utf8(bytes).ok().map(str::to_owned)
}

/// Whether a character moves the cursor, starts an escape sequence, reorders text or is invisible. Joiners and
/// variation selectors are not among them: scripts and emoji need those.
pub fn needs_escape(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            // Bidirectional marks, embeddings, overrides and isolates; line and paragraph separators.
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{206f}'
            // Soft hyphen, zero-width spaces, invisible operators, annotations and tags.
            | '\u{ad}' | '\u{180e}' | '\u{200b}' | '\u{2060}'..='\u{2064}' | '\u{feff}'
            | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}'
        )
}

/// Whether the text is printable ASCII, which is the usual case and quick to check.
fn is_plain(text: &str) -> bool {
    // Without an early exit, the compiler checks many bytes at once.
    let check = |is_plain: bool, byte: u8| is_plain & matches!(byte, b' '..=b'~');
    text.bytes().fold(true, check)
}

/// The columns that the text takes on a terminal.
fn text_width(text: &str) -> usize {
    if is_plain(text) {
        text.len()
    } else {
        measure_text_width(text)
    }
}

/// Text on one line that is safe for a terminal. Idempotent: backslashes are left alone.
pub fn printable(text: &str) -> String {
    if is_plain(text) {
        return text.to_owned();
    }
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if needs_escape(character) {
            shown.extend(character.escape_default())
        } else {
            shown.push(character)
        }
    }
    shown
}

/// Like [`printable`], but keeps line feeds.
pub fn printable_lines(text: &str) -> String {
    let lines: Vec<String> = text.split('\n').map(printable).collect();
    lines.join("\n")
}

/// Equivalent JSON that is safe for a terminal. JSON itself only requires escapes below U+0020.
pub fn printable_json(json: &str) -> String {
    if json.is_ascii() && !json.contains('\u{7f}') {
        return json.to_owned();
    }
    let mut shown = String::with_capacity(json.len());
    for character in json.chars() {
        if character < ' ' || !needs_escape(character) {
            shown.push(character);
            continue;
        }
        for unit in character.encode_utf16(&mut [0; 2]) {
            shown.push_str(&format!("\\u{unit:04x}"));
        }
    }
    shown
}

/// Prints a message to stderr; line feeds are kept.
pub fn notify(text: &str) {
    // A closed stderr is no reason to fail the command.
    let _ = writeln!(
        io::stderr(),
        "{}",
        printable_lines(&crate::selection::in_message(text))
    );
}

/// Escapes bytes onto one line. Printable text other than the backslash is kept.
pub fn escaped(bytes: &[u8]) -> String {
    if let Ok(text) = std::str::from_utf8(bytes)
        && is_plain(text)
        && !text.contains('\\')
    {
        return text.to_owned();
    }
    let mut shown = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        shown.push_str(&printable(&chunk.valid().replace('\\', "\\\\")));
        for byte in chunk.invalid() {
            shown.push_str(&format!("\\x{byte:02x}"));
        }
    }
    shown
}

/// A value escaped and truncated for a listing.
pub fn shortened(bytes: &[u8]) -> String {
    // No character takes more than four bytes, so the rest cannot matter.
    let beginning = &bytes[..bytes.len().min(VALUE_CHARACTERS_MAX * 4 + 4)];
    let shown = escaped(beginning);
    match shown.char_indices().nth(VALUE_CHARACTERS_MAX) {
        None => shown,
        Some((end, _)) => format!("{}... ({} bytes)", &shown[..end], bytes.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cell_is_escaped_once_onto_one_line() {
        for (name, shown) in [
            ("a\nFAKE\u{1b}[31m", r"a\nFAKE\u{1b}[31m"),
            ("a\r\t\u{7}\u{7f}\u{9b}2J", r"a\r\t\u{7}\u{7f}\u{9b}2J"),
            ("\u{202e}a\u{2066}\u{2028}", r"\u{202e}a\u{2066}\u{2028}"),
            ("ro\u{200b}ot\u{e0041}", r"ro\u{200b}ot\u{e0041}"),
            ("\u{4e2d}\u{5d0}\u{200d}", "\u{4e2d}\u{5d0}\u{200d}"),
        ] {
            for cell in [name.to_owned(), escaped(name.as_bytes())] {
                assert_eq!(fitted(&["A"], [vec![cell]], None), format!("A\n{shown}"));
            }
        }
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let value = serde_json::json!({ "a\u{9b}": "\\\u{202e}\n\u{7f}\u{e0041}" });
        let shown = printable_json(&format!("{value:#}"));
        assert!(shown.is_ascii() && !shown.contains('\u{7f}'), "{shown}");
        assert_eq!(serde_json::from_str(&shown).ok(), Some(value));
    }

    #[test]
    fn table_wraps_on_terminal_but_not_in_pipe() {
        let why = "cannot get a copy: its rack, zone or host has enough copies";
        let row = || [vec!["1".to_owned(), why.to_owned()]];
        let whole = format!("NODE  WHY\n1     {why}");
        assert_eq!(fitted(&["NODE", "WHY"], row(), None), whole);
        assert_eq!(fitted(&["NODE", "WHY"], row(), Some(65)), whole);
        let narrow = fitted(&["NODE", "WHY"], row(), Some(40));
        let widest = narrow.lines().map(|line| line.chars().count()).max();
        assert!(widest <= Some(40), "{narrow}");
        let words: Vec<&str> = narrow.split_whitespace().skip(3).collect();
        assert_eq!(words.join(" "), why);
    }

    #[test]
    fn a_frame_fits_on_the_screen() {
        let text = "1\n2\n3\n4\n5";
        assert!(frame("title", text, 24).contains("\n5\x1b[K\n\x1b[J"));
        let cut = frame("title", text, 7);
        assert!(cut.contains("\n3\x1b[K\n... 2 more lines"), "{cut:?}");
        assert_eq!(cut.lines().count(), 7);
    }
}
