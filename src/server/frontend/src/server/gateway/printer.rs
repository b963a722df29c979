//! Converts protobuf to JSON like etcd's Go gateway: field names as in the .proto files, 64-bit integers as strings,
//! bytes in base64, default values omitted.
//!
//! A range can be as large as `limits.range_bytes_max`, and takes many times that when decoded. A large message is
//! therefore split in its encoded form and printed incrementally.

use super::SHORT_BYTES_MAX;
use bytes::Bytes;
use prost::DecodeError;
use prost::encoding::{DecodeContext, decode_key, decode_varint, skip_field};
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, SerializeOptions};

/// A response of this server cannot be converted, which is a bug.
#[derive(Debug, thiserror::Error)]
pub(super) enum PrintError {
    #[error("decode the reply")]
    Decode(#[from] DecodeError),
    #[error("print the reply")]
    Print(#[from] serde_json::Error),
}

/// An incremental printer: a stack of what remains to print. The message must be encoded as our services encode it, in
/// field number order and with only repeated fields occurring twice.
pub(super) struct JsonPrinter(Vec<Step>);

enum Step {
    Message(MessageDescriptor, Bytes),
    /// The remaining fields of a message, and the byte to write before the next one.
    Fields(MessageDescriptor, Bytes, u8),
    /// The remaining elements of a list, and the byte to write before the next one.
    List(MessageDescriptor, Bytes, u8),
}

impl JsonPrinter {
    pub(super) fn new(encoded: Bytes, message: MessageDescriptor) -> JsonPrinter {
        JsonPrinter(vec![Step::Message(message, encoded)])
    }

    /// Prints until `json` has at least `length` bytes or the message is complete.
    pub(super) fn fill(&mut self, json: &mut Vec<u8>, length: usize) -> Result<(), PrintError> {
        while json.len() < length
            && let Some(step) = self.0.pop()
        {
            match step {
                Step::Message(message, encoded) if encoded.len() <= SHORT_BYTES_MAX => {
                    print(&message, encoded, json)?;
                }
                Step::Message(message, fields) => self.0.push(Step::Fields(message, fields, b'{')),
                Step::Fields(message, fields, before) if !fields.is_empty() => {
                    self.field(message, fields, before, json)?;
                }
                Step::Fields(_, _, b'{') => json.extend_from_slice(b"{}"),
                Step::Fields(..) => json.push(b'}'),
                Step::List(message, mut list, before) if !list.is_empty() => {
                    let (_, length) = first_field(&list)?;
                    let element = content(list.split_to(length))?;
                    json.push(before);
                    self.0.push(Step::List(message.clone(), list, b','));
                    self.0.push(Step::Message(message, element));
                }
                Step::List(..) => json.push(b']'),
            }
        }
        Ok(())
    }

    /// Prints the first field of `fields`, or pushes the steps to print it.
    fn field(
        &mut self,
        message: MessageDescriptor,
        mut fields: Bytes,
        before: u8,
        json: &mut Vec<u8>,
    ) -> Result<(), PrintError> {
        let (number, length) = first_fields(&fields)?;
        let encoded = fields.split_to(length);
        let field = message.get_field(number);
        if let Some(field) = field
            && let Kind::Message(inner) = field.kind()
        {
            json.push(before);
            json.extend_from_slice(format!("\"{}\":", field.name()).as_bytes());
            self.0.push(Step::Fields(message, fields, b','));
            self.0.push(if field.is_list() {
                Step::List(inner, encoded, b'[')
            } else {
                Step::Message(inner, content(encoded)?)
            });
            return Ok(());
        }
        // Print it as a message with only this field, then strip the braces.
        let start = json.len();
        print(&message, encoded, json)?;
        json.pop();
        let is_shown = json.len() > start + 1;
        if is_shown {
            json[start] = before;
        } else {
            json.truncate(start);
        }
        let before = if is_shown { b',' } else { before };
        self.0.push(Step::Fields(message, fields, before));
        Ok(())
    }
}

fn print(
    message: &MessageDescriptor,
    encoded: Bytes,
    json: &mut Vec<u8>,
) -> Result<(), PrintError> {
    let decoded = DynamicMessage::decode(message.clone(), encoded)?;
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .skip_default_fields(true)
        .stringify_64_bit_integers(true);
    decoded.serialize_with_options(&mut serde_json::Serializer::new(json), &options)?;
    Ok(())
}

/// Returns the number and encoded length of the first field.
fn first_field(fields: &[u8]) -> Result<(u32, usize), DecodeError> {
    let mut rest = fields;
    let (number, wire_type) = decode_key(&mut rest)?;
    skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
    Ok((number, fields.len() - rest.len()))
}

/// Like [`first_field`], but includes the following fields with the same number: the elements of a list.
fn first_fields(fields: &[u8]) -> Result<(u32, usize), DecodeError> {
    let (number, mut length) = first_field(fields)?;
    while length < fields.len() {
        let (next, more) = first_field(&fields[length..])?;
        if next != number {
            break;
        }
        length += more;
    }
    Ok((number, length))
}

/// Strips the tag and length from an embedded message.
fn content(mut field: Bytes) -> Result<Bytes, DecodeError> {
    decode_key(&mut field)?;
    decode_varint(&mut field)?;
    Ok(field)
}
