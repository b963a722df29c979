//! No released member drops a deadline, a label or a filter.

use anyhow::{Result, ensure};
use harness::{Cluster, client, cluster};
use protocol::placement::v1::kv_service_client::KvServiceClient;
use protocol::placement::v1::operation::Operation as Kind;
use protocol::placement::v1::operation_result::Result as Answer;
use protocol::placement::v1::{
    Label, Operation, PipelineRequest, PutRequest, SearchRequest, put_request,
};
use tonic::Code;

use super::{RELEASED_FORMAT, make_leader, old_server, wait_until_restart_is_safe};
use crate::format::directory_format;
use crate::pinned::agent;

fn put() -> PutRequest {
    PutRequest {
        key: "session".into(),
        labels: [("user".to_owned(), "ann".to_owned())].into(),
        deadline: Some(put_request::Deadline::ExpireAfterMs(3_600_000)),
        ..PutRequest::default()
    }
}

/// Every way to send the put to one member fails.
async fn ensure_refused(cluster: &Cluster, id: u64, is_old: bool) -> Result<()> {
    let mut keys = KvServiceClient::new(client::connect(&cluster.url(id)?).await?);
    let refusal = keys.put(put()).await.expect_err("a member is old");
    ensure!(
        (refusal.code() == Code::Unimplemented) == is_old,
        "{refusal}"
    );
    ensure!(
        is_old || refusal.message().contains("must read data format 6"),
        "{refusal}"
    );

    let operations = vec![Operation {
        operation: Some(Kind::Put(put())),
    }];
    let mut responses = keys
        .pipeline(futures::stream::iter([PipelineRequest { operations }]))
        .await?
        .into_inner();
    let response = responses.message().await?.unwrap_or_default();
    ensure!(
        matches!(response.results[0].result, Some(Answer::Error(_))),
        "{response:?}"
    );

    let url = cluster.member(id)?.http_url();
    let sent = agent()
        .put(format!("{url}/v1/kv/session?expire_after=1h"))
        .send("");
    ensure!(!sent.is_ok_and(|response| response.status().is_success()));
    if is_old {
        let label = Some(Label {
            name: "due".to_owned(),
            value: "true".to_owned(),
        });
        ensure!(
            keys.search(SearchRequest {
                label,
                ..SearchRequest::default()
            })
            .await
            .is_err()
        );
        ensure!(
            cluster
                .get_json(id, "/v1/kv?label=due=true")
                .ok()
                .is_none_or(|page| page["items"].is_null())
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a released server: make upgrade-test"]
async fn labels_and_deadlines_are_refused_until_every_member_is_upgraded() -> Result<()> {
    let mut cluster = Cluster::start(cluster::Plan {
        program: Some(old_server()?),
        ..cluster::Plan::default()
    })?;
    for upgraded in cluster.ids() {
        make_leader(&cluster, (upgraded - 1).max(1))?;
        for id in cluster.ids() {
            ensure_refused(&cluster, id, id >= upgraded).await?;
        }
        wait_until_restart_is_safe(&cluster, upgraded)?;
        cluster.stop(upgraded)?;
        cluster.member_mut(upgraded)?.set_program(None);
        cluster.restart(upgraded)?;
    }
    wait_until_restart_is_safe(&cluster, 1)?;
    let found = client::kv(&cluster.url(1)?)
        .await?
        .range(client::get("session"))
        .await?;
    ensure!(found.get_ref().kvs.is_empty());
    assert_eq!(
        directory_format(&cluster.member(1)?.data())?,
        RELEASED_FORMAT
    );
    KvServiceClient::new(client::connect(&cluster.url(1)?).await?)
        .put(put())
        .await?;
    assert_eq!(
        cluster.get_json(2, "/v1/kv/session")?["labels"]["user"],
        "ann"
    );
    assert_eq!(directory_format(&cluster.member(2)?.data())?, 6);
    Ok(())
}
