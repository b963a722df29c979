//! Headers and message encodings that etcd accepts or sends.

use std::io::Write;

use anyhow::Result;
use flate2::Compression;
use flate2::write::GzEncoder;
use harness::Server;
use harness::client::{get, put};
use prost::Message;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, RangeResponse};

use super::watches::create;
use super::wire::{PUT, RANGE, WATCH, Wire, framed, plain};

const OK: (&str, &str) = ("0", "");

fn gzip(message: &impl Message) -> Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&message.encode_to_vec())?;
    Ok(framed(1, &encoder.finish()?))
}

#[test]
fn any_authority_is_served() -> Result<()> {
    let server = Server::center()?;
    let many = "10.0.0.1:2379,".repeat(100);
    for authority in [
        "#initially=[127.0.0.1:2379]",
        "#initially=[a:1;b:2]",
        "a:1,b:2",
        "svc/name",
        "/run/etcd.sock",
        "http://host:2379",
        "::1:2379",
        "h\u{f6}st name",
        "",
        &many,
    ] {
        let mut wire = Wire::connect(&server)?;
        authority.clone_into(&mut wire.authority);
        // Later requests refer to this header through the dynamic table.
        wire.headers.push(("hasleader", "true"));
        let watch = wire.open(WATCH);
        wire.send(watch, &plain(&create("key")));
        wire.data(watch)?;
        let value = format!("through {authority}");
        let written = wire.call(PUT, &plain(&put("key", value.clone())))?;
        assert_eq!(written.status(), OK, "{authority}");
        let read: RangeResponse = wire.call(RANGE, &plain(&get("key")))?.message()?;
        assert_eq!(read.kvs[0].value, value);
        assert!(!wire.data(watch)?.data.is_empty());
    }
    Ok(())
}

#[test]
fn status_messages_have_plain_spaces() -> Result<()> {
    let server = Server::center()?;
    let mut wire = Wire::connect(&server)?;
    let revoke = LeaseRevokeRequest { id: 7 };
    let no_key = "etcdserver: key is not provided";
    for (path, data, text) in [
        (PUT, plain(&put("", "")), no_key),
        ("/etcdserverpb.KV/DeleteRange", framed(0, &[]), no_key),
        (
            "/etcdserverpb.Lease/LeaseRevoke",
            plain(&revoke),
            "etcdserver: requested lease not found",
        ),
        // In the trailers of a stream.
        (WATCH, framed(0, &[0xff]), "failed to decode Protobuf"),
        (
            WATCH,
            vec![0, 0x7f, 0, 0, 0],
            "grpc: received message larger than max (2130706432 vs. 2097152)",
        ),
    ] {
        let response = wire.call(path, &data)?;
        assert!(response.status().1.starts_with(text), "{response:?}");
    }
    // Rejected before it reaches a service.
    wire.headers.push(("min-revision", "x"));
    let response = wire.call(RANGE, &plain(&get("key")))?;
    let (_, text) = response.status();
    assert!(text.contains(' ') && !text.contains("%20"), "{text}");
    Ok(())
}

#[test]
fn gzip_requests_are_served_within_size_limit() -> Result<()> {
    let server = Server::center()?;
    let mut wire = Wire::connect(&server)?;
    wire.headers.push(("grpc-encoding", "gzip"));
    let watch = wire.open(WATCH);
    for byte in gzip(&create("key"))? {
        wire.send(watch, &[byte]);
    }
    assert!(!wire.data(watch)?.data.is_empty());
    let value = vec![b'v'; 1 << 20];
    let written = wire.call(PUT, &gzip(&put("key", value.clone()))?)?;
    assert_eq!(written.status(), OK);
    let grant = gzip(&LeaseGrantRequest { ttl: 60, id: 0 })?;
    let granted = wire.call("/etcdserverpb.Lease/LeaseGrant", &grant)?;
    assert_eq!(granted.status(), OK);

    let small = gzip(&put("key", "other"))?;
    for (data, code, text) in [
        (
            gzip(&put("key", vec![0; 1_600_000]))?,
            "3",
            "request is too large",
        ),
        (
            gzip(&put("key", vec![0; 20 << 20]))?,
            "8",
            "after decompression larger than max",
        ),
        (vec![1, 0x7f, 0, 0, 0], "8", "larger than max"),
        (framed(1, b"not gzip at all"), "13", "failed to decompress"),
        (
            small[..small.len() - 1].to_vec(),
            "13",
            "middle of a message",
        ),
    ] {
        let response = wire.call(PUT, &data)?;
        let status = response.status();
        assert!(status.0 == code && status.1.contains(text), "{status:?}");
    }
    // A client may leave single messages uncompressed.
    for data in [gzip(&get("key"))?, plain(&get("key"))] {
        let read: RangeResponse = wire.call(RANGE, &data)?.message()?;
        assert!(read.kvs[0].value == value);
    }
    Ok(())
}
