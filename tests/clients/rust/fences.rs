//! A deposed owner cannot overwrite what its successor has stored, by any path.

use anyhow::{Context, Result, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use harness::{Cluster, Server, client as raw};
use placement_client::broker::{Assignment, OwnedShard};
use placement_client::cluster::Rules;
use placement_client::{Client, Error};
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::request_op::Request::RequestPut;
use protocol::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RequestOp, TxnRequest,
};
use protocol::placement::v1::kv_service_client::KvServiceClient;
use protocol::placement::v1::{
    DeleteRequest, Operation, PipelineRequest, SetRequest, operation, operation_result,
};
use serde_json::json;
use tonic::Request;
use tonic::metadata::MetadataMap;

use super::brokers::name;
use super::scheduling::Worker;
use super::{DEADLINE, client};

const KEY: &str = "offset";
const GROUP: &str = "jobs%41";

#[derive(Clone, Copy, Debug)]
enum Path {
    Set,
    Delete,
    Pipeline,
    Put,
    Txn,
    DeleteRange,
    Revoke,
    Rest,
    Gateway,
}

const PATHS: [Path; 9] = {
    use Path::*;
    [
        Set,
        Delete,
        Pipeline,
        Put,
        Txn,
        DeleteRange,
        Revoke,
        Rest,
        Gateway,
    ]
};

type Headers<'a> = [(&'static str, &'a str)];

fn request<T>(headers: &Headers<'_>, message: T) -> Request<T> {
    let mut metadata = MetadataMap::new();
    for (name, value) in headers {
        metadata.append(*name, value.parse().expect("ASCII"));
    }
    Request::from_parts(metadata, Default::default(), message)
}

fn send_http(
    mut request: ureq::RequestBuilder<ureq::typestate::WithBody>,
    headers: &Headers<'_>,
    body: String,
) -> Result<()> {
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let mut response = request
        .config()
        .http_status_as_error(false)
        .build()
        .send(body)?;
    let text = response.body_mut().read_to_string()?;
    ensure!(response.status().is_success(), "{text}");
    Ok(())
}

/// Changes or deletes [`KEY`], which has `lease`.
async fn write(server: &Server, path: Path, headers: &Headers<'_>, lease: i64) -> Result<()> {
    let channel = raw::connect(&server.url()).await?;
    let mut native = KvServiceClient::new(channel.clone());
    let mut etcd = raw::over(channel.clone());
    let put = raw::put(KEY, "100");
    let set = SetRequest {
        key: KEY.into(),
        value: "100".into(),
        ..Default::default()
    };
    match path {
        Path::Set => drop(native.set(request(headers, set)).await?),
        Path::Put => drop(etcd.put(request(headers, put)).await?),
        Path::Delete => {
            let delete = DeleteRequest {
                key: KEY.into(),
                ..Default::default()
            };
            native.delete(request(headers, delete)).await?;
        }
        Path::DeleteRange => {
            let delete = DeleteRangeRequest {
                key: KEY.into(),
                ..Default::default()
            };
            etcd.delete_range(request(headers, delete)).await?;
        }
        Path::Txn => {
            let txn = TxnRequest {
                success: vec![RequestOp {
                    request: Some(RequestPut(put)),
                }],
                ..Default::default()
            };
            etcd.txn(request(headers, txn)).await?;
        }
        Path::Revoke => {
            LeaseClient::new(channel)
                .lease_revoke(request(headers, LeaseRevokeRequest { id: lease }))
                .await?;
        }
        Path::Pipeline => {
            let operations = vec![Operation {
                operation: Some(operation::Operation::Set(set)),
            }];
            let messages = tokio_stream::once(PipelineRequest { operations });
            let mut responses = native
                .pipeline(request(headers, messages))
                .await?
                .into_inner();
            let response = responses.message().await?.context("a response")?;
            if let Some(operation_result::Result::Error(error)) = &response.results[0].result {
                bail!("{error:?}");
            }
        }
        Path::Rest => send_http(
            ureq::put(format!("{}/v1/kv/{KEY}", server.http_url())),
            headers,
            "100".to_owned(),
        )?,
        Path::Gateway => {
            let body = json!({ "key": BASE64_STANDARD.encode(KEY) }).to_string();
            send_http(
                ureq::post(format!("{}/v3/kv/put", server.url())),
                headers,
                body,
            )?;
        }
    }
    Ok(())
}

