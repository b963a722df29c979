//! The APIs with their versions, and which function serves each. An error here closes the connection.

use std::net::SocketAddr;
use std::ops::RangeInclusive;

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BufMut, Bytes};
use futures::future::BoxFuture;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsResponse, FetchResponse, ProduceRequest, RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};

use crate::frame::Frame;
use crate::groups::{self, Caller};
use crate::produce::{self, Appenders};
use crate::server::Server;
use crate::{
    acls, configs, decoding, delete_records, fetch, legacy, list_offsets, metadata, topics,
};

/// These stay below the versions that name topics by UUID.
const VERSIONS: [(ApiKey, RangeInclusive<i16>); 27] = [
    (ApiKey::ApiVersions, 0..=3),
    (ApiKey::Metadata, 0..=8),
    // Versions before 3 get an error, but older librdkafka compresses only if it is offered 0.
    (ApiKey::Produce, 0..=7),
    (ApiKey::InitProducerId, 0..=4),
    (ApiKey::Fetch, 4..=11),
    (ApiKey::ListOffsets, 0..=5),
    (ApiKey::FindCoordinator, 0..=2),
    (ApiKey::JoinGroup, 0..=5),
    (ApiKey::SyncGroup, 0..=3),
    (ApiKey::Heartbeat, 0..=3),
    (ApiKey::LeaveGroup, 0..=3),
    (ApiKey::OffsetCommit, 1..=7),
    // Kafka Streams needs `require_stable` of version 7. Without transactions, every offset is stable.
    (ApiKey::OffsetFetch, 1..=7),
    (ApiKey::OffsetDelete, 0..=0),
    (ApiKey::DescribeGroups, 0..=4),
    (ApiKey::ListGroups, 0..=4),
    (ApiKey::DeleteGroups, 0..=1),
    (ApiKey::CreateTopics, 2..=4),
    (ApiKey::DeleteTopics, 1..=3),
    (ApiKey::CreatePartitions, 0..=1),
    (ApiKey::DeleteRecords, 0..=1),
    (ApiKey::DescribeConfigs, 0..=2),
    (ApiKey::AlterConfigs, 0..=1),
    (ApiKey::IncrementalAlterConfigs, 0..=0),
    (ApiKey::DescribeAcls, 1..=1),
    (ApiKey::CreateAcls, 1..=1),
    (ApiKey::DeleteAcls, 1..=1),
];
/// The topics and partitions of one request. Each takes far more memory than its bytes on the wire.
pub const ITEMS_MAX: usize = 20_000;

/// Yields a frame, unless the client expects none.
pub type Response<'a> = BoxFuture<'a, Result<Option<Frame>>>;

struct Request {
    header: RequestHeader,
    body: Bytes,
}

impl Request {
    fn decode<T: Decodable>(&self) -> Result<T> {
        decoding::decode(self.body.clone(), self.header.request_api_version)
    }

    /// A frame with the header of a response of type `T`.
    fn begin_reply<T: HeaderVersion>(&self) -> Result<Frame> {
        let header = ResponseHeader::default().with_correlation_id(self.header.correlation_id);
        let mut frame = Frame::default();
        header.encode(
            &mut frame.fields,
            T::header_version(self.header.request_api_version),
        )?;
        Ok(frame)
    }

    fn reply<T: Encodable + HeaderVersion>(&self, body: T) -> Result<Option<Frame>> {
        let mut frame = self.begin_reply::<T>()?;
        body.encode(&mut frame.fields, self.header.request_api_version)?;
        Ok(Some(frame))
    }
}

/// Takes the number of partitions of each topic.
pub fn check_items(topics: impl Iterator<Item = usize>) -> Result<()> {
    let items: usize = topics.map(|partitions| 1 + partitions).sum();
    ensure!(
        items <= ITEMS_MAX,
        "a request names {items} topics and partitions"
    );
    Ok(())
}

/// Queues the batches of a Produce at once, so that several share a sync. Any other request runs when the earlier ones
/// are answered, as in Kafka.
pub async fn begin<'a>(
    server: &'a Server,
    mut frame: Bytes,
    peer: SocketAddr,
    appenders: &mut Appenders,
) -> Result<Response<'a>> {
    let mut start = &frame[..];
    let (number, version) = (start.try_get_i16()?, start.try_get_i16()?);
    let offered = VERSIONS.into_iter().find(|(key, _)| *key as i16 == number);
    let (key, versions) = offered.with_context(|| format!("the API {number} is not supported"))?;
    if !versions.contains(&version) {
        ensure!(
            key == ApiKey::ApiVersions,
            "{key:?} has no version {version}"
        );
        // In version 0, from which the client learns what to ask for.
        let header = RequestHeader::default().with_correlation_id(start.try_get_i32()?);
        let refusal = api_versions().with_error_code(ResponseError::UnsupportedVersion.code());
        return Ok(Box::pin(async {
            Request {
                header,
                body: frame,
            }
            .reply(refusal)
        }));
    }
    let header = RequestHeader::decode(&mut frame, key.request_header_version(version))?;
    let request = Request {
        header,
        body: frame,
    };
    if is_legacy(key, version) {
        return Ok(Box::pin(serve_legacy(server, key, request)));
    }
    if key != ApiKey::Produce {
        return Ok(Box::pin(serve(server, key, request, peer)));
    }
    let body: ProduceRequest = request.decode()?;
    check_items(
        body.topic_data
            .iter()
            .map(|topic| topic.partition_data.len()),
    )?;
    let wants_response = body.acks != 0;
    let committing = produce::produce(server, appenders, body).await;
    Ok(Box::pin(async move {
        let response = committing.await;
        if wants_response {
            return request.reply(response);
        }
        // Nothing else makes such a client look up the leader again.
        let mut partitions = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partition_responses);
        ensure!(
            partitions.all(|partition| partition.error_code == 0),
            "a write with acks=0 has failed"
        );
        Ok(None)
    }))
}

