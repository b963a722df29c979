//! The call metadata that carries the handshake. The service's .proto file describes each key.

use tonic::metadata::{MetadataMap, MetadataValue};

pub(super) const CHALLENGE: &str = "peer-challenge-bin";
pub(super) const HELLO: &str = "peer-hello-bin";
pub(super) const KEEPALIVE: &str = "peer-keepalive-ms";
pub(super) const WELCOME: &str = "peer-welcome-bin";
pub(super) const VERSION: &str = "peer-version";
pub(super) const REFUSED: &str = "peer-refused-bin";

/// Stores a protobuf message under a binary key.
pub(super) fn put(metadata: &mut MetadataMap, key: &'static str, message: &impl prost::Message) {
    metadata.insert_bin(key, MetadataValue::from_bytes(&message.encode_to_vec()));
}

/// The protobuf message under a binary key; `None` if it is missing or invalid.
pub(super) fn get<M: prost::Message + Default>(metadata: &MetadataMap, key: &str) -> Option<M> {
    M::decode(metadata.get_bin(key)?.to_bytes().ok()?).ok()
}

/// The value of a text key.
pub(super) fn text<'a>(metadata: &'a MetadataMap, key: &str) -> Option<&'a str> {
    metadata.get(key)?.to_str().ok()
}
