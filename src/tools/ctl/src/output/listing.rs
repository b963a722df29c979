//! Prints a list that arrives in pages, in bounded memory. The text is the same as if the whole list had been given to
//! [`table`] or to [`Output::print`].

use std::io::{self, BufRead, BufReader, BufWriter, Write};

use serde::Serialize;

use super::spool::Spool;
use super::{Output, align, has_headers, is_plain, printable, printable_json, table, widen};

/// The size of one write to a pipe.
const WRITE_BYTES: usize = 64 << 10;

/// The rows of a table.
pub struct Rows {
    columns: Vec<Column>,
    /// One line for each row, with a tab after each cell. A printable cell has neither.
    spool: Spool,
    line: String,
}

struct Column {
    title: &'static str,
    /// The width to which the cells are padded.
    width: usize,
    is_shown: bool,
}

impl Rows {
    /// A table whose `optional` columns come last, and are shown only if they are set in some row.
    pub fn new(titles: &[&'static str], optional: &[&'static str]) -> Rows {
        let always = titles.iter().map(|title| (*title, true));
        let columns = always.chain(optional.iter().map(|title| (*title, false)));
        let columns = columns.map(|(title, is_shown)| Column {
            title,
            width: 1,
            is_shown,
        });
        Rows {
            columns: columns.collect(),
            spool: Spool::default(),
            line: String::new(),
        }
    }

    /// Adds a row, with one cell for each column.
    pub fn push(&mut self, cells: impl IntoIterator<Item = String>) {
        self.line.clear();
        for (column, mut cell) in self.columns.iter_mut().zip(cells) {
            if !is_plain(&cell) {
                cell = printable(&cell);
            }
            widen(&mut column.width, &cell);
            column.is_shown |= is_set(&cell);
            self.line.push_str(&cell);
            self.line.push('\t');
        }
        self.line.push('\n');
        self.spool.push(&self.line);
    }

    /// Prints the table, and the line `footer` below it.
    pub fn print(self, output: &Output, footer: Option<&str>) -> io::Result<()> {
        if output.terminal || output.title.is_some() {
            // Wrapping and frames need the whole text.
            let mut text = self.into_table()?;
            text.extend(footer.map(|footer| format!("\n{footer}")));
            return output.text(&text);
        }
        let mut stdout = BufWriter::with_capacity(WRITE_BYTES, io::stdout().lock());
        self.write(&mut stdout)?;
        if let Some(footer) = footer {
            writeln!(stdout, "{footer}")?;
        }
        stdout.flush()
    }

    fn into_table(self) -> io::Result<String> {
        let text = io::read_to_string(self.spool.into_reader()?)?;
        let rows = (text.lines()).map(|row| {
            let cells = shown_cells(&self.columns, row);
            cells.map(|(cell, _)| cell.to_owned()).collect::<Vec<_>>()
        });
        let shown = self.columns.iter().filter(|column| column.is_shown);
        let titles = Vec::from_iter(shown.map(|column| column.title));
        Ok(table(&titles, rows))
    }

    fn write(mut self, out: &mut dyn Write) -> io::Result<()> {
        if has_headers() {
            for column in &mut self.columns {
                widen(&mut column.width, column.title);
            }
            let shown = self.columns.iter().filter(|column| column.is_shown);
            align(
                shown.map(|column| (column.title, column.width)),
                &mut self.line,
            );
            writeln!(out, "{}", self.line)?;
        }
        let mut rows = BufReader::with_capacity(WRITE_BYTES, self.spool.into_reader()?);
        let mut row = String::new();
        while rows.read_line(&mut row)? > 0 {
            align(shown_cells(&self.columns, &row), &mut self.line);
            self.line.push('\n');
            out.write_all(self.line.as_bytes())?;
            row.clear();
        }
        Ok(())
    }
}

/// The cells of a spooled row that are shown, each with the width of its column.
fn shown_cells<'a>(columns: &'a [Column], row: &'a str) -> impl Iterator<Item = (&'a str, usize)> {
    let cells = columns.iter().zip(row.split('\t'));
    cells
        .filter(|(column, _)| column.is_shown)
        .map(|(column, cell)| (cell, column.width))
}

/// Whether a cell is a reason to show an optional column.
pub fn is_set(cell: &str) -> bool {
    !matches!(cell, "" | "-" | "no")
}

/// The text of one of the [`Elements`].
pub struct Element(String);

