//! Reads small text files as editors and shells save them: UTF-8, or UTF-16 with its byte order mark, and with any line
//! ends. All three programs read text only through this module.

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::Path;
use std::sync::LazyLock;

use encoding_rs::{Decoder, UTF_8};
use parking_lot::Mutex;

/// Input that is not text. The message shows none of its contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "it is not UTF-8 text (byte {offset}): save it as UTF-8, or as UTF-16 with a byte order mark"
)]
pub struct NotText {
    /// Where the first invalid or zero character is, counted in UTF-8 after the byte order mark.
    pub offset: usize,
}

impl From<NotText> for io::Error {
    fn from(error: NotText) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

/// Decoded text, in which U+FFFD stands for each invalid sequence.
#[derive(Default)]
struct Decoded {
    text: String,
    has_errors: bool,
    /// The output of one call. The decoder touches every spare page of its output, so decoding single bytes into
    /// `text` would take quadratic time.
    piece: String,
}

impl Decoded {
    fn of(bytes: &[u8]) -> Decoded {
        let mut decoded = Decoded::default();
        decoded.push(&mut UTF_8.new_decoder(), bytes, true);
        decoded
    }

    fn push(&mut self, decoder: &mut Decoder, bytes: &[u8], is_last: bool) {
        let room = decoder.max_utf8_buffer_length(bytes.len());
        self.piece.clear();
        self.piece
            .reserve(room.expect("the input is far below the size of the address space"));
        let (_, _, has_errors) = decoder.decode_to_string(bytes, &mut self.piece, is_last);
        self.text.push_str(&self.piece);
        self.has_errors |= has_errors;
    }

    /// The text with line feeds alone.
    fn lossy(&self) -> String {
        let end = if self.text.contains('\n') { '\n' } else { '\r' };
        // Files that were joined, such as a certificate chain, have a mark at the start of each part.
        let lines = self.text.split(end);
        let lines = lines.map(|line| line.trim_start_matches('\u{feff}').trim_end_matches('\r'));
        lines.collect::<Vec<_>>().join("\n")
    }

    fn strict(&self) -> Result<String, NotText> {
        let is_invalid = |letter: char| {
            letter == '\0' || self.has_errors && letter == char::REPLACEMENT_CHARACTER
        };
        match self.text.find(is_invalid) {
            Some(offset) => Err(NotText { offset }),
            None => Ok(self.lossy()),
        }
    }
}

/// Decodes the contents of a file. Every line of the result ends with a line feed alone.
///
/// # Errors
/// If the contents are not text.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    Decoded::of(bytes).strict()
}

/// Like [`decode`], but replaces what is not text. For a format whose comments may be in any encoding, such as PEM.
pub fn decode_lossy(bytes: &[u8]) -> String {
    Decoded::of(bytes).lossy()
}

/// Reads and decodes a file.
///
/// # Errors
/// When the file cannot be read; [`io::ErrorKind::FileTooLarge`] beyond `bytes_max`; [`NotText`] as the inner error.
pub fn read(path: &Path, bytes_max: u64) -> io::Result<String> {
    Ok(decode(&read_bytes(path, bytes_max)?)?)
}

/// Reads a file for [`decode_lossy`].
///
/// # Errors
/// When the file cannot be read; [`io::ErrorKind::FileTooLarge`] beyond `bytes_max`.
pub fn read_lossy(path: &Path, bytes_max: u64) -> io::Result<String> {
    Ok(decode_lossy(&read_bytes(path, bytes_max)?))
}

fn read_bytes(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(bytes_max + 1)
        .read_to_end(&mut bytes)?;
    check_size(bytes.len(), bytes_max)?;
    Ok(bytes)
}

/// The first line of a file, without its end. The file may be a pipe that stays open.
///
/// # Errors
/// As for [`read`].
pub fn first_line(path: &Path, bytes_max: u64) -> io::Result<String> {
    let mut file = io::BufReader::new(File::open(path)?);
    let line = next_line(&mut file, &mut UTF_8.new_decoder(), bytes_max)?;
    Ok(line.unwrap_or_default())
}

/// Says what is probably a mistake in a password that was read from a file.
pub fn password_mistake(password: &str) -> Option<&'static str> {
    if password.is_empty() {
        Some("the first line of the password file is empty")
    } else if password.trim() != password {
        Some(
            "the line in the password file begins or ends with a space, which counts as part of the password",
        )
    } else {
        None
    }
}