/// Checks that every path is applied, or else that it is refused with this text and changes nothing.
async fn check_paths(server: &Server, headers: &Headers<'_>, refusal: Option<&str>) -> Result<()> {
    let channel = raw::connect(&server.url()).await?;
    let mut etcd = raw::over(channel.clone());
    for path in PATHS {
        let granted = LeaseClient::new(channel.clone())
            .lease_grant(LeaseGrantRequest { ttl: 600, id: 0 })
            .await?;
        let lease = granted.get_ref().id;
        etcd.put(PutRequest {
            lease,
            ..raw::put(KEY, "200")
        })
        .await?;
        let outcome = format!("{:?}", write(server, path, headers, lease).await);
        let stored = etcd.range(raw::get(KEY)).await?.into_inner().kvs;
        let is_kept = stored.iter().any(|item| item.value == "200");
        ensure!(
            is_kept == refusal.is_some() && outcome.contains(refusal.unwrap_or("Ok(")),
            "{path:?} with {headers:?}: {outcome}"
        );
    }
    Ok(())
}

fn fence<'a>(worker: &'a Worker, shard: &'a OwnedShard) -> [(&'static str, &'a str); 2] {
    [
        ("placement-session", worker.broker.session_fence()),
        ("placement-shard", shard.writer().shard_fence()),
    ]
}

async fn first_owner(client: &Client) -> Result<(Worker, OwnedShard)> {
    let mut worker = Worker::start(client, 1).await?;
    client
        .create_assignment_group(&name(), GROUP, 1, Rules::default())
        .await?;
    let shard = worker.started().await?;
    Ok((worker, shard))
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_owner_stores_offsets_under_its_fence() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    let (worker, shard) = first_owner(&client).await?;
    let by_broker = worker.broker.consumer_offsets("billing");
    by_broker.store([(GROUP, 0, 9)]).await?;
    let by_owner = shard.writer().consumer_offsets("billing");
    by_owner.store([(GROUP, 0, 5)]).await?;
    let earlier = worker.broker.shard_writer(GROUP, 0, 0);
    let deposed = earlier.consumer_offsets("billing");
    assert_eq!(deposed.store([(GROUP, 0, 7)]).await, Err(Error::Deposed));
    let stored = client.consumer_offsets(name(), "billing").all().await?;
    assert_eq!(stored[GROUP][&0], 5);
    assert_eq!(deposed.get([GROUP]).await?, stored);
    Ok(())
}

