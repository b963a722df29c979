//! Offsets without a membership, over gRPC and REST.

use super::grpc::rig::cluster;
use super::http::Center;
use crate::testing::http_client::{TestResponse, send};
use crate::testing::{error_of, not_applied};
use protocol::placement::v1::consumer_service_client::ConsumerServiceClient;
use protocol::placement::v1::{
    CommittedOffset, ConsumeRequest, Consumer, GetOffsetsRequest, ReportExtentsRequest, Session,
    ShardExtent, ShardId, StoreOffsetsRequest,
};
use serde_json::{Value, json};
use tonic::transport::Channel;
use tonic::{Code, Request};

const PATH: &str = "/main/consumers/billing/offsets";

/// One broker, which leads the only shards of `orders` and `refunds`.
struct Rig {
    center: Center,
    session: Session,
    client: ConsumerServiceClient<Channel>,
}

impl Rig {
    async fn start() -> Rig {
        let center = Center::start(0).await;
        let session = center.broker_at("log", 1, Vec::new()).await;
        for name in ["orders", "refunds"] {
            let policy = json!({"replicas": 1, "min_isr": 1});
            let group = json!({"name": name, "shards": 1, "policy": policy}).to_string();
            center.done("POST", "/main/groups", &group).await;
        }
        let client = ConsumerServiceClient::connect(format!("http://{}", center.0.grpc)).await;
        Rig {
            center,
            session,
            client: client.unwrap(),
        }
    }

    async fn stored(&mut self, groups: &[&str]) -> Vec<CommittedOffset> {
        let request = GetOffsetsRequest {
            cluster: cluster(),
            name: "billing".to_owned(),
            groups: groups.iter().map(ToString::to_string).collect(),
        };
        let response = self.client.get_offsets(request).await;
        response.unwrap().into_inner().offsets
    }

    async fn post(&self, fence: &[&str], offset: u64) -> TestResponse {
        let headers = [&["content-type: application/json"][..], fence].concat();
        let (path, body) = (format!("/v1/clusters{PATH}"), body(offset).to_string());
        send(self.center.0.http, "POST", &path, &headers, body.as_bytes()).await
    }
}

fn at(group: &str, number: u32, offset: u64) -> CommittedOffset {
    CommittedOffset {
        group: group.to_owned(),
        number,
        offset,
    }
}

fn store(offsets: Vec<CommittedOffset>) -> StoreOffsetsRequest {
    StoreOffsetsRequest {
        cluster: cluster(),
        name: "billing".to_owned(),
        offsets,
        expiry_ms: None,
    }
}

fn body(offset: u64) -> Value {
    json!({"offsets": [{"group": "orders", "shard": 0, "offset": offset}]})
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_offsets_are_read_back_and_have_a_lag_without_a_warning() {
    let mut rig = Rig::start().await;
    assert!(rig.stored(&["orders"]).await.is_empty());
    let request = store(vec![at("refunds", 0, 7), at("orders", 0, 50)]);
    rig.client.store_offsets(request).await.unwrap();
    assert_eq!(rig.post(&[], 42).await.status, 200);
    let all = [at("orders", 0, 42), at("refunds", 0, 7)];
    assert_eq!(rig.stored(&[]).await, all);
    assert_eq!(rig.stored(&["refunds", "refunds"]).await, all[1..]);
    let path = format!("{PATH}?group=orders");
    assert_eq!(rig.center.get(&path).await, body(42));

    let extent = ShardExtent {
        shard: Some(ShardId {
            group: 1,
            number: 0,
        }),
        end: 100,
        ..ShardExtent::default()
    };
    let report = ReportExtentsRequest {
        session: Some(rig.session.clone()),
        shards: vec![extent],
        found: Vec::new(),
    };
    rig.client.report_extents(report).await.unwrap();
    let view = rig
        .center
        .get("/main/groups/orders/consumers/billing")
        .await;
    assert_eq!(
        json!([view["lag"], view["external"], view["warning"]]),
        json!([58, true, null])
    );
    rig.center.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_batch_names_its_cause_and_stores_nothing() {
    let mut rig = Rig::start().await;
    let member = Consumer {
        cluster: cluster(),
        group: "refunds".to_owned(),
        name: "billing".to_owned(),
        incarnation: vec![1; 16].into(),
    };
    let join = ConsumeRequest {
        consumer: Some(member.clone()),
        ..ConsumeRequest::default()
    };
    rig.client.consume(join).await.unwrap();
    let beside_good = |bad| vec![at("orders", 0, 1), bad];
    let size = "a request must have 1 to 10,000 offsets";
    for (offsets, code, text) in [
        (Vec::new(), Code::InvalidArgument, size),
        (
            vec![at("orders", 0, 1); 10_001],
            Code::InvalidArgument,
            size,
        ),
        (
            beside_good(at("orders", 0, 2)),
            Code::InvalidArgument,
            "invalid: shard orders/0 is given twice",
        ),
        (
            beside_good(at("orders", 1, 2)),
            Code::NotFound,
            "there is no shard orders/1",
        ),
        (
            beside_good(at("gone", 0, 2)),
            Code::NotFound,
            "there is no group \"gone\"",
        ),
        (
            beside_good(at("refunds", 0, 2)),
            Code::FailedPrecondition,
            "waiting: consumer group \"billing\" has members in group \"refunds\"; stop them first",
        ),
    ] {
        let result = rig.client.store_offsets(store(offsets)).await;
        assert_eq!(error_of(result), not_applied(code, text));
    }
    assert!(rig.stored(&[]).await.is_empty());
    rig.client.leave_consumer_group(member).await.unwrap();
    let request = store(beside_good(at("refunds", 0, 2)));
    rig.client.store_offsets(request).await.unwrap();
    rig.center.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fenced_or_deposed_broker_stores_nothing() {
    let mut rig = Rig::start().await;
    let led = rig.center.get("/main/shards/refunds/0").await;
    let epoch = rig.session.epoch;
    let session = format!("placement-session: log/main/1/{epoch}");
    let shard = format!("placement-shard: refunds/0/{}", led["leader_epoch"]);
    let fence = [session.as_str(), shard.as_str()];
    assert_eq!(rig.post(&fence[..1], 4).await.status, 200);
    assert_eq!(rig.post(&fence, 5).await.status, 200);

    rig.center.done("DELETE", "/main/groups/refunds", "").await;
    assert_eq!(rig.post(&fence, 6).await.error_code(), "deposed");
    let malformed = rig.post(&["placement-session: garbage"], 6).await;
    assert_eq!(malformed.error_code(), "invalid_argument");
    let mut request = Request::new(store(vec![at("orders", 0, 6)]));
    let earlier = format!("log/main/1/{}", epoch - 1);
    request
        .metadata_mut()
        .insert("placement-session", earlier.parse().unwrap());
    let (code, ..) = error_of(rig.client.store_offsets(request).await);
    assert_eq!(code, Code::FailedPrecondition);
    assert_eq!(rig.stored(&[]).await, [at("orders", 0, 5)]);
    rig.center.stop().await;
}
