//! Supports the Redis hooks of version 0.2.0, which do not report `has_data`. Redis keeps its position when it is
//! flushed, so their status is the same for an empty Redis and for one with foreign data. Only Redis can tell the two
//! apart.

use std::io;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

/// `DBSIZE` fails while Redis loads its data, and `INFO` covers all databases.
const REQUEST: &[u8] = b"DBSIZE\r\nINFO keyspace\r\n";
const EMPTY_REPLY: &[u8] = b":0\r\n$12\r\n# Keyspace\r\n\r\n";
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether a Redis listens where those hooks reach it, and confirms that it has no keys.
pub async fn is_empty(data: &Path) -> bool {
    matches!(timeout(REPLY_TIMEOUT, ask(data)).await, Ok(Ok(reply)) if reply == EMPTY_REPLY)
}

async fn ask(data: &Path) -> io::Result<[u8; EMPTY_REPLY.len()]> {
    let mut stream = super::connection::connect(&data.join("redis.sock")).await?;
    stream.write_all(REQUEST).await?;
    let mut reply = [0; EMPTY_REPLY.len()];
    stream.read_exact(&mut reply).await?;
    Ok(reply)
}