/// Before each check, the owner is deposed by a transfer or by a pause beyond its lease. Some transfers follow an
/// election in the center.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: make test-long"]
async fn no_offset_goes_back_in_200_changes_of_owner() -> Result<()> {
    const ROUNDS: u64 = 200;
    const ROUNDS_PER_FAULT: u64 = 10;
    let mut cluster = Cluster::three()?;
    let client = client(cluster.urls())?;
    let (mut old, mut lost) = first_owner(&client).await?;
    let mut new = Worker::start(&client, 2).await?;
    let ctl = cluster.ctl(&cluster.ids())?;
    ctl.run("cluster balance manual")?;
    for round in 0..ROUNDS {
        if round % ROUNDS_PER_FAULT == 1 {
            super::bounce_leader(&mut cluster, &client).await?;
        }
        let successor = new.broker.member().node;
        // Repeated pauses make a broker suspect.
        ctl.retry(&format!("broker uncordon {successor}"), DEADLINE)?;
        let transfer = match round % ROUNDS_PER_FAULT {
            0 => {
                old.broker.suspend_heartbeats(true);
                None
            }
            _ => Some(
                ctl.command(&format!("shard transfer {GROUP}/0 --to {successor}"))?
                    .stdout(std::process::Stdio::null())
                    .spawn()?,
            ),
        };
        ensure!(
            matches!(old.next().await?, Assignment::Stop(_)),
            "round {round}"
        );
        let held = new.started().await?;
        transfer.map(|mut child| child.wait()).transpose()?;
        old.broker.suspend_heartbeats(false);
        harness::wait::until_async("it serves again", DEADLINE, || old.broker.lease().holds())
            .await?;

        let server = cluster.member(1 + round % 3)?;
        check_paths(server, &fence(&new, &held), None).await?;
        check_paths(server, &fence(&old, &lost), Some("not applied")).await?;
        // With only the session, every path moves the offset back.
        check_paths(server, &fence(&old, &lost)[..1], None).await?;
        std::mem::swap(&mut old, &mut new);
        lost = held;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_path_ignores_a_stale_or_malformed_fence() -> Result<()> {
    let stale = ("placement-session", "test/one/1/1");
    let server = Server::center()?;
    check_paths(&server, &[stale], Some("was fenced")).await?;
    for malformed in [
        &[("placement-session", "garbage")][..],
        &[("placement-shard", "jobs/0/1")],
        &[stale, ("placement-shard", "jobs/0")],
        &[stale, ("placement-session", "test/one/2/2")],
    ] {
        check_paths(&server, malformed, Some("must be")).await?;
    }
    let (worker, shard) = first_owner(&client([server.url()])?).await?;
    let [session, _] = fence(&worker, &shard);
    let other = ("placement-shard", "other/0/1");
    check_paths(&server, &[session, other], Some("not applied")).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_session_fails_no_request_that_a_fence_does_not_cover() -> Result<()> {
    let server = Server::center()?;
    let headers = [("placement-session", "garbage")];
    let channel = raw::connect(&server.url()).await?;
    let mut etcd = raw::over(channel.clone());
    etcd.put(raw::put(KEY, "1")).await?;
    etcd.range(request(&headers, raw::get(KEY))).await?;
    etcd.txn(request(&headers, TxnRequest::default())).await?;
    let grant = LeaseGrantRequest { ttl: 600, id: 0 };
    LeaseClient::new(channel)
        .lease_grant(request(&headers, grant))
        .await?;
    let url = |path| format!("{}/v1/{path}", server.http_url());
    for path in ["kv/offset", "clusters", "members"] {
        ureq::get(url(path))
            .header("placement-session", "")
            .call()?;
    }
    let cluster = json!({ "kind": "test", "name": "one" }).to_string();
    send_http(
        ureq::post(url("clusters")).content_type("application/json"),
        &headers,
        cluster,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_are_fenced_in_a_cluster_of_any_name() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    for name in ["订单", "订单/100%41", "100%41"] {
        let cluster = placement_client::cluster::cluster("worker", name);
        let registration = placement_client::broker::Registration::new(cluster.clone(), 1)?;
        let mut worker = Worker::of(&client, &registration).await?;
        client
            .create_assignment_group(&cluster, "任务", 1, Rules::default())
            .await?;
        let shard = worker.started().await?;
        worker.broker.put(KEY, "1").await?;
        let writer = worker.broker.shard_writer("任务", 0, shard.epoch());
        writer.put(KEY, "2").await?;
        let [(_, session), (_, led)] = fence(&worker, &shard);
        let encoded = format!("/{session}")
            .replace('%', "%25")
            .replace("订单", "%E8%AE%A2%E5%8D%95");
        for session in [session, &encoded] {
            let mut put = server.ctl().command("kv put offset 3 --fenced")?;
            let output = put
                .env("PLACEMENT_SESSION", session)
                .env("PLACEMENT_SHARD_FENCE", led)
                .output()?;
            ensure!(output.status.success(), "{session}: {output:?}");
        }
        client.delete_group(&cluster, "任务").await?;
        ensure!(matches!(writer.put(KEY, "4").await, Err(Error::Deposed)));
    }
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn only_the_shard_fence_stops_a_deposed_owner() -> Result<()> {
        let config = "[placement]\nlease_ms = 60000".to_owned();
        let cluster = Cluster::start(harness::cluster::Plan {
            config,
            ..Default::default()
        })?;
        let client = client(cluster.urls())?;
        let (mut old, mut lost) = first_owner(&client).await?;
        let mut new = Worker::start(&client, 2).await?;
        let first = lost.clone();
        for id in cluster.ids() {
            let rules = Rules {
                require: vec![format!("rack=r{}", new.broker.member().node)],
                ..Rules::default()
            };
            client.set_rules(&name(), GROUP, rules).await?;
            let Assignment::Stop(stopping) = old.next().await? else {
                bail!("the shard starts twice");
            };
            stopping.writer().put(KEY, "its last offset").await?;
            drop(stopping);
            let held = new.started().await?;
            // In the second round, the same registration owns the shard again.
            assert_eq!(first.writer().put(KEY, "100").await, Err(Error::Deposed));
            ensure!(held.writer().delete(KEY).await?);

            let server = cluster.member(id)?;
            check_paths(server, &fence(&new, &held), None).await?;
            check_paths(server, &fence(&old, &lost), Some("not applied")).await?;
            check_paths(server, &fence(&old, &held), Some("not applied")).await?;
            check_paths(server, &fence(&old, &lost)[..1], None).await?;
            std::mem::swap(&mut old, &mut new);
            lost = held;
        }
        cluster.converged(&cluster.ids(), DEADLINE).map(drop)
    }
}
