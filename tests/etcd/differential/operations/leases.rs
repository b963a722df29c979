//! Random operations on a few leases, to which random puts attach keys.

use anyhow::{Context, Result};
use harness::random::Random;
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, ResponseHeader,
};
use tonic::Status;
use tonic::transport::Channel;

/// Client-chosen lease IDs. Puts use them whether or not the leases exist.
pub const IDS: [i64; 4] = [77, 78, 79, -80];

/// Much longer than a run, so that no lease expires.
const TTL_MIN: u64 = 100_000;

/// One request.
#[derive(Clone, Debug)]
pub enum LeaseOperation {
    Grant(LeaseGrantRequest),
    Revoke(LeaseRevokeRequest),
    TimeToLive(LeaseTimeToLiveRequest),
    KeepAlive(LeaseKeepAliveRequest),
    List,
}

/// A response in comparable form: its revision and its server-independent fields.
#[derive(Clone, Debug, PartialEq)]
pub struct LeaseOutcome {
    pub revision: i64,
    text: String,
}

fn normalized(header: Option<ResponseHeader>, text: String) -> LeaseOutcome {
    LeaseOutcome {
        revision: header.map_or(0, |header| header.revision),
        text,
    }
}

/// The next operation.
pub fn next(random: &mut Random) -> LeaseOperation {
    let id = *random.pick(&IDS);
    match random.below(10) {
        0..4 => {
            let ttl = if random.one_in(8) {
                9_000_000_001
            } else {
                (TTL_MIN + random.below(9)) as i64
            };
            LeaseOperation::Grant(LeaseGrantRequest { ttl, id })
        }
        4..6 => LeaseOperation::Revoke(LeaseRevokeRequest { id }),
        6..8 => LeaseOperation::TimeToLive(LeaseTimeToLiveRequest {
            id,
            keys: random.one_in(2),
        }),
        8 => LeaseOperation::KeepAlive(LeaseKeepAliveRequest { id }),
        _ => LeaseOperation::List,
    }
}

/// Sends one operation and normalizes the response.
pub async fn perform(
    client: &mut LeaseClient<Channel>,
    operation: &LeaseOperation,
) -> Result<LeaseOutcome, Status> {
    match operation.clone() {
        LeaseOperation::Grant(request) => {
            let response = client.lease_grant(request).await?.into_inner();
            Ok(normalized(
                response.header,
                format!("{} {} {}", response.id, response.ttl, response.error),
            ))
        }
        LeaseOperation::Revoke(request) => {
            let response = client.lease_revoke(request).await?.into_inner();
            Ok(normalized(response.header, String::new()))
        }
        LeaseOperation::TimeToLive(request) => {
            let mut response = client.lease_time_to_live(request).await?.into_inner();
            // The key order is arbitrary, and the remaining TTL depends on timing.
            response.keys.sort();
            let (granted, lives) = (response.granted_ttl, response.ttl > 0);
            let text = format!("{} {granted} {lives} {:?}", response.id, response.keys);
            Ok(normalized(response.header, text))
        }
        LeaseOperation::KeepAlive(request) => renew(client, request).await,
        LeaseOperation::List => {
            let response = client
                .lease_leases(LeaseLeasesRequest {})
                .await?
                .into_inner();
            let mut ids: Vec<i64> = response.leases.iter().map(|lease| lease.id).collect();
            ids.sort_unstable();
            Ok(normalized(response.header, format!("{ids:?}")))
        }
    }
}

async fn renew(
    client: &mut LeaseClient<Channel>,
    request: LeaseKeepAliveRequest,
) -> Result<LeaseOutcome, Status> {
    let requests = tokio_stream::iter([request]);
    let mut responses = client.lease_keep_alive(requests).await?.into_inner();
    let response = responses.message().await?;
    let response =
        response.ok_or_else(|| Status::internal("the stream ended without a response"))?;
    Ok(normalized(
        response.header,
        format!("{} {}", response.id, response.ttl),
    ))
}

/// Connects a lease client.
pub async fn client(url: &str) -> Result<LeaseClient<Channel>> {
    let channel = harness::client::connect(url).await;
    Ok(LeaseClient::new(channel.context("for leases")?))
}
