//! A binary key in JSON.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A key, always in base64, and also as text if it is valid UTF-8.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Key {
    /// The key, if it is valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The key in base64.
    pub key_base64: String,
}

impl Key {
    pub fn of(key: &[u8]) -> Key {
        Key {
            key: text(key),
            key_base64: STANDARD.encode(key),
        }
    }
}

pub fn text(bytes: &[u8]) -> Option<String> {
    std::str::from_utf8(bytes).ok().map(str::to_owned)
}