fn is_legacy(key: ApiKey, version: i16) -> bool {
    matches!(
        (key, version),
        (ApiKey::Produce, ..legacy::BATCHES_VERSION)
            | (ApiKey::OffsetCommit, 1)
            | (ApiKey::ListOffsets | ApiKey::DescribeConfigs, 0)
    )
}

async fn serve_legacy(server: &Server, key: ApiKey, mut request: Request) -> Result<Option<Frame>> {
    let version = request.header.request_api_version;
    let mut frame = Frame::default();
    let (body, fields) = (&mut request.body, &mut frame.fields);
    fields.put_i32(request.header.correlation_id);
    match key {
        ApiKey::OffsetCommit => {
            let response = groups::commit_offsets(server, legacy::offset_commit(body)?).await?;
            response.encode(fields, version + 1)?
        }
        ApiKey::ListOffsets => {
            let response =
                list_offsets::list_offsets(server, legacy::list_offsets(body)?, version).await?;
            legacy::put_offsets(&response, fields)
        }
        ApiKey::DescribeConfigs => {
            let response = configs::describe(server, legacy::describe_configs(body)?)?;
            legacy::put_configs(&response, fields)
        }
        _ => legacy::refuse_produce(body, version, fields)?,
    }
    Ok(Some(frame))
}

async fn serve(
    server: &Server,
    key: ApiKey,
    request: Request,
    peer: SocketAddr,
) -> Result<Option<Frame>> {
    let version = request.header.request_api_version;
    match key {
        ApiKey::ApiVersions => request.reply(api_versions()),
        ApiKey::Metadata => {
            request.reply(metadata::describe(server, request.decode()?, version).await?)
        }
        ApiKey::FindCoordinator => {
            request.reply(metadata::find_coordinator(server, request.decode()?).await?)
        }
        ApiKey::InitProducerId => request.reply(produce::init_producer(server, request.decode()?)),
        ApiKey::Fetch => {
            let mut frame = request.begin_reply::<FetchResponse>()?;
            fetch::fetch(server, request.decode()?, version, &mut frame).await?;
            Ok(Some(frame))
        }
        ApiKey::ListOffsets => {
            request.reply(list_offsets::list_offsets(server, request.decode()?, version).await?)
        }
        ApiKey::JoinGroup => {
            let client_id = request.header.client_id.clone().unwrap_or_default();
            let caller = Caller {
                client_id,
                host: peer.ip(),
                version,
            };
            request.reply(groups::join(server, request.decode()?, caller).await)
        }
        ApiKey::SyncGroup => request.reply(groups::sync(server, request.decode()?).await),
        ApiKey::Heartbeat => request.reply(groups::heartbeat(server, request.decode()?)),
        ApiKey::LeaveGroup => request.reply(groups::leave(server, request.decode()?)),
        ApiKey::OffsetCommit => {
            request.reply(groups::commit_offsets(server, request.decode()?).await?)
        }
        ApiKey::OffsetFetch => {
            request.reply(groups::fetch_offsets(server, request.decode()?).await?)
        }
        ApiKey::OffsetDelete => {
            request.reply(groups::delete_offsets(server, request.decode()?).await?)
        }
        ApiKey::DescribeGroups => request.reply(groups::describe(server, request.decode()?).await),
        ApiKey::ListGroups => request.reply(groups::list(server, request.decode()?).await),
        ApiKey::DeleteGroups => request.reply(groups::delete(server, request.decode()?).await),
        ApiKey::CreateTopics => request.reply(topics::create(server, request.decode()?).await),
        ApiKey::DeleteTopics => request.reply(topics::delete(server, request.decode()?).await),
        ApiKey::CreatePartitions => request.reply(topics::grow(server, request.decode()?).await),
        ApiKey::DeleteRecords => {
            request.reply(delete_records::delete_records(server, request.decode()?).await?)
        }
        ApiKey::DescribeConfigs => request.reply(configs::describe(server, request.decode()?)?),
        ApiKey::AlterConfigs => request.reply(configs::replace(server, request.decode()?).await),
        ApiKey::IncrementalAlterConfigs => {
            request.reply(configs::update(server, request.decode()?).await)
        }
        ApiKey::DescribeAcls => request.reply(acls::describe()),
        ApiKey::CreateAcls => request.reply(acls::create(request.decode()?)),
        ApiKey::DeleteAcls => request.reply(acls::delete(request.decode()?)),
        _ => bail!("{key:?} is not supported"),
    }
}

fn api_versions() -> ApiVersionsResponse {
    let keys = VERSIONS.map(|(key, versions)| {
        ApiVersion::default()
            .with_api_key(key as i16)
            .with_min_version(*versions.start())
            .with_max_version(*versions.end())
    });
    ApiVersionsResponse::default().with_api_keys(keys.into())
}
