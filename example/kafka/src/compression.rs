//! Decompresses batches within limits, and compresses what compaction leaves of them. The decoders of `kafka-protocol`
//! have no limits, so a small batch could take all memory.

use std::io::{Read, Write};

use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut, Bytes};
use kafka_protocol::ResponseError;
use kafka_protocol::records::Compression;
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};
use tokio::sync::Semaphore;

/// The most bytes of the records of one batch.
const PLAIN_BYTES_MAX: usize = 32 << 20;
/// The batches that are open at a time.
static OPEN: Semaphore = Semaphore::const_new(4);

/// Java's clients put their snappy blocks behind a header that begins so.
const SNAPPY_MAGIC: &[u8] = b"\x82SNAPPY\0";
const SNAPPY_HEADER_BYTES: usize = 16;
const SNAPPY_BLOCK_BYTES: usize = 32 << 10;

/// Passes the decompressed records to `read`, on another thread, and takes their size from the request's `budget`.
pub async fn inspect<T: Send + 'static>(
    records: Bytes,
    codec: Compression,
    budget: &mut usize,
    read: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, ResponseError> {
    if *budget == 0 {
        // The client sends the batch again.
        return Err(ResponseError::RequestTimedOut);
    }
    let permit = OPEN.acquire().await;
    let inspecting = tokio::task::spawn_blocking(move || {
        let (_permit, mut plain) = (permit, Vec::new());
        let result = match decompress(&records, codec, &mut plain) {
            _ if plain.len() > PLAIN_BYTES_MAX => Err(ResponseError::MessageTooLarge),
            Ok(()) => Ok(read(&plain)),
            Err(_) => Err(ResponseError::InvalidRecord),
        };
        (result, plain.len())
    });
    let (result, bytes) = inspecting.await.map_err(|_| ResponseError::InvalidRecord)?;
    *budget = budget.saturating_sub(bytes);
    result
}

/// Decompresses on the caller's thread.
pub fn open(records: &[u8], codec: Compression) -> Result<Bytes> {
    let mut plain = Vec::new();
    let result = decompress(records, codec, &mut plain);
    ensure!(
        plain.len() <= PLAIN_BYTES_MAX,
        "it has over {PLAIN_BYTES_MAX} bytes when decompressed"
    );
    result.map(|()| plain.into())
}

/// Appends `plain` to `output`, compressed in the same format as the `old` records.
pub fn compress(plain: &[u8], codec: Compression, old: &[u8], output: &mut Vec<u8>) -> Result<()> {
    match codec {
        Compression::None => output.extend_from_slice(plain),
        Compression::Gzip => {
            let mut encoder = flate2::write::GzEncoder::new(output, flate2::Compression::default());
            encoder.write_all(plain)?;
            encoder.finish()?;
        }
        Compression::Lz4 => {
            // As Java's clients write it.
            let format = FrameInfo::new().block_size(BlockSize::Max64KB);
            let mut encoder = FrameEncoder::with_frame_info(format, output);
            encoder.write_all(plain)?;
            encoder.finish()?;
        }
        // In one call, which puts the size into the frame. kafka-python needs that beyond 1 MiB.
        Compression::Zstd => output.extend(zstd::bulk::compress(
            plain,
            zstd::DEFAULT_COMPRESSION_LEVEL,
        )?),
        Compression::Snappy => compress_snappy(plain, old, output)?,
    }
    Ok(())
}

fn compress_snappy(plain: &[u8], old: &[u8], output: &mut Vec<u8>) -> Result<()> {
    let mut encoder = snap::raw::Encoder::new();
    let header = old.get(..SNAPPY_HEADER_BYTES);
    let Some(header) = header.filter(|header| header.starts_with(SNAPPY_MAGIC)) else {
        output.extend(encoder.compress_vec(plain)?);
        return Ok(());
    };
    output.extend_from_slice(header);
    for block in plain.chunks(SNAPPY_BLOCK_BYTES) {
        let block = encoder.compress_vec(block)?;
        output.put_u32(block.len() as u32);
        output.extend(block);
    }
    Ok(())
}

/// Stops once `plain` has more than [`PLAIN_BYTES_MAX`].
fn decompress(bytes: &[u8], codec: Compression, plain: &mut Vec<u8>) -> Result<()> {
    let decoder: Box<dyn Read> = match codec {
        Compression::None => Box::new(bytes),
        Compression::Gzip => Box::new(flate2::read::MultiGzDecoder::new(bytes)),
        Compression::Lz4 => Box::new(lz4_flex::frame::FrameDecoder::new(bytes)),
        Compression::Zstd => Box::new(zstd::Decoder::with_buffer(bytes)?),
        Compression::Snappy => return decompress_snappy(bytes, plain),
    };
    decoder
        .take(PLAIN_BYTES_MAX as u64 + 1)
        .read_to_end(plain)?;
    Ok(())
}

fn decompress_snappy(mut bytes: &[u8], plain: &mut Vec<u8>) -> Result<()> {
    let is_framed =
        bytes.starts_with(SNAPPY_MAGIC) && bytes.split_off(..SNAPPY_HEADER_BYTES).is_some();
    while !bytes.is_empty() {
        let length = if is_framed {
            bytes.try_get_u32()? as usize
        } else {
            bytes.len()
        };
        let block = bytes.split_off(..length).context("a block is cut off")?;
        let start = plain.len();
        let end = start + snap::raw::decompress_len(block)?;
        // The decoder refuses a buffer that is too small.
        plain.resize(end.min(PLAIN_BYTES_MAX + 1), 0);
        snap::raw::Decoder::new().decompress(block, &mut plain[start..])?;
    }
    Ok(())
}