impl Element {
    pub fn new(value: &impl Serialize) -> io::Result<Element> {
        // Inside two arrays, the element has the indentation that it needs.
        let nested = serde_json::to_string_pretty(&[[value]]).map_err(io::Error::other)?;
        let inner = &nested["[\n  [".len()..nested.len() - "\n  ]\n]".len()];
        Ok(Element(printable_json(inner)))
    }
}

/// The elements of an array that is a field of a JSON object.
#[derive(Default)]
pub struct Elements {
    spool: Spool,
}

impl Elements {
    pub fn push(&mut self, element: &Element) {
        if !self.spool.is_empty() {
            self.spool.push(",");
        }
        self.spool.push(&element.0);
    }

    /// Prints `object`, with the elements in its empty array `field`.
    pub fn print(self, object: &impl Serialize, field: &str) -> io::Result<()> {
        let object = serde_json::to_string_pretty(object).map_err(io::Error::other)?;
        let mut stdout = BufWriter::with_capacity(WRITE_BYTES, io::stdout().lock());
        self.write(&printable_json(&object), field, &mut stdout)?;
        stdout.flush()
    }

    fn write(self, object: &str, field: &str, out: &mut dyn Write) -> io::Result<()> {
        // Only the object's own fields have this indentation, and no string contains a line feed.
        let opening = format!("\n  \"{field}\": [");
        let (before, after) = (object.split_once(&opening)).expect("the object has the array");
        write!(out, "{before}{opening}")?;
        if !self.spool.is_empty() {
            io::copy(&mut self.spool.into_reader()?, out)?;
            out.write_all(b"\n  ")?;
        }
        writeln!(out, "{after}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::fitted;
    use serde_json::{Value, json};

    #[test]
    fn rows_are_printed_like_a_whole_table() {
        let names = [
            "a\tb\n",
            "",
            "\u{4e2d}\u{6587}",
            "a name that is rather long",
        ];
        let row = |number: usize| {
            let late = if number == 19 { "set" } else { "" };
            [names[number % 4], "x", "-", late].map(str::to_owned)
        };
        let filled = |count: usize| {
            let mut rows = Rows::new(&["NAME", "LONG TITLE"], &["UNUSED", "LATE"]);
            (0..count).for_each(|number| rows.push(row(number)));
            rows
        };
        let written = |count: usize| {
            let mut text = Vec::new();
            filled(count).write(&mut text).unwrap();
            String::from_utf8(text).unwrap()
        };
        let shown = || {
            (0..20)
                .map(row)
                .map(|[name, x, _, late]| vec![name, x, late])
        };
        let titles = ["NAME", "LONG TITLE", "LATE"];
        let whole = fitted(&titles, shown(), Some(1_000));
        assert_eq!(written(20), format!("{whole}\n"));
        assert_eq!(fitted(&titles, shown(), None), whole);
        assert_eq!(filled(20).into_table().unwrap(), table(&titles, shown()));
        assert_eq!(written(0), "NAME  LONG TITLE\n");
    }

    #[test]
    fn one_long_cell_pads_no_other_row() {
        let long = "k".repeat(20_000);
        let cells = [["a", "1"], [&long, "2"]].map(|row| row.map(str::to_owned));
        let mut rows = Rows::new(&["KEY", "VALUE"], &[]);
        cells.iter().for_each(|row| rows.push(row.clone()));
        let mut text = Vec::new();
        rows.write(&mut text).unwrap();
        let expected = format!("KEY  VALUE\na    1\n{long}  2");
        assert_eq!(String::from_utf8(text).unwrap(), format!("{expected}\n"));
        let whole = fitted(&["KEY", "VALUE"], cells.map(Vec::from), None);
        assert_eq!(whole, expected);
    }

    #[test]
    fn elements_are_printed_like_a_whole_document() {
        let document = |list: &[Value]| json!({ "a": { "list": [] }, "list": list, "z": "\u{9b}" });
        let pretty = |list: &[Value]| printable_json(&format!("{:#}", document(list)));
        for count in [0, 1, 7] {
            let element = |number: u32| json!({ "isr": [1, number], "text": "\n\u{202e}" });
            let list = Vec::from_iter((0..count).map(element));
            let mut elements = Elements::default();
            for value in &list {
                elements.push(&Element::new(value).unwrap());
            }
            let mut text = Vec::new();
            elements.write(&pretty(&[]), "list", &mut text).unwrap();
            assert_eq!(String::from_utf8(text).unwrap(), pretty(&list) + "\n");
        }
    }
}
