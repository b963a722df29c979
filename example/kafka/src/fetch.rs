//! Fetch with its long poll.

use std::collections::HashSet;
use std::ops::Range;
use std::time::Duration;

use bytes::BufMut;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::FetchPartition;
use placement_broker::{Batch, Broker, Error, ShardId, StoredBatch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::api::check_items;
use crate::frame::Frame;
use crate::groups::{OFFSETS_TOPIC, feed};
use crate::records;
use crate::server::{Server, code, partition_error};

const RESPONSE_BYTES_MAX: i32 = 8 << 20;
/// How long a fetch waits for the ends of its partitions. One that has records can be read without.
const ENDS_TIME: Duration = Duration::from_millis(100);
/// A read among gaps asks for at least this much, so that it passes many at a time.
const GAPS_BYTES: usize = 64 << 10;
/// The first versions with a partition's first offset, with sessions, and with a preferred replica.
const LOG_START_VERSION: i16 = 5;
const SESSIONS_VERSION: i16 = 7;
const PREFERRED_REPLICA_VERSION: i16 = 11;

/// One partition of a fetch, and what has been read of it.
struct Partition {
    index: i32,
    shard: Result<ShardId, ResponseError>,
    /// How many of Kafka's offsets each offset of the log stands for.
    scale: u64,
    /// The log's offset at which the client has asked.
    requested: u64,
    /// The log's offset after `batches`.
    offset: u64,
    committed: Option<Range<u64>>,
    batches: Vec<StoredBatch>,
    size: Size,
}

/// The bytes of the batches of a partition or of a response, and their limit.
struct Size {
    bytes: usize,
    bytes_max: usize,
}

impl Size {
    fn new(bytes_max: i32) -> Size {
        Size {
            bytes: 0,
            bytes_max: bytes_max.clamp(0, RESPONSE_BYTES_MAX) as usize,
        }
    }

    fn room(&self) -> usize {
        self.bytes_max.saturating_sub(self.bytes)
    }
}

/// Adds the response to `frame`.
pub async fn fetch(
    server: &Server,
    request: FetchRequest,
    version: i16,
    frame: &mut Frame,
) -> anyhow::Result<()> {
    check_items(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let mut partitions = Vec::new();
    for topic in &request.topics {
        let resolve = |wanted| Partition::new(server, &topic.topic, wanted);
        partitions.extend(topic.partitions.iter().map(resolve));
    }
    poll(&server.broker, &request, &mut partitions).await;

    // This response is encoded by hand, because `kafka-protocol` would copy all batches twice.
    frame.fields.put_i32(0); // throttle_time_ms
    if version >= SESSIONS_VERSION {
        frame.fields.put_i16(0); // error_code
        frame.fields.put_i32(0); // session_id
    }
    frame.fields.put_i32(request.topics.len() as i32);
    let mut rest = partitions.iter();
    for topic in &request.topics {
        frame.fields.put_i16(topic.topic.len() as i16);
        frame.fields.put_slice(topic.topic.as_bytes());
        frame.fields.put_i32(topic.partitions.len() as i32);
        for partition in rest.by_ref().take(topic.partitions.len()) {
            partition.encode(version, frame);
        }
    }
    Ok(())
}

/// Reads all partitions once, and then those that get new records, until the response is due.
async fn poll(broker: &Broker, request: &FetchRequest, partitions: &mut [Partition]) {
    let deadline = Instant::now() + Duration::from_millis(request.max_wait_ms.max(0) as u64);
    let mut response = Size::new(request.max_bytes);
    find_ends(broker, partitions).await;
    for partition in partitions
        .iter_mut()
        .filter(|partition| !partition.is_at_end())
    {
        partition.read(broker, &mut response).await;
    }
    // A partition that is not at its end has an error, or more records than fit.
    while partitions.iter().all(Partition::is_at_end)
        && (response.bytes as i64) < request.min_bytes.into()
    {
        let ends: Vec<_> = partitions.iter().filter_map(Partition::position).collect();
        let ready: HashSet<ShardId> = tokio::select! {
            biased;
            () = sleep_until(deadline) => return,
            () = broker.stopping() => return,
            ready = broker.wait_for_any(ends) => ready.into_iter().collect(),
        };
        for partition in partitions.iter_mut() {
            if partition.shard.is_ok_and(|shard| ready.contains(&shard)) {
                partition.read(broker, &mut response).await;
            }
        }
    }
}

/// The replicas confirm each empty read. Asked for all partitions at once, they do so in one round trip.
async fn find_ends(broker: &Broker, partitions: &mut [Partition]) {
    if partitions.len() < 2 {
        return;
    }
    let lookups = partitions.iter_mut().map(|partition| async {
        if let Ok(shard) = partition.shard {
            partition.committed = broker.committed(shard).await.ok();
        }
    });
    let lookups = FuturesUnordered::from_iter(lookups);
    lookups.take_until(sleep(ENDS_TIME)).count().await;
}

impl Partition {
    fn new(server: &Server, topic: &str, wanted: &FetchPartition) -> Partition {
        let scale = if topic == OFFSETS_TOPIC {
            feed::SLOT
        } else {
            1
        };
        let offset = wanted.fetch_offset as u64 / scale;
        Partition {
            scale,
            index: wanted.partition,
            shard: server.partition(topic, wanted.partition),
            requested: offset,
            offset,
            committed: None,
            batches: Vec::new(),
            size: Size::new(wanted.partition_max_bytes),
        }
    }

    fn is_at_end(&self) -> bool {
        self.committed
            .as_ref()
            .is_some_and(|committed| committed.end == self.offset)
    }

    fn position(&self) -> Option<(ShardId, u64)> {
        Some((self.shard.ok()?, self.offset))
    }

    async fn read(&mut self, broker: &Broker, response: &mut Size) {
        let Ok(shard) = self.shard else {
            return;
        };
        if response.bytes > 0 && response.room() == 0 && self.committed.is_some() {
            return;
        }
        let room = self.size.room().min(response.room());
        let read = match self.read_past_gaps(broker, shard, room).await {
            Ok(read) => read,
            Err(error) => {
                self.shard = Err(partition_error(error));
                (self.committed, self.batches, self.size.bytes) = (None, Vec::new(), 0);
                return;
            }
        };
        self.committed = Some(read.committed);
        for mut batch in read.records {
            let end = batch.offsets.end;
            if self.is_gap(&batch) {
                self.offset = end;
                continue;
            }
            if self.scale > 1 {
                let Ok(translated) = feed::translate(broker, batch) else {
                    self.shard = Err(ResponseError::CorruptMessage);
                    return;
                };
                batch = translated;
            }
            let bytes = batch.values[0].len();
            // The first batch of a response may exceed the limits, or its consumer would be stuck.
            if response.bytes > 0 && bytes > response.room() {
                // The other partitions need not be read in vain.
                response.bytes_max = response.bytes;
                break;
            }
            if response.bytes > 0 && bytes > self.size.room() {
                break;
            }
            self.size.bytes += bytes;
            response.bytes += bytes;
            self.offset = end;
            self.batches.push(batch);
        }
    }

    /// A chunk of a state machine's snapshot has no values either.
    fn is_gap(&self, batch: &StoredBatch) -> bool {
        self.scale == 1 && batch.is_gap()
    }

    /// Reads from the next record that compaction has left. Only a record moves every client on, so one that got none
    /// would ask for the same offset forever.
    async fn read_past_gaps(
        &mut self,
        broker: &Broker,
        shard: ShardId,
        mut bytes: usize,
    ) -> Result<Batch<StoredBatch>, Error> {
        loop {
            let mut read = broker.read_batches(shard, self.offset, bytes).await?;
            let mut passed = 0;
            for batch in &read.records {
                if !self.is_gap(batch) && !records::ends_before(batch, self.offset).await {
                    break;
                }
                (self.offset, passed) = (batch.offsets.end, passed + 1);
            }
            read.records.drain(..passed);
            if passed == 0 || !read.records.is_empty() {
                return Ok(read);
            }
            bytes = bytes.max(GAPS_BYTES);
        }
    }

    fn encode(&self, version: i16, frame: &mut Frame) {
        let committed = self.committed.as_ref();
        let (start, end) = committed.map_or((-1, -1), |offsets| {
            (
                (offsets.start * self.scale) as i64,
                (offsets.end * self.scale) as i64,
            )
        });
        frame.fields.put_i32(self.index);
        frame.fields.put_i16(code(&self.shard));
        frame.fields.put_i64(end); // high_watermark
        frame.fields.put_i64(end); // last_stable_offset
        if version >= LOG_START_VERSION {
            frame.fields.put_i64(start);
        }
        frame.fields.put_i32(0); // aborted_transactions
        if version >= PREFERRED_REPLICA_VERSION {
            frame.fields.put_i32(-1);
        }
        // No record follows a gap of records that were given up, so only an empty batch takes a client to the end.
        if self.batches.is_empty() && self.is_at_end() && self.offset > self.requested {
            frame.fields.put_i32(records::RECORDS_AT as i32);
            return records::write_empty(self.offset * self.scale - 1, frame);
        }
        frame.fields.put_i32(self.size.bytes as i32);
        for batch in &self.batches {
            records::write(batch, frame);
        }
    }
}
