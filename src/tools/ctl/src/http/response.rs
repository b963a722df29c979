//! Decodes responses. Commands read typed fields, and `-o json` prints what the center sent.

use std::ops::Deref;

use serde::de::{self, DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use crate::Error;

/// A `T` that serializes as the JSON that it came from, including the fields that this version does not know.
#[derive(Debug)]
pub struct Response<T = IgnoredAny> {
    typed: T,
    json: Value,
}

/// The error names the field that is wrong.
pub fn decode<T: DeserializeOwned>(json: &Value) -> Result<T, String> {
    // Tracking the path is slow, so it is done only after a failure.
    if let Ok(typed) = T::deserialize(json) {
        return Ok(typed);
    }
    serde_path_to_error::deserialize(json).map_err(|error| error.to_string())
}

/// The error for a response of the wrong shape.
pub fn unexpected(reason: impl ToString) -> Error {
    Error::UnexpectedResponse {
        endpoint: "the center".to_owned(),
        reason: reason.to_string(),
    }
}

impl<T: DeserializeOwned> Response<T> {
    pub fn new(json: Value) -> Result<Self, Error> {
        let typed = decode(&json).map_err(unexpected)?;
        Ok(Response { typed, json })
    }

    /// Decodes one field again, to print it alone. A missing field is an error.
    pub fn part<P: DeserializeOwned>(&self, field: &str) -> Result<P, Error> {
        let json = self
            .json
            .get(field)
            .ok_or_else(|| unexpected(format!("missing field `{field}`")))?;
        decode(json).map_err(unexpected)
    }

    /// The JSON with one field set, or removed by `None`.
    pub fn with(&self, field: &str, value: Option<Value>) -> Value {
        let mut fields = self.json.as_object().cloned().unwrap_or_default();
        fields.remove(field);
        fields.extend(value.map(|value| (field.to_owned(), value)));
        fields.into()
    }
}

impl<T> Deref for Response<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.typed
    }
}

impl<T> Serialize for Response<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(serializer)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Response<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(deserializer)?;
        let typed = decode(&json).map_err(de::Error::custom)?;
        Ok(Response { typed, json })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[derive(Deserialize, Serialize)]
    struct Member {
        data_format: Option<u8>,
    }

    #[test]
    fn unknown_fields_are_kept() {
        let sent = json!([{ "later": 1 }, { "data_format": 2 }]);
        let members = Response::<Vec<Member>>::new(sent).unwrap();
        assert_eq!(
            json!(members),
            json!([{ "later": 1 }, { "data_format": 2 }])
        );
    }
}
