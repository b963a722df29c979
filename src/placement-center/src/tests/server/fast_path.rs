//! The fast path responds exactly like the general one, however a request is split into frames.

use crate::testing::Fixture;
use bytes::{BufMut, Bytes};
use frontend::Grpc;
use frontend::server::grpc::streaming::PREFIX_BYTES;
use frontend::server::grpc::unary::{BoxedResponse, FastKv};
use http::{HeaderMap, Request, header};
use http_body_util::BodyExt;
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost::Message;
use protocol::etcdserverpb::kv_server::KvServer;
use protocol::etcdserverpb::{PutRequest, RangeRequest, RangeResponse};
use std::sync::Arc;
use tonic::Status;
use tonic::body::Body;
use tower::Service;

/// A message with its prefix.
fn framed(message: &impl Message, compressed: u8) -> Vec<u8> {
    let mut out = vec![compressed];
    out.put_u32(u32::try_from(message.encoded_len()).unwrap());
    message.encode(&mut out).unwrap();
    out
}

fn request(path: &'static str, frames: &[&[u8]]) -> Request<Body> {
    let frames: Vec<Result<Frame<Bytes>, Status>> = frames
        .iter()
        .map(|frame| Ok(Frame::data(Bytes::copy_from_slice(frame))))
        .collect();
    let body = Body::new(StreamBody::new(tokio_stream::iter(frames)));
    Request::builder()
        .uri(path)
        .header(header::CONTENT_TYPE, "application/grpc")
        .body(body)
        .unwrap()
}

/// The headers, data and trailers of a response.
async fn collect_response(handler: BoxedResponse) -> (HeaderMap, Bytes, Option<HeaderMap>) {
    let Ok(response) = handler.await;
    let (parts, body) = response.into_parts();
    let body = body.collect().await.unwrap();
    let trailers = body.trailers().cloned();
    (parts.headers, body.to_bytes(), trailers)
}

#[tokio::test(flavor = "multi_thread")]
async fn fast_path_matches_the_general_path_for_every_framing() {
    let node = Fixture::start().await;
    let service = Arc::new(Grpc::new(&node.services.frontend, &node.services.kv));
    let mut general = KvServer::from_arc(service.clone())
        .max_decoding_message_size(node.raft.limits.message_bytes_max());
    let mut fast = FastKv::new(service, general.clone());
    let range = RangeRequest {
        key: Bytes::from_static(b"key"),
        ..RangeRequest::default()
    };
    let whole = framed(&range, 0);
    let (malformed, long) = ([0, 0, 0, 0, 3, 0xff, 0xff, 0xff], [0, 0, 1, 0, 0, 7]);
    let refused = framed(&RangeRequest::default(), 0);
    let too_long = RangeRequest {
        key: vec![7; node.raft.limits.message_bytes_max()].into(),
        ..RangeRequest::default()
    };
    let too_long = framed(&too_long, 0);
    let mut cases: Vec<Vec<&[u8]>> = vec![
        vec![&whole],
        vec![&whole, &[]],
        vec![&whole, &whole],
        vec![&refused],
        vec![&too_long],
        vec![&malformed],
        vec![&long],
        vec![&whole[..whole.len() - 1]],
        vec![&[]],
        vec![],
    ];
    let compressed = framed(&range, 1);
    cases.push(vec![&compressed]);
    cases.extend((1..whole.len()).map(|cut| vec![&whole[..cut], &whole[cut..]]));
    for path in ["/etcdserverpb.KV/Range", "/etcdserverpb.KV/Nothing"] {
        for frames in &cases {
            let expected = collect_response(general.call(request(path, frames))).await;
            let answered = collect_response(fast.call(request(path, frames))).await;
            let lengths: Vec<usize> = frames.iter().map(|frame| frame.len()).collect();
            assert_eq!(answered, expected, "{path}: frames of {lengths:?} bytes");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn put_and_range_take_the_fast_path() {
    let node = Fixture::start().await;
    let service = Arc::new(Grpc::new(&node.services.frontend, &node.services.kv));
    // The general path rejects everything, so a success proves that the fast path was taken.
    let general = KvServer::from_arc(service.clone()).max_decoding_message_size(0);
    let mut fast = FastKv::new(service, general);
    let put = PutRequest {
        key: Bytes::from_static(b"key"),
        value: Bytes::from_static(b"value"),
        ..PutRequest::default()
    };
    let put = framed(&put, 0);
    let (_, _, trailers) =
        collect_response(fast.call(request("/etcdserverpb.KV/Put", &[&put]))).await;
    assert_eq!(trailers.unwrap()["grpc-status"], "0");
    let range = RangeRequest {
        key: Bytes::from_static(b"key"),
        ..RangeRequest::default()
    };
    let range = framed(&range, 0);
    let (_, data, _) =
        collect_response(fast.call(request("/etcdserverpb.KV/Range", &[&range, &[]]))).await;
    let response = RangeResponse::decode(data.slice(PREFIX_BYTES..)).unwrap();
    assert_eq!(response.kvs[0].value, "value");
}