/// The next line of standard input, without its end; `None` after the last. What follows it stays as it is, and may be
/// data.
///
/// # Errors
/// As for [`read`].
pub fn input_line(bytes_max: u64) -> io::Result<Option<String>> {
    static DECODER: LazyLock<Mutex<Decoder>> = LazyLock::new(|| Mutex::new(UTF_8.new_decoder()));
    let mut decoder = DECODER.lock();
    next_line(&mut io::stdin().lock(), &mut decoder, bytes_max)
}

/// Decodes one byte at a time, so that nothing after the line is taken from `input`.
fn next_line(
    input: &mut impl BufRead,
    decoder: &mut Decoder,
    bytes_max: u64,
) -> io::Result<Option<String>> {
    let (mut line, mut length) = (Decoded::default(), 0);
    let mut bytes = input.bytes();
    while !line.text.ends_with('\n') {
        let Some(byte) = bytes.next().transpose()? else {
            // A decoder that has seen the end must not be used again.
            line.push(
                &mut std::mem::replace(decoder, UTF_8.new_decoder()),
                &[],
                true,
            );
            break;
        };
        length += 1;
        check_size(length, bytes_max)?;
        line.push(decoder, &[byte], false);
    }
    match line.strict()?.trim_end_matches('\n') {
        // Taken for one line, several commands would become one.
        text if text.contains('\n') => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "its lines end with CR alone: save it with LF or CRLF",
        )),
        text => Ok((length > 0).then(|| text.to_owned())),
    }
}

fn check_size(length: usize, bytes_max: u64) -> io::Result<()> {
    if length as u64 > bytes_max {
        let message = format!("it is longer than {bytes_max} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(())
}

/// A hint for a syntax error if the text has a Unicode lookalike of a space or quote outside comments, as text pasted
/// from the web often does. Empty otherwise.
pub fn lookalike_hint(text: &str) -> String {
    let mut lines = (1..).zip(text.lines());
    let hint =
        lines.find_map(|(number, line)| Some(format!("; line {number} has {}", lookalike(line)?)));
    hint.unwrap_or_default()
}

/// Names the first lookalike of a space or quote before the line's comment, with the remedy.
pub fn lookalike(line: &str) -> Option<String> {
    const LOOKALIKES: [char; 8] = [
        '\u{a0}', '\u{200b}', '\u{202f}', '\u{3000}', '\u{2018}', '\u{2019}', '\u{201c}',
        '\u{201d}',
    ];
    let mut code = line.chars().take_while(|c| *c != '#');
    let found = u32::from(code.find(|c| LOOKALIKES.contains(c))?);
    Some(format!(
        "U+{found:04X}, which is not a plain space or quote: type it again"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn files_are_read_as_editors_save_them() {
        let marked = "\u{feff}caf\u{e9} \u{10a}\r\n\u{1f600}\r\n";
        for bytes in [
            marked.into(),
            marked[3..].into(),
            marked.replace("\r\n", "\r").into(),
            utf16(marked, u16::to_le_bytes),
            utf16(marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).unwrap(), "caf\u{e9} \u{10a}\n\u{1f600}\n");
        }
    }

    #[test]
    fn other_encodings_are_refused() {
        assert_eq!(decode(b"caf\xe9"), Err(NotText { offset: 3 }));
        assert_eq!(
            decode(&utf16("secret", u16::to_le_bytes)),
            Err(NotText { offset: 1 })
        );
        assert_eq!(decode("\u{fffd}".as_bytes()).unwrap(), "\u{fffd}");
        assert_eq!(decode_lossy(b"# caf\xe9\r\nkey"), "# caf\u{fffd}\nkey");
    }

    #[test]
    fn line_leaves_what_follows_it() {
        let text = "\u{feff}\u{10a}\r\nb\r\n";
        for start in [
            text.into(),
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
        ] {
            let bytes = [&start[..], b"\xff\0"].concat();
            let (mut input, mut decoder) = (&bytes[..], UTF_8.new_decoder());
            for expected in ["\u{10a}", "b"] {
                let line = next_line(&mut input, &mut decoder, 100).unwrap();
                assert_eq!(line.as_deref(), Some(expected));
            }
            assert_eq!(input, b"\xff\0");
        }
    }

    #[test]
    fn last_line_needs_no_end_but_a_whole_character() {
        let mut decoder = UTF_8.new_decoder();
        let mut line =
            |mut bytes: &[u8]| next_line(&mut bytes, &mut decoder, 4).map_err(|error| error.kind());
        assert_eq!(line(b"a"), Ok(Some("a".to_owned())));
        assert_eq!(line(b""), Ok(None));
        assert_eq!(line(b"a\xc3"), Err(io::ErrorKind::InvalidData));
        assert_eq!(line(b"abcde"), Err(io::ErrorKind::FileTooLarge));
    }
}
