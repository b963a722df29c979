//! The last offset of each key, for more keys than a [`KeyMap`] holds.
//!
//! Each full map becomes a *part*: its entries, sorted by key, in a scratch file. One merge of all parts finds the last
//! record of each key, and notes its offset for the part that has it. The filter then loads those offsets part by part.
//! So the reads grow with the keys, and not with their square, as they do if each full map gets a pass of its own.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use crc32c::crc32c;
use prost::encoding::{decode_varint, encode_varint};

use super::key_map::KeyMap;

/// A block ends with the entry that reaches this size. The merge has up to two blocks of each part in memory.
const BLOCK_BYTES: usize = if cfg!(test) { 20 } else { 64 << 10 };
/// One step of the merge takes this many entries.
const MERGED_ENTRIES: usize = if cfg!(test) { 50 } else { 1 << 18 };

/// A temporary file, which is gone once it is dropped.
pub(crate) trait Scratch: Send {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Fills `bytes` with what was appended at `position`.
    fn read(&self, position: u64, bytes: &mut [u8]) -> io::Result<()>;
}

/// Creates a scratch file, unless that fails or the disk cannot spare the given number of bytes.
pub(crate) type OpenScratch = Arc<dyn Fn(u64) -> Option<Box<dyn Scratch>> + Send + Sync>;

struct Block {
    position: u64,
    length: usize,
    /// A wrong byte would have a live record removed.
    checksum: u32,
}

struct Blocks {
    scratch: Box<dyn Scratch>,
    end: u64,
}

impl Blocks {
    /// Empties `buffer` into a new block, unless it has fewer than `bytes_min`.
    fn flush(&mut self, buffer: &mut Vec<u8>, bytes_min: usize) -> io::Result<Option<Block>> {
        if buffer.len() < bytes_min {
            return Ok(None);
        }
        self.scratch.append(buffer)?;
        let block = Block {
            position: self.end,
            length: buffer.len(),
            checksum: crc32c(buffer),
        };
        self.end += buffer.len() as u64;
        buffer.clear();
        Ok(Some(block))
    }

    fn read(&self, block: &Block) -> io::Result<Bytes> {
        let mut bytes = vec![0; block.length];
        self.scratch.read(block.position, &mut bytes)?;
        if crc32c(&bytes) != block.checksum {
            return Err(io::Error::other("the scratch file is corrupt"));
        }
        Ok(bytes.into())
    }
}

/// The keys of the records from the end of the previous part up to `end`.
#[derive(Default)]
struct Part {
    end: u64,
    /// The blocks that the merge has yet to read. An entry is the length of the prefix that its key shares with the
    /// previous one, the length of the rest, that rest, and the offset. The numbers are varints.
    entries: VecDeque<Block>,
    /// The rest of the block that the merge is reading.
    unread: Bytes,
    /// The offsets of the part's records that are the last of their keys, as varints.
    lasts: Vec<Block>,
    unwritten_lasts: Vec<u8>,
}

/// The next entry of a part in the merge. Of those with one key, that with the highest offset is the least.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Head {
    key: Vec<u8>,
    offset: Reverse<u64>,
    part: usize,
}

pub(super) struct Spill {
    blocks: Blocks,
    parts: Vec<Part>,
    heads: BinaryHeap<Reverse<Head>>,
    /// The key that the merge has seen last.
    merged_key: Option<Vec<u8>>,
    /// The offsets of the part that is loaded.
    loaded: Range<u64>,
    /// The offsets of the loaded part's records that are the last of their keys, in order.
    loaded_lasts: Vec<u64>,
}

impl Spill {
    pub(super) fn new(scratch: Box<dyn Scratch>) -> Spill {
        Spill {
            blocks: Blocks { scratch, end: 0 },
            parts: Vec::new(),
            heads: BinaryHeap::new(),
            merged_key: None,
            loaded: 0..0,
            loaded_lasts: Vec::new(),
        }
    }

