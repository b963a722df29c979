//! Reads small text files as editors and shells save them: UTF-8 or UTF-16, with or without a byte order mark, and with
//! any line ends. All three programs read text only through this module.

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    Utf8,
    Utf16Little,
    Utf16Big,
}

impl Encoding {
    /// Without a byte order mark, UTF-16 shows in the zero byte of a first character that is ASCII.
    fn of(start: &[u8]) -> Encoding {
        match start {
            [0xff, 0xfe, ..] | [1..0x80, 0, ..] => Encoding::Utf16Little,
            [0xfe, 0xff, ..] | [0, 1..0x80, ..] => Encoding::Utf16Big,
            _ => Encoding::Utf8,
        }
    }

    fn line_feed(self) -> &'static [u8] {
        match self {
            Encoding::Utf8 => b"\n",
            Encoding::Utf16Little => b"\n\0",
            Encoding::Utf16Big => b"\0\n",
        }
    }

    fn decode(self, bytes: &[u8]) -> Result<String, usize> {
        let utf16 = |unit: fn([u8; 2]) -> u16| {
            let (pairs, rest) = bytes.as_chunks::<2>();
            let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
            String::from_utf16(&units)
                .ok()
                .filter(|_| rest.is_empty())
                .ok_or(0_usize)
        };
        let text = match self {
            Encoding::Utf8 => str::from_utf8(bytes)
                .map_err(|error| error.valid_up_to())?
                .to_owned(),
            Encoding::Utf16Little => utf16(u16::from_le_bytes)?,
            Encoding::Utf16Big => utf16(u16::from_be_bytes)?,
        };
        let end = if text.contains('\n') { '\n' } else { '\r' };
        // Files that were joined, such as a certificate chain, have a mark at the start of each part.
        let lines = text
            .split(end)
            .map(|line| line.trim_start_matches('\u{feff}').trim_end_matches('\r'));
        Ok(lines.collect::<Vec<_>>().join("\n"))
    }
}

/// Decodes the contents of a file. Every line of the result ends with a line feed alone.
///
/// # Errors
/// The offset of the first byte that is not text.
pub fn decode(bytes: &[u8]) -> Result<String, usize> {
    Encoding::of(bytes).decode(bytes)
}

/// Like [`decode`], for a parser of bytes, such as that of PEM or JSON. What is not text is left for it to judge.
pub fn normalized(bytes: &[u8]) -> Vec<u8> {
    decode(bytes).map_or_else(|_| bytes.to_vec(), String::into_bytes)
}

/// The [normalized] contents of a file.
///
/// # Errors
/// When the file cannot be read; [`io::ErrorKind::FileTooLarge`] beyond `bytes_max`.
pub fn read_bytes(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(bytes_max + 1)
        .read_to_end(&mut bytes)?;
    check_size(&bytes, bytes_max)?;
    Ok(normalized(&bytes))
}

/// Reads and decodes a file.
///
/// # Errors
/// As for [`read_bytes`], or when it is not text. The message shows none of its contents.
pub fn read(path: &Path, bytes_max: u64) -> io::Result<String> {
    String::from_utf8(read_bytes(path, bytes_max)?)
        .map_err(|error| not_text(error.utf8_error().valid_up_to()))
}

/// The first line of a file, without its end. The file may be a pipe that stays open.
///
/// # Errors
/// As for [`read`].
pub fn first_line(path: &Path, bytes_max: u64) -> io::Result<String> {
    let line = next_line(
        &mut io::BufReader::new(File::open(path)?),
        &mut None,
        bytes_max,
    )?;
    Ok(line.unwrap_or_default())
}

/// The next line of standard input, without its end; `None` after the last. What follows it stays as it is, and may be
/// data.
///
/// # Errors
/// As for [`read`].
pub fn input_line(bytes_max: u64) -> io::Result<Option<String>> {
    static ENCODING: Mutex<Option<Encoding>> = Mutex::new(None);
    let mut encoding = ENCODING.lock().unwrap_or_else(PoisonError::into_inner);
    next_line(&mut io::stdin().lock(), &mut encoding, bytes_max)
}

fn next_line(
    input: &mut impl BufRead,
    encoding: &mut Option<Encoding>,
    bytes_max: u64,
) -> io::Result<Option<String>> {
    let encoding = *encoding.get_or_insert(Encoding::of(input.fill_buf()?));
    let (end, mut line) = (encoding.line_feed(), Vec::new());
    while !line.ends_with(end) && input.take(end.len() as u64).read_to_end(&mut line)? > 0 {
        check_size(&line, bytes_max)?;
    }
    let text = encoding.decode(&line).map_err(not_text)?;
    match text.trim_end_matches('\n') {
        // Taken for one line, several commands would become one.
        text if text.contains('\n') => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "its lines end with CR alone: save it with LF or CRLF",
        )),
        text => Ok((!line.is_empty()).then(|| text.to_owned())),
    }
}

fn check_size(bytes: &[u8], bytes_max: u64) -> io::Result<()> {
    let too_large = || {
        io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("it is longer than {bytes_max} bytes"),
        )
    };
    (bytes.len() as u64 <= bytes_max)
        .then_some(())
        .ok_or_else(too_large)
}

fn not_text(offset: usize) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("it is not UTF-8 text (byte {offset})"),
    )
}

/// A hint for a syntax error if the text has a Unicode lookalike of a space or quote outside comments, as text pasted
/// from the web often does. Empty otherwise.
pub fn lookalike_hint(text: &str) -> String {
    const LOOKALIKES: [char; 8] = [
        '\u{a0}', '\u{200b}', '\u{202f}', '\u{3000}', '\u{2018}', '\u{2019}', '\u{201c}',
        '\u{201d}',
    ];
    let found = (1..).zip(text.lines()).find_map(|(number, line)| {
        let mut code = line.chars().take_while(|c| *c != '#');
        Some((number, code.find(|c| LOOKALIKES.contains(c))?))
    });
    found.map_or_else(String::new, |(number, character)| {
        let code = u32::from(character);
        format!(
            "; line {number} has U+{code:04X}, which is not a plain space or quote: type it again"
        )
    })
}
