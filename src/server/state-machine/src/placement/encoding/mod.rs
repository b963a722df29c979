//! How placement values are laid out in the log, in rows and in messages between members. The model knows nothing of
//! it, so its types can be renamed, reordered and extended.
//!
//! A value is written in the oldest form that holds it, so older members read everything that uses no new feature, and
//! every version stores the same bytes for the same state. The first byte names the form:
//!
//! * 1: the released fields by position, as postcard writes them. Data formats 1 and 2.
//! * 3 or more, the data format that the value needs: each struct is followed by its added fields, as a tag and a value
//!   each, and a zero. A field with its default value is left out. An unknown tag is an error and is never skipped,
//!   because a member that ignored it would diverge.

mod layouts;
mod macros;
mod primitives;
pub(super) mod released;

use crate::versioned::{DecodeError, V1};

/// The first data format with tagged fields.
pub const TAGGED_FORMAT: u8 = 3;
/// Ends the added fields of a struct.
const END_TAG: u8 = 0;

type Decoded<T> = Result<T, DecodeError>;

/// A type with a layout.
pub trait Encodable: Sized {
    /// Appends the value.
    fn write(&self, output: &mut Writer);

    /// Reads the next value.
    ///
    /// # Errors
    /// When the input is corrupt, or of a later version.
    fn read(input: &mut Reader<'_>) -> Decoded<Self>;
}

/// The output of an encoding.
#[derive(Debug)]
pub struct Writer {
    bytes: Vec<u8>,
    is_tagged: bool,
    /// The first byte that the parts written so far need.
    form: u8,
}

impl Writer {
    fn require(&mut self, format: u8) {
        self.form = self.form.max(format);
    }

    /// Writes a last field that the positional form omits while it has its default value.
    fn trailing<T: Encodable + Default + PartialEq>(&mut self, value: &T) {
        if self.is_tagged || *value != T::default() {
            value.write(self);
        }
    }

    fn added<T: Encodable + Default + PartialEq>(&mut self, format: u8, tag: u8, value: &T) {
        if *value != T::default() {
            self.require(format);
            self.bytes.push(tag);
            value.write(self);
        }
    }

    #[inline]
    fn end(&mut self) {
        if self.is_tagged {
            self.bytes.push(END_TAG);
        }
    }
}

/// The rest of an encoded value.
#[derive(Debug)]
pub struct Reader<'a> {
    bytes: &'a [u8],
    is_tagged: bool,
}

impl Reader<'_> {
    fn trailing<T: Encodable + Default>(&mut self) -> Decoded<T> {
        match self.bytes {
            [] if !self.is_tagged => Ok(T::default()),
            _ => T::read(self),
        }
    }

    fn added<T: Encodable + Default>(&mut self, tag: u8) -> Decoded<T> {
        match self.bytes {
            [next, rest @ ..] if self.is_tagged && *next == tag => {
                self.bytes = rest;
                T::read(self)
            }
            _ => Ok(T::default()),
        }
    }

    fn end(&mut self, name: &str) -> Decoded<()> {
        if !self.is_tagged {
            return Ok(());
        }
        match u8::read(self)? {
            END_TAG => Ok(()),
            tag => Err(unknown("field", tag.into(), name)),
        }
    }
}

fn unknown(part: &str, number: u32, name: &str) -> DecodeError {
    DecodeError::Corrupt(format!("unknown {part} {number} of {name}"))
}

pub(super) fn encode<T: Encodable>(value: &T) -> Vec<u8> {
    /// Fits a shard record, the most frequent value.
    const CAPACITY: usize = 64;
    encode_reusing(value, Vec::with_capacity(CAPACITY))
}

/// Encodes a value into a buffer, whose content is discarded.
pub(super) fn encode_reusing<T: Encodable>(value: &T, buffer: Vec<u8>) -> Vec<u8> {
    let write = |form: u8, mut bytes: Vec<u8>| {
        bytes.clear();
        bytes.push(form);
        let is_tagged = form != V1;
        let mut output = Writer {
            bytes,
            is_tagged,
            form,
        };
        value.write(&mut output);
        output
    };
    let positional = write(V1, buffer);
    match positional.form {
        V1 => positional.bytes,
        form => write(form, positional.bytes).bytes,
    }
}

pub(super) fn decode<T: Encodable>(bytes: &[u8]) -> Decoded<T> {
    let is_tagged = match bytes.first().copied() {
        Some(V1) => false,
        Some(form) if (TAGGED_FORMAT..=storage::FORMAT_MAX).contains(&form) => true,
        other => return Err(DecodeError::Version(other)),
    };
    let mut input = Reader {
        bytes: &bytes[1..],
        is_tagged,
    };
    let value = T::read(&mut input)?;
    match input.bytes.len() {
        0 => Ok(value),
        rest => Err(DecodeError::Corrupt(format!("{rest} trailing bytes"))),
    }
}
