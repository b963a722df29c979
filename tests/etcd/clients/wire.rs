//! A gRPC client at the level of HTTP/2 frames, for what tonic cannot send or does not show.

use std::collections::BTreeMap;
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use harness::Server;
use loona_hpack::{Decoder, Encoder};
use prost::Message;

pub const PUT: &str = "/etcdserverpb.KV/Put";
pub const RANGE: &str = "/etcdserverpb.KV/Range";
pub const WATCH: &str = "/etcdserverpb.Watch/Watch";

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
const CANCEL: u32 = 8;
const TIMEOUT: Duration = Duration::from_secs(60);

/// The headers and data received on a stream.
#[derive(Debug, Default)]
pub struct Response {
    /// Headers and trailers, as they were sent.
    pub fields: BTreeMap<String, String>,
    pub data: Vec<u8>,
    is_complete: bool,
}

impl Response {
    /// `grpc-status` and `grpc-message`.
    pub fn status(&self) -> (&str, &str) {
        let field = |name| self.fields.get(name).map_or("", String::as_str);
        (field("grpc-status"), field("grpc-message"))
    }

    /// The last message.
    pub fn message<M: Message + Default>(&self) -> Result<M> {
        let (mut rest, mut last) = (&self.data[..], None);
        while let Some((prefix, tail)) = rest.split_at_checked(5) {
            let length = u32::from_be_bytes(prefix[1..].try_into()?) as usize;
            let (message, tail) = tail.split_at(length);
            (last, rest) = (Some(message), tail);
        }
        Ok(M::decode(last.ok_or_else(|| anyhow!("{self:?}"))?)?)
    }
}

/// One connection. Frames are buffered until [`Wire::flush`] or [`Wire::response`].
pub struct Wire {
    pub authority: String,
    /// Extra headers for every request.
    pub headers: Vec<(&'static str, &'static str)>,
    socket: BufReader<TcpStream>,
    unsent: Vec<u8>,
    encoder: Encoder<'static>,
    decoder: Decoder<'static>,
    next_stream: u32,
    responses: BTreeMap<u32, Response>,
}

/// A message with its prefix.
pub fn framed(flag: u8, bytes: &[u8]) -> Vec<u8> {
    [&[flag], &(bytes.len() as u32).to_be_bytes()[..], bytes].concat()
}

/// An uncompressed message with its prefix.
pub fn plain(message: &impl Message) -> Vec<u8> {
    framed(0, &message.encode_to_vec())
}

impl Wire {
    pub fn connect(server: &Server) -> Result<Wire> {
        let socket = TcpStream::connect(server.endpoint())?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        let mut wire = Wire {
            authority: server.endpoint(),
            headers: Vec::new(),
            socket: BufReader::new(socket),
            unsent: b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
            encoder: Encoder::new(),
            decoder: Decoder::new(),
            next_stream: 1,
            responses: BTreeMap::new(),
        };
        // The largest windows, so that responses never wait.
        wire.frame(SETTINGS, 0, 0, &[0, 4, 0x40, 0, 0, 0]);
        wire.frame(WINDOW_UPDATE, 0, 0, &[0x40, 0, 0, 0]);
        Ok(wire)
    }

    fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let length = (payload.len() as u32).to_be_bytes();
        let parts = [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload];
        self.unsent.extend(parts.concat());
    }

    /// Opens a stream and returns its id.
    pub fn open(&mut self, path: &str) -> u32 {
        let fields = [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", path),
            (":authority", &self.authority),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ];
        let fields = fields.iter().chain(&self.headers);
        let fields = fields.map(|(name, value)| (name.as_bytes(), value.as_bytes()));
        let block = self.encoder.encode(fields);
        let stream = self.next_stream;
        self.next_stream += 2;
        self.frame(HEADERS, END_HEADERS, stream, &block);
        stream
    }

    pub fn send(&mut self, stream: u32, data: &[u8]) {
        for piece in data.chunks(16 * 1024) {
            self.frame(DATA, 0, stream, piece);
        }
    }

    /// Opens a stream, sends `data` and closes the sending side.
    pub fn request(&mut self, path: &str, data: &[u8]) -> u32 {
        let stream = self.open(path);
        self.send(stream, data);
        self.close(stream);
        stream
    }

    pub fn close(&mut self, stream: u32) {
        self.frame(DATA, END_STREAM, stream, &[]);
    }

    pub fn cancel(&mut self, stream: u32) {
        self.frame(RST_STREAM, 0, stream, &CANCEL.to_be_bytes());
    }

    pub fn flush(&mut self) -> Result<()> {
        let unsent = std::mem::take(&mut self.unsent);
        Ok(self.socket.get_mut().write_all(&unsent)?)
    }

    pub fn call(&mut self, path: &str, data: &[u8]) -> Result<Response> {
        let stream = self.request(path, data);
        self.response(stream)
    }

    /// Waits for the end of a stream.
    pub fn response(&mut self, stream: u32) -> Result<Response> {
        self.until(stream, |response| response.is_complete)
    }

    /// Waits for data on a stream, or for its end.
    pub fn data(&mut self, stream: u32) -> Result<Response> {
        self.until(stream, |response| {
            response.is_complete || !response.data.is_empty()
        })
    }

    fn until(&mut self, stream: u32, is_enough: fn(&Response) -> bool) -> Result<Response> {
        let deadline = std::time::Instant::now() + TIMEOUT;
        while !self.responses.get(&stream).is_some_and(is_enough) {
            anyhow::ensure!(std::time::Instant::now() < deadline, "no response");
            self.flush()?;
            self.receive(stream)?;
        }
        Ok(self.responses.remove(&stream).unwrap_or_default())
    }

    /// Reads one frame. Fails if it closes the connection or resets stream `awaited`.
    fn receive(&mut self, awaited: u32) -> Result<()> {
        let mut head = [0; 9];
        self.socket.read_exact(&mut head)?;
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        self.socket.read_exact(&mut payload)?;
        let (kind, flags) = (head[3], head[4]);
        let stream = u32::from_be_bytes(head[5..].try_into()?);
        match kind {
            GOAWAY => bail!("GOAWAY {}", payload.escape_ascii()),
            RST_STREAM if stream == awaited => bail!("RST_STREAM {payload:?}"),
            SETTINGS if flags & ACK == 0 => self.frame(SETTINGS, ACK, 0, &[]),
            PING if flags & ACK == 0 => self.frame(PING, ACK, 0, &payload),
            DATA | HEADERS => {
                let response = self.responses.entry(stream).or_default();
                response.is_complete = flags & END_STREAM != 0;
                if kind == DATA {
                    response.data.extend(payload);
                    return Ok(());
                }
                for (name, value) in self.decoder.decode(&payload)? {
                    let (name, value) = (String::from_utf8(name)?, String::from_utf8(value)?);
                    response.fields.insert(name, value);
                }
            }
            _ => {}
        }
        Ok(())
    }
}
