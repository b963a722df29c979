//! Holds a long list until it is complete. Its first line depends on its last, and a list that fails halfway must not
//! pass for the whole one.

use std::fs::File;
use std::io::{self, Read, Seek, Write};

/// Text beyond this size moves to a temporary file. Small in tests.
const MEMORY_BYTES_MAX: usize = if cfg!(test) { 64 } else { 4 << 20 };

/// Text that is written once and then read once.
#[derive(Default)]
pub(super) struct Spool {
    /// The beginning of the text, in a private file without a name.
    file: Option<File>,
    file_bytes: u64,
    /// The rest of the text.
    memory: Vec<u8>,
    /// Set if there is no room for the file, as in a read-only container. The text then stays in memory.
    has_file_failed: bool,
}

impl Spool {
    pub(super) fn push(&mut self, text: &str) {
        self.memory.extend_from_slice(text.as_bytes());
        if self.memory.len() >= MEMORY_BYTES_MAX && !self.has_file_failed {
            self.has_file_failed = self.move_to_file().is_err();
        }
    }

    fn move_to_file(&mut self) -> io::Result<()> {
        if self.file.is_none() {
            self.file = Some(tempfile::tempfile()?);
        }
        if let Some(file) = &mut self.file {
            file.write_all(&self.memory)?;
            self.file_bytes += self.memory.len() as u64;
            self.memory.clear();
        }
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.file_bytes == 0 && self.memory.is_empty()
    }

    pub(super) fn into_reader(self) -> io::Result<Box<dyn Read>> {
        let rest = io::Cursor::new(self.memory);
        let Some(mut file) = self.file else {
            return Ok(Box::new(rest));
        };
        file.rewind()?;
        // A failed write may have left a part of the rest in the file.
        Ok(Box::new(file.take(self.file_bytes).chain(rest)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_kept_in_bounded_memory_or_without_a_file() {
        for fails_from in [0, 50, usize::MAX] {
            let (mut spool, mut expected) = (Spool::default(), String::new());
            for number in 0..100 {
                spool.has_file_failed = number >= fails_from;
                let line = format!("line {number}\n");
                spool.push(&line);
                expected.push_str(&line);
            }
            let is_bounded = spool.memory.len() < MEMORY_BYTES_MAX;
            assert_eq!(is_bounded, fails_from == usize::MAX);
            let read = io::read_to_string(spool.into_reader().unwrap());
            assert_eq!(read.unwrap(), expected);
        }
    }
}
