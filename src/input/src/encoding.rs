//! Reads small text files as editors and shells save them: UTF-8 with or without a byte order mark, or UTF-16 with one,
//! which Windows PowerShell writes.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Decodes the contents of a file.
///
/// # Errors
/// The offset of the first byte that is not text.
pub fn decode(bytes: &[u8]) -> Result<String, usize> {
    let unit: fn([u8; 2]) -> u16 = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => {
            let text = str::from_utf8(bytes).map_err(|error| error.valid_up_to())?;
            return Ok(text.trim_start_matches('\u{feff}').to_owned());
        }
    };
    let (pairs, rest) = bytes[2..].as_chunks::<2>();
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    let text = String::from_utf16(&units).ok();
    text.filter(|_| rest.is_empty()).ok_or(0)
}

/// Reads and decodes the first `bytes_max` bytes of a file.
///
/// # Errors
/// When the file cannot be read or is not text. The message shows none of its contents.
pub fn read(path: &Path, bytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(bytes_max).read_to_end(&mut bytes)?;
    decode(&bytes).map_err(|offset| {
        let reason = format!("it is not UTF-8 text (byte {offset})");
        io::Error::new(io::ErrorKind::InvalidData, reason)
    })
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
