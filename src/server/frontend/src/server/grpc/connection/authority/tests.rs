use super::*;
use futures::executor::block_on;
use futures::future::{join, poll_fn};
use loona_hpack::Encoder;
use proptest::prelude::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// `:authority: www.example.com`, Huffman-coded (RFC 7541, C.4.1).
const HUFFMAN_AUTHORITY: &[u8] = b"\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
}

fn fields(authority: &str) -> Vec<u8> {
    Encoder::new().encode([(&b":authority"[..], authority.as_bytes())])
}

/// What the server reads when `sent` arrives `piece` bytes at a time, and whether the filter was dropped.
fn filtered(sent: &[u8], piece: usize) -> io::Result<(Vec<u8>, bool)> {
    let (mut client, mut socket) = tokio::io::duplex(piece);
    let sending = async move { client.write_all(sent).await };
    let reading = async move {
        let (mut filter, mut received) = (AuthorityFilter::new(), Vec::new());
        while !filter.is_finished() {
            let mut bytes = [0; 100];
            let mut buffer = ReadBuf::new(&mut bytes);
            poll_fn(|task| filter.poll_read(Pin::new(&mut socket), task, &mut buffer)).await?;
            if buffer.filled().is_empty() {
                return Ok((received, false));
            }
            received.extend_from_slice(buffer.filled());
        }
        socket.read_to_end(&mut received).await?;
        Ok((received, true))
    };
    block_on(join(sending, reading)).1
}

#[test]
fn ordinary_connections_pass_unchanged_and_drop_the_filter() {
    let http2 = [
        PREFACE,
        &frame(4, 0, 0, &[]),
        &frame(1, 4, 1, HUFFMAN_AUTHORITY),
        b"never parsed",
    ];
    let malformed = [PREFACE, &frame(1, 4, 1, b"\xff")];
    for sent in [
        http2.concat(),
        malformed.concat(),
        b"PUT / HTTP/1.1\r\n".into(),
    ] {
        for piece in [1, 7, 4096] {
            assert_eq!(filtered(&sent, piece).unwrap(), (sent.clone(), true));
        }
    }
}

#[test]
fn padded_split_and_indexed_blocks_are_rewritten() {
    // With incremental indexing, so that the second request can refer to it.
    let first = b"\x41\x07a:1,b:2";
    let padded = [&[2], &[0; 5][..], &first[..4], &[0, 0]].concat();
    let data = frame(0, 1, 1, b"data");
    let sent = [
        PREFACE,
        &frame(1, 0x28, 1, &padded),
        &frame(9, 4, 1, &first[4..]),
        &data,
        &frame(1, 5, 3, b"\xbe"),
        &frame(1, 5, 5, HUFFMAN_AUTHORITY),
    ];
    let replaced = b"\0\x0a:authority\x11authority.invalid";
    let expected = [
        PREFACE,
        &frame(1, 4, 1, replaced),
        &data,
        &frame(1, 5, 3, replaced),
        &frame(1, 5, 5, b"\0\x0a:authority\x0fwww.example.com"),
    ];
    for piece in [1, 7, 4096] {
        let received = filtered(&sent.concat(), piece).unwrap();
        assert_eq!(received, (expected.concat(), false));
    }
}

#[test]
fn blocks_that_are_too_costly_or_malformed_end_a_rewritten_connection() {
    let large_entry = [&b"\x40\x01x\x7f\x81\x07"[..], &[b'v'; 1024]].concat();
    let cases = [
        (frame(1, 4, 3, &b"\x41\x80".repeat(129)), "too large"),
        (
            frame(1, 4, 3, &[large_entry, vec![0xbe; 100]].concat()),
            "too large",
        ),
        (
            [frame(1, 0, 3, &[]), frame(9, 0, 3, &[]).repeat(17)].concat(),
            "too large",
        ),
        (
            [frame(1, 0, 3, &[]), frame(0, 0, 3, &[])].concat(),
            "malformed",
        ),
        (frame(1, 0xc, 3, &[9]), "malformed"),
        (frame(1, 4, 3, b"\xf0"), "HPACK"),
    ];
    for (frames, cause) in cases {
        let sent = [PREFACE, &frame(1, 4, 1, &fields("a/b")), &frames].concat();
        let error = filtered(&sent, 4096).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

proptest! {
    #[test]
    fn no_header_block_causes_a_panic(flags: u8, payload: Vec<u8>) {
        let first = frame(1, 4, 1, &fields(""));
        drop(filtered(&[PREFACE, &first, &frame(1, flags | 4, 3, &payload)].concat(), 4096));
    }
}
