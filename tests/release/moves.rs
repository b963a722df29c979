//! A released load plan continues. The test acts as its brokers, which outlive an upgrade of the center.

use std::time::Duration;

use anyhow::{Context, Result};
use harness::{client, wait};
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::scheduling_service_client::SchedulingServiceClient;
use protocol::placement::v1::{
    ClusterName, GroupLoad, HeartbeatRequest, IsrMember, ReportIsrRequest, ReportLoadRequest,
    ReportReplicaRequest, Resources, Session, ShardId,
};
use serde_json::json;
use tonic::transport::Channel;

use crate::fixture::{Fixture, GRPC};
use crate::fleets::{get, wait_for};
use crate::format::reaches_base_format;
use crate::pinned::{DEADLINE, V0_3};
use crate::stored::replay;

const SOURCE: u32 = 1;
const TARGET: u32 = 2;
const GROUP: u32 = 1;
const SHARD_BYTES: u64 = 100_000_000;
const DISK_BYTES: u64 = 10 * SHARD_BYTES;
const REPORT_INTERVAL: Duration = Duration::from_millis(200);

fn stored_session(node: u32) -> Result<Session> {
    let broker = get(&format!("store:load/nodes/{node}")).context("a broker")?;
    Ok(Session {
        cluster: Some(ClusterName {
            kind: "store".to_owned(),
            name: "load".to_owned(),
        }),
        node,
        epoch: broker["epoch"].as_u64().context("its epoch")?,
    })
}

fn member(node: u32) -> Result<IsrMember> {
    let epoch = stored_session(node)?.epoch;
    Ok(IsrMember { node, epoch })
}

/// Reports a broker's load, that its followers have caught up, and that it has acted on every change.
async fn report(channel: &Channel, node: u32) -> Result<()> {
    let mut placement = PlacementServiceClient::new(channel.clone());
    let session = Some(stored_session(node)?);
    let list = get("store:load/shards").context("the shards")?;
    let mut load = GroupLoad {
        group: GROUP,
        ..GroupLoad::default()
    };
    for (number, shard) in (0..).zip(list["shards"].as_array().context("a list")?) {
        if shard["leader"] != node {
            continue;
        }
        load.numbers.push(number);
        load.disk_bytes.push(SHARD_BYTES);
        let id = ShardId {
            group: GROUP,
            number,
        };
        let leader_epoch = shard["leader_epoch"].as_u64().context("an epoch")?;
        if shard["learners"] == json!([TARGET]) {
            let caught_up = ReportReplicaRequest {
                leader: session.clone(),
                shard: Some(id),
                leader_epoch,
                replica: Some(member(TARGET)?),
            };
            let promoted = placement.report_replica(caught_up).await?.into_inner();
            let in_sync = ReportIsrRequest {
                leader: session.clone(),
                shard: Some(id),
                leader_epoch,
                shard_epoch: promoted.shard_epoch,
                isr: vec![member(SOURCE)?, member(TARGET)?],
                ..Default::default()
            };
            placement.report_isr(in_sync).await?;
        }
    }
    let heartbeat = HeartbeatRequest {
        session: session.clone(),
        applied_revision: u64::MAX,
        ..HeartbeatRequest::default()
    };
    let responses = placement.heartbeat(tokio_stream::once(heartbeat)).await?;
    responses.into_inner().message().await?;
    let load = ReportLoadRequest {
        session,
        capacity: Some(Resources {
            disk_bytes: DISK_BYTES,
            ..Resources::default()
        }),
        disk_used_bytes: load.disk_bytes.iter().sum(),
        groups: vec![load],
        partial: false,
        ..Default::default()
    };
    SchedulingServiceClient::new(channel.clone())
        .report_load(load)
        .await?;
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn released_move_and_load_plan_finish() -> Result<()> {
        let mut fixture = Fixture::unpack(V0_3, "moving.tar.gz")?;
        fixture.start("")?;
        replay(V0_3, "answers-moving.txt")?;
        wait_for("store:load/load", "/nodes/0/watermark", json!("high"))?;

        let channel = client::connect(&format!("http://{GRPC}")).await?;
        let reporting = async {
            while get("store:load/plans/1").context("the plan")?["state"] != "done" {
                report(&channel, SOURCE).await?;
                report(&channel, TARGET).await?;
                wait::rest(REPORT_INTERVAL).await;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(DEADLINE, reporting)
            .await
            .context("finish the plan")??;
        for index in 0..3 {
            wait_for(
                "store:load/operators",
                &format!("/operators/{index}/state"),
                json!("done"),
            )?;
            wait_for(
                "store:load/shards",
                &format!("/shards/{index}/replicas"),
                json!([TARGET]),
            )?;
        }
        wait_for("store:load/load", "/nodes/0/watermark", json!("none"))?;
        reaches_base_format(&fixture.directory.path().join("data"))
    }
}
