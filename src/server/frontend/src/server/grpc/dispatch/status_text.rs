//! Encodes `grpc-message` as etcd does. tonic escapes spaces and punctuation as well, and some clients, such as
//! RabbitMQ's, compare the text without decoding it.

use super::GRPC_MESSAGE;
use http::{HeaderMap, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, percent_encode};

/// The bytes that gRPC requires to be escaped, besides those that are not ASCII.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// Removes needless escapes from the status message among `headers`, which may be trailers.
pub(super) fn unescape(headers: &mut HeaderMap) {
    let Some(message) = headers.get_mut(GRPC_MESSAGE) else {
        return;
    };
    let decoded: Vec<u8> = percent_decode(message.as_bytes()).collect();
    let mut text = percent_encode(&decoded, ESCAPED).to_string();
    // HTTP/2 forbids a space at either end of a value.
    if text.starts_with(' ') {
        text.replace_range(..1, "%20");
    }
    if text.ends_with(' ') {
        text.replace_range(text.len() - 1.., "%20");
    }
    if let Ok(text) = HeaderValue::try_from(text) {
        *message = text;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Status;

    #[test]
    fn only_what_grpc_requires_is_escaped() {
        for (text, sent) in [
            ("no \"key\" {a}?", "no \"key\" {a}?"),
            ("100%20 \u{e9}\n", "100%2520 %C3%A9%0A"),
            (" a b ", "%20a b%20"),
            (" ", "%20"),
        ] {
            let mut headers = HeaderMap::new();
            Status::internal(text).add_header(&mut headers).unwrap();
            unescape(&mut headers);
            assert_eq!(headers[GRPC_MESSAGE], sent);
            assert_eq!(Status::from_header_map(&headers).unwrap().message(), text);
        }
    }
}
