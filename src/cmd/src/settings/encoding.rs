//! Reads small text files as editors and shells save them: UTF-8 with or without a byte order mark, or UTF-16 with one,
//! which Windows PowerShell writes.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The text of a file.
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

/// The text in the first `bytes_max` bytes of a file.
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
