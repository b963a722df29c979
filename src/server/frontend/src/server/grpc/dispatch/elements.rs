//! Refuses a request whose lists would not fit in memory, before the codec decodes it. An element can take two bytes on
//! the wire and well over a hundred when decoded, so the limit on a message's size does not bound that.

use crate::error::ServiceError;
use crate::server::grpc::rpc::Rpc;
use crate::server::grpc::streaming::PREFIX_BYTES;
use bytes::Buf;
use config::LimitsConfig;
use futures::StreamExt;
use http::{Request, Uri};
use http_body_util::{BodyStream, StreamBody};
use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};
use state_machine::kv::Rejection;
use std::sync::LazyLock;
use tonic::Status;
use tonic::body::Body;

/// A tag and a length.
const ELEMENT_BYTES_MIN: usize = 2;
/// prost decodes nothing that is nested deeper.
const DEPTH_MAX: usize = 100;

/// Built for the first large message, because the descriptors take megabytes.
static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(protocol::FILE_DESCRIPTOR_SET)
        .expect("the compiled-in descriptors are valid")
});

/// Makes a request's body fail in place of the last frame of a message with too many elements.
pub(super) fn limited(request: Request<Body>, limits: &LimitsConfig) -> Request<Body> {
    let elements_max = limits.request_elements_max();
    if limits.message_bytes_max() <= ELEMENT_BYTES_MIN * elements_max {
        return request;
    }
    let mut inspector = Inspector {
        uri: request.uri().clone(),
        elements_max,
        received: Vec::new(),
        skipping: 0,
    };
    request.map(|body| {
        Body::new(StreamBody::new(BodyStream::new(body).map(move |frame| {
            let frame = frame?;
            inspector
                .receive(frame.data_ref().map_or(&[], |data| data))
                .map(|()| frame)
        })))
    })
}

struct Inspector {
    uri: Uri,
    elements_max: usize,
    /// The current message so far, with its prefix. The codec stops reading one that exceeds its size limit.
    received: Vec<u8>,
    /// The rest of a message that is too short to have too many elements.
    skipping: usize,
}

impl Inspector {
    /// The length of the current message, once its prefix is complete.
    fn length(&self) -> Option<usize> {
        Some(self.received.get(1..PREFIX_BYTES)?.get_u32() as usize)
    }

    fn receive(&mut self, mut data: &[u8]) -> Result<(), Status> {
        while !data.is_empty() {
            let skipped = self.skipping.min(data.len());
            self.skipping -= skipped;
            data.advance(skipped);
            let missing = PREFIX_BYTES + self.length().unwrap_or(0) - self.received.len();
            let taken = missing.min(data.len());
            self.received.extend_from_slice(&data[..taken]);
            data.advance(taken);
            match self.length() {
                Some(length) if length <= ELEMENT_BYTES_MIN * self.elements_max => {
                    self.skipping = length;
                    self.received.clear();
                }
                Some(length) if self.received.len() == PREFIX_BYTES + length => {
                    let message = std::mem::take(&mut self.received);
                    self.check(&message[PREFIX_BYTES..])?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn check(&self, message: &[u8]) -> Result<(), Status> {
        let path = self.uri.path();
        let Some(input) = input_of(path) else {
            return Ok(());
        };
        let elements =
            count(message, &input, 0).map_err(|error| Status::internal(error.to_string()))?;
        match Rpc::from_path(path) {
            _ if elements <= self.elements_max => Ok(()),
            Some(Rpc::Txn) => {
                Err(ServiceError::Refused(Rejection::TooManyOperations).into_etcd_status())
            }
            _ => Err(Status::invalid_argument(format!(
                "the request has {elements} list elements, and {} fit in limits.client_memory_mib: split it",
                self.elements_max
            ))),
        }
    }
}

fn input_of(path: &str) -> Option<MessageDescriptor> {
    let (service, name) = path.strip_prefix('/')?.split_once('/')?;
    let service = DESCRIPTORS.get_service_by_name(service)?;
    let method = service.methods().find(|method| method.name() == name)?;
    Some(method.input())
}

/// The elements of all lists and maps in `encoded`. Numbers take little memory, and are not counted.
fn count(
    mut encoded: &[u8],
    message: &MessageDescriptor,
    depth: usize,
) -> Result<usize, DecodeError> {
    let mut elements = 0;
    while !encoded.is_empty() && depth <= DEPTH_MAX {
        let (number, wire_type) = decode_key(&mut encoded)?;
        let start = encoded;
        skip_field(wire_type, number, &mut encoded, DecodeContext::default())?;
        let Some(field) = message
            .get_field(number)
            .filter(|_| wire_type == WireType::LengthDelimited)
        else {
            continue;
        };
        elements += usize::from((field.is_list() && !field.is_packed()) || field.is_map());
        if let Kind::Message(inner) = field.kind() {
            let mut content = &start[..start.len() - encoded.len()];
            decode_varint(&mut content)?;
            elements += count(content, &inner, depth + 1)?;
        }
    }
    Ok(elements)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::grpc::streaming::encode;
    use protocol::etcdserverpb::{RequestOp, TxnRequest, request_op};

    #[test]
    fn nested_elements_are_counted_per_message_in_frames_of_any_size() {
        let txn = |success| TxnRequest {
            success,
            ..TxnRequest::default()
        };
        for (sizes, is_accepted) in [([1, 9, 0, 9], true), ([1, 9, 0, 10], false)] {
            let mut stream = Vec::new();
            for size in sizes {
                let nested = txn(vec![RequestOp::default(); size]);
                let request = Some(request_op::Request::RequestTxn(nested));
                encode(&txn(vec![RequestOp { request }]), &mut stream).unwrap();
            }
            for frame_bytes in 1..=stream.len() {
                let uri = Uri::from_static("/etcdserverpb.KV/Txn");
                let mut inspector = Inspector {
                    uri,
                    elements_max: 10,
                    received: Vec::new(),
                    skipping: 0,
                };
                let received = stream
                    .chunks(frame_bytes)
                    .try_for_each(|frame| inspector.receive(frame));
                assert_eq!(received.is_ok(), is_accepted, "{frame_bytes}");
            }
        }
    }
}