    /// Adds the `map` of the records from the end of the last part up to `end`.
    pub(super) fn add(&mut self, map: &KeyMap, end: u64) -> io::Result<()> {
        let (mut entries, mut buffer) = (VecDeque::new(), Vec::new());
        let mut previous: &[u8] = &[];
        for (key, offset) in map.sorted() {
            let pairs = key.iter().zip(previous);
            let shared = pairs.take_while(|(one, other)| one == other).count();
            encode_varint(shared as u64, &mut buffer);
            encode_varint((key.len() - shared) as u64, &mut buffer);
            buffer.extend_from_slice(&key[shared..]);
            encode_varint(offset, &mut buffer);
            entries.extend(self.blocks.flush(&mut buffer, BLOCK_BYTES)?);
            previous = key;
        }
        entries.extend(self.blocks.flush(&mut buffer, 1)?);
        self.parts.push(Part {
            end,
            entries,
            ..Part::default()
        });
        self.push_head(self.parts.len() - 1, Vec::new())
    }

    /// Has the merge take the entry of a part that follows the one with `key`. After the last one, it writes the rest
    /// of the part's result.
    fn push_head(&mut self, index: usize, mut key: Vec<u8>) -> io::Result<()> {
        let part = &mut self.parts[index];
        if part.unread.is_empty() {
            let Some(block) = part.entries.pop_front() else {
                let rest = self.blocks.flush(&mut part.unwritten_lasts, 1)?;
                part.lasts.extend(rest);
                return Ok(());
            };
            part.unread = self.blocks.read(&block)?;
        }
        key.truncate(decode_varint(&mut part.unread)? as usize);
        let length = decode_varint(&mut part.unread)? as usize;
        key.extend_from_slice(&part.unread.split_to(length));
        self.heads.push(Reverse(Head {
            key,
            offset: Reverse(decode_varint(&mut part.unread)?),
            part: index,
        }));
        Ok(())
    }

    /// Merges some entries, once all parts are added, and calls `on_last` with the last offset of each key. Returns
    /// whether the merge has ended.
    pub(super) fn merge(&mut self, mut on_last: impl FnMut(u64)) -> io::Result<bool> {
        for _ in 0..MERGED_ENTRIES {
            let Some(Reverse(head)) = self.heads.pop() else {
                return Ok(true);
            };
            if self.merged_key.as_ref() != Some(&head.key) {
                let merged_key = self.merged_key.get_or_insert_default();
                merged_key.clone_from(&head.key);
                on_last(head.offset.0);
                let part = &mut self.parts[head.part];
                encode_varint(head.offset.0, &mut part.unwritten_lasts);
                let block = self.blocks.flush(&mut part.unwritten_lasts, BLOCK_BYTES)?;
                part.lasts.extend(block);
            }
            self.push_head(head.part, head.key)?;
        }
        Ok(false)
    }

    /// Loads the result of the merge for the part that has `offset`.
    pub(super) fn load(&mut self, offset: u64) -> io::Result<()> {
        let index = self.parts.partition_point(|part| part.end <= offset);
        let part = &self.parts[index];
        self.loaded_lasts.clear();
        for block in &part.lasts {
            let mut bytes = self.blocks.read(block)?;
            while !bytes.is_empty() {
                self.loaded_lasts.push(decode_varint(&mut bytes)?);
            }
        }
        self.loaded_lasts.sort_unstable();
        let previous = self.parts[..index].last();
        self.loaded = previous.map_or(0, |previous| previous.end)..part.end;
        Ok(())
    }

    /// The offsets of the part that is loaded.
    pub(super) fn loaded(&self) -> &Range<u64> {
        &self.loaded
    }

    /// Whether the record at `offset`, which has a key and is in the loaded part, is the last of its key.
    pub(super) fn is_last(&self, offset: u64) -> bool {
        assert!(self.loaded.contains(&offset));
        self.loaded_lasts.binary_search(&offset).is_ok()
    }
}

#[cfg(test)]
impl Scratch for Vec<u8> {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.extend_from_slice(bytes);
        Ok(())
    }

    fn read(&self, position: u64, bytes: &mut [u8]) -> io::Result<()> {
        bytes.copy_from_slice(&self[position as usize..][..bytes.len()]);
        Ok(())
    }
}

/// Opens scratch files in memory.
#[cfg(test)]
pub(crate) fn scratch_in_memory() -> OpenScratch {
    Arc::new(|_: u64| Some(Box::new(Vec::<u8>::new()) as Box<dyn Scratch>))
}
