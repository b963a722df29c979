//! Converts JSON to protobuf like etcd's Go gateway: field names as in the .proto files or in camel case, 64-bit
//! integers also as strings, bytes in base64, unknown fields ignored.
//!
//! Bodies are unauthenticated, and a tree of JSON values can take a hundred times a body's size. Each value is
//! therefore encoded as it is parsed, and nothing else is kept.

use prost::{Message, encoding};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};
use serde::de::value::MapDeserializer;
use serde::de::{
    DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Unexpected, Visitor,
};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;
use std::iter;

/// Why a body cannot be converted. The text goes to the client.
#[derive(Debug, thiserror::Error)]
pub(super) enum Malformed {
    /// The body is not valid JSON.
    #[error("the body is not valid JSON: {0}")]
    Syntax(#[source] serde_json::Error),
    /// The JSON does not describe the message.
    #[error("the body is not a valid {message}: {source}")]
    Shape {
        message: String,
        #[source]
        source: serde_json::Error,
    },
    /// The body has more than the one expected value.
    #[error("the body has trailing data after its first value")]
    Trailing,
}

/// Encodes the one message in `body`. An empty body is an empty message.
pub(super) fn read_one(body: &[u8], message: &MessageDescriptor) -> Result<Vec<u8>, Malformed> {
    let mut messages = read_all(body, message);
    let encoded = messages.next().transpose()?;
    match messages.next() {
        None => Ok(encoded.unwrap_or_default()),
        Some(_) => Err(Malformed::Trailing),
    }
}

/// Lazily encodes the concatenated messages in `body`.
pub(super) fn read_all(
    body: &[u8],
    message: &MessageDescriptor,
) -> impl Iterator<Item = Result<Vec<u8>, Malformed>> {
    let mut values = serde_json::Deserializer::from_slice(body).into_iter::<IgnoredAny>();
    iter::from_fn(move || {
        let start = values.byte_offset();
        let value = values.next()?;
        let text = &body[start..values.byte_offset()];
        Some(match value {
            Ok(_) => encode(text, message),
            Err(source) => Err(Malformed::Syntax(source)),
        })
    })
}

fn encode(text: &[u8], message: &MessageDescriptor) -> Result<Vec<u8>, Malformed> {
    let mut json = serde_json::Deserializer::from_slice(text);
    match MessageSeed(message).deserialize(&mut json) {
        Ok(encoded) => Ok(encoded.unwrap_or_default()),
        Err(source) if source.is_data() => Err(Malformed::Shape {
            message: message.name().to_owned(),
            source,
        }),
        Err(source) => Err(Malformed::Syntax(source)),
    }
}

/// Encodes a message; `null` yields `None`.
struct MessageSeed<'a>(&'a MessageDescriptor);

impl<'de> DeserializeSeed<'de> for MessageSeed<'_> {
    type Value = Option<Vec<u8>>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Self::Value, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for MessageSeed<'_> {
    type Value = Option<Vec<u8>>;

    fn expecting(&self, text: &mut fmt::Formatter<'_>) -> fmt::Result {
        text.write_str("an object")
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut json: A) -> Result<Self::Value, A::Error> {
        // Encode in field number order, like other encoders. The last duplicate of a field wins.
        let mut fields: BTreeMap<u32, Vec<u8>> = BTreeMap::new();
        while let Some(name) = json.next_key::<String>()? {
            let by_json_name = self.0.get_field_by_json_name(&name);
            let Some(field) = by_json_name.or_else(|| self.0.get_field_by_name(&name)) else {
                json.next_value::<IgnoredAny>()?;
                continue;
            };
            let Some(encoded) = json.next_value_seed(FieldSeed(&field))? else {
                continue;
            };
            let conflicts =
                |other: FieldDescriptor| other != field && fields.contains_key(&other.number());
            if let Some(oneof) = field.containing_oneof()
                && oneof.fields().any(conflicts)
            {
                let text = format!("multiple fields for '{}'", oneof.name());
                return Err(A::Error::custom(text));
            }
            fields.insert(field.number(), encoded);
        }
        let encoded = fields.into_values().reduce(|mut encoded, mut next| {
            encoded.append(&mut next);
            encoded
        });
        Ok(Some(encoded.unwrap_or_default()))
    }
}

/// Encodes a field with its tag; `null` yields `None`.
struct FieldSeed<'a>(&'a FieldDescriptor);

impl<'de> DeserializeSeed<'de> for FieldSeed<'_> {
    type Value = Option<Vec<u8>>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Self::Value, D::Error> {
        if self.0.is_list() {
            json.deserialize_any(self)
        } else {
            ElementSeed(self.0).deserialize(json)
        }
    }
}

/// Used for repeated fields.
impl<'de> Visitor<'de> for FieldSeed<'_> {
    type Value = Option<Vec<u8>>;

    fn expecting(&self, text: &mut fmt::Formatter<'_>) -> fmt::Result {
        text.write_str("a list")
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut json: A) -> Result<Self::Value, A::Error> {
        let mut list = Vec::new();
        while let Some(element) = json.next_element_seed(ElementSeed(self.0))? {
            let null = || A::Error::invalid_type(Unexpected::Unit, &"an element");
            list.append(&mut element.ok_or_else(null)?);
        }
        Ok(Some(list))
    }
}

/// Encodes one value of a field with its tag; `null` yields `None`.
struct ElementSeed<'a>(&'a FieldDescriptor);

impl<'de> DeserializeSeed<'de> for ElementSeed<'_> {
    type Value = Option<Vec<u8>>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Self::Value, D::Error> {
        let Kind::Message(message) = self.0.kind() else {
            return match json.deserialize_any(ScalarVisitor)? {
                Value::Null => Ok(None),
                value => encode_scalar(self.0, value)
                    .map(Some)
                    .map_err(D::Error::custom),
            };
        };
        let message = MessageSeed(&message).deserialize(json)?;
        Ok(message.map(|message| {
            let mut encoded = Vec::new();
            encoding::bytes::encode(self.0.number(), &message, &mut encoded);
            encoded
        }))
    }
}

/// Encodes a scalar. prost-reflect handles its accepted JSON forms.
fn encode_scalar(field: &FieldDescriptor, mut value: Value) -> Result<Vec<u8>, serde_json::Error> {
    if let (Kind::Bytes, Value::String(text)) = (field.kind(), &mut value) {
        // Some base64 encoders insert line breaks, which Go ignores.
        text.retain(|letter| !matches!(letter, '\r' | '\n'));
    }
    if field.is_list() {
        value = Value::Array(vec![value]);
    }
    let fields = iter::once((field.name(), value));
    let fields = MapDeserializer::<_, serde_json::Error>::new(fields);
    let message = DynamicMessage::deserialize(field.parent_message().clone(), fields)?;
    Ok(message.encode_to_vec())
}

/// Accepts a JSON scalar.
struct ScalarVisitor;

impl Visitor<'_> for ScalarVisitor {
    type Value = Value;

    fn expecting(&self, text: &mut fmt::Formatter<'_>) -> fmt::Result {
        text.write_str("a string, a number or a boolean")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }
}

#[cfg(test)]
mod tests;
