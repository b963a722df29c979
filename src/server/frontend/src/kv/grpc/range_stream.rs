//! `KV.RangeStream`: reads a range of any size in bounded memory. Every chunk is read at the revision chosen at the
//! start, and no store resources are held between chunks, so a slow client costs nothing. In exchange, a compaction
//! past that revision ends the stream with "compacted".

use crate::error::ServiceError;
use crate::kv::service::KvService;
use crate::memory::Account;
use crate::raft::Deadline;
use crate::server::grpc::call::Call;
use crate::server::grpc::streaming::{Streamed, streamed};
use bytes::{BufMut, Bytes, BytesMut};
use futures::stream;
use protocol::etcdserverpb::range_request::{SortOrder, SortTarget};
use protocol::etcdserverpb::{RangeRequest, RangeResponse, RangeStreamResponse, ResponseHeader};
use state_machine::auth::AccessRequest;
use state_machine::kv::{self, PageRequest};
use std::sync::Arc;
use storage::View;
use tonic::{Code, Response, Status};

/// Maximum keys per chunk.
const CHUNK_KEYS_MAX: usize = 1000;
/// A chunk ends with the key that brings it to this size. Even with a maximum-size last value, it stays well below the
/// 4 MiB that clients accept.
const CHUNK_BYTES_MAX: usize = 1024 * 1024;

pub type ChunkStream = Streamed<RangeStreamResponse>;

/// The state of a stream between chunks.
struct Cursor {
    service: Arc<KvService>,
    call: Call,
    page: PageRequest,
    /// What remains of the client's limit; `None` if it set none.
    keys_left: Option<usize>,
    header: ResponseHeader,
    /// Keys sent so far.
    count: i64,
}

/// Checks the request and chooses its revision; the stream reads the keys chunk by chunk.
pub(super) async fn open(
    service: Arc<KvService>,
    mut call: Call,
    request: RangeRequest,
) -> Result<Response<ChunkStream>, Status> {
    let first = match begin(&service, &request, call.deadline()).await {
        Ok(counted) => counted,
        Err(failure) => return call.finish_etcd(Err(failure)),
    };
    let header = service
        .raft
        .header(first.header.map_or(0, |header| header.revision));
    if request.count_only {
        call.end(Code::Ok);
        let only = chunk(Vec::new(), Some((header, false, first.count)));
        return Ok(streamed(stream::iter([Ok(only)])));
    }
    let revision = if request.revision > 0 {
        request.revision
    } else {
        header.revision
    };
    let bytes_max = service.raft.limits.stream_bytes(CHUNK_BYTES_MAX);
    let cursor = Cursor {
        service,
        call,
        page: PageRequest {
            key: request.key,
            range_end: request.range_end,
            revision,
            keys_max: CHUNK_KEYS_MAX,
            bytes_max,
            keys_only: request.keys_only,
            ..PageRequest::default()
        },
        keys_left: usize::try_from(request.limit)
            .ok()
            .filter(|limit| *limit > 0),
        header,
        count: 0,
    };
    Ok(streamed(Box::pin(stream::unfold(Some(cursor), next))))
}

/// Validates the request and checks that its revision is readable. Counts the keys only if that is all it asks for.
async fn begin(
    service: &Arc<KvService>,
    request: &RangeRequest,
    deadline: Deadline,
) -> Result<RangeResponse, ServiceError> {
    kv::check_range(request)?;
    let in_key_order = request.sort_target == i32::from(SortTarget::Key)
        && request.sort_order != i32::from(SortOrder::Descend);
    let filters = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    if !in_key_order || filters != [0; 4] {
        return Err(ServiceError::Unsupported(
            "a range stream supports only key order and no revision filters",
        ));
    }
    let mut counting = RangeRequest {
        count_only: true,
        limit: 0,
        ..request.clone()
    };
    if !request.count_only {
        let range = AccessRequest::Range(&request.key, &request.range_end);
        service.raft.authorize(range)?;
        counting.range_end.clear();
    }
    service.range(counting, deadline).await
}

async fn next(
    cursor: Option<Cursor>,
) -> Option<(Result<RangeStreamResponse, Status>, Option<Cursor>)> {
    let mut cursor = cursor?;
    match cursor.read().await {
        Ok((chunk, true)) => {
            cursor.call.end(Code::Ok);
            Some((Ok(chunk), None))
        }
        Ok((chunk, false)) => Some((Ok(chunk), Some(cursor))),
        Err(failure) => {
            let status = failure.into_etcd_status();
            cursor.call.end(status.code());
            Some((Err(status), None))
        }
    }
}

impl Cursor {
    /// The next chunk, and whether it is the last.
    async fn read(&mut self) -> Result<(RangeStreamResponse, bool), ServiceError> {
        let page = PageRequest {
            keys_max: self
                .keys_left
                .map_or(CHUNK_KEYS_MAX, |left| left.min(CHUNK_KEYS_MAX)),
            ..self.page.clone()
        };
        let deadline = Deadline::after(self.service.raft.limits.request_timeout);
        let service = &self.service;
        let claim = service
            .raft
            .claim(AccessRequest::Range(&page.key, &page.range_end));
        let reader = Arc::clone(&service.raft.published.kv);
        let reading = move |view: &View| reader.page(view, &page);
        let page = service.raft.read(claim, deadline, reading).await?;
        if let Some(left) = &mut self.keys_left {
            *left -= page.kvs.len().min(*left);
        }
        let limit_reached = self.keys_left == Some(0);
        self.count += page.kvs.len() as i64;
        if let Some(last) = page.kvs.last().filter(|_| page.more) {
            self.page.key = successor(&last.key);
            if !limit_reached {
                return Ok((chunk(page.kvs, None), false));
            }
            let rest = RangeRequest {
                key: self.page.key.clone(),
                range_end: self.page.range_end.clone(),
                revision: self.page.revision,
                count_only: true,
                serializable: true,
                ..RangeRequest::default()
            };
            // The chunk is held meanwhile.
            let _charge = Account::current().map(|account| account.hold(CHUNK_BYTES_MAX));
            self.count += service.range(rest, deadline).await?.count;
        }
        Ok((
            chunk(page.kvs, Some((self.header, page.more, self.count))),
            true,
        ))
    }
}

/// Builds a chunk. Only the last one carries the header, `more` and the count.
fn chunk(
    kvs: Vec<protocol::mvccpb::KeyValue>,
    last: Option<(ResponseHeader, bool, i64)>,
) -> RangeStreamResponse {
    let mut response = RangeResponse {
        kvs,
        ..RangeResponse::default()
    };
    if let Some((header, more, count)) = last {
        response = RangeResponse {
            header: Some(header),
            more,
            count,
            ..response
        };
    }
    RangeStreamResponse {
        range_response: Some(response),
    }
}

/// The smallest key greater than `key`.
pub fn successor(key: &[u8]) -> Bytes {
    let mut next = BytesMut::with_capacity(key.len() + 1);
    next.put_slice(key);
    next.put_u8(0);
    next.freeze()
}
