//! Alarms that are activated and cleared by RPC.

use anyhow::Result;
use harness::etcdctl::Etcdctl;
use harness::{Cluster, Kind, Options, Server, client, wait};
use protocol::etcdserverpb::AlarmType::{Corrupt, Nospace};
use protocol::etcdserverpb::alarm_request::AlarmAction::{Activate, Deactivate};
use protocol::etcdserverpb::watch_client::WatchClient;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::{WatchCreateRequest, WatchRequest};

use super::helpers::*;

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_alarm_transfers_leadership_and_ends_watches() -> Result<()> {
    let cluster = Cluster::three()?;
    let corrupt = cluster.leader(DEADLINE)?;
    let other = cluster.member(cluster.others(corrupt)[0])?;
    let create = WatchCreateRequest {
        key: "key/0000".into(),
        ..WatchCreateRequest::default()
    };
    let request_union = Some(RequestUnion::CreateRequest(create));
    let mut watch = WatchClient::new(client::connect(&cluster.url(corrupt)?).await?);
    let requests = tokio_stream::once(WatchRequest { request_union });
    let mut events = watch.watch(requests).await?.into_inner();
    assert!(
        events
            .message()
            .await?
            .is_some_and(|response| response.created)
    );

    alarm(other, Activate, corrupt, Corrupt).await?;
    wait::until("another leader", DEADLINE, || {
        cluster
            .leader(DEADLINE)
            .ok()
            .filter(|leader| *leader != corrupt)
    })?;
    put(other, 0..1).await?;
    assert!(is_corrupt(&events.message().await.map_err(Into::into)));
    assert!(is_corrupt(&values(cluster.member(corrupt)?).await));

    alarm(cluster.member(corrupt)?, Deactivate, corrupt, Corrupt).await?;
    await_check(cluster.member(corrupt)?, 200)?;
    assert_keys(cluster.member(corrupt)?, 1).await
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn alarms_match_etcd_and_survive_restart() -> Result<()> {
        for kind in [Kind::Etcd, Kind::Center] {
            let mut server = Server::start(kind, Options::default())?;
            let etcdctl = Etcdctl::new(&server.endpoint())?;
            put(&server, 0..1).await?;
            for _ in 0..2 {
                assert_eq!(alarm(&server, Activate, 0, Nospace).await?, [(0, Nospace)]);
            }
            server.respawn()?;
            let health = wait::until("/health to answer", DEADLINE, || probe(&server, "/health"))?;
            assert_eq!(health.0, 503, "{kind:?}");
            await_alarms(&server, &[(0, Nospace)]).await?;
            let refused = put(&server, 1..2).await.expect_err("the store is full");
            assert!(
                refused.to_string().contains("database space exceeded"),
                "{refused}"
            );
            assert_keys(&server, 1).await?;
            assert!(etcdctl.run(&["alarm", "disarm"], "")?.status.success());
            put(&server, 1..2).await?;

            assert_eq!(alarm(&server, Activate, 0, Corrupt).await?, [(0, Corrupt)]);
            assert!(is_corrupt(&put(&server, 2..3).await), "{kind:?}");
            assert_eq!(
                alarm(&server, Deactivate, 0, Corrupt).await?,
                [(0, Corrupt)]
            );
            assert_eq!(alarm(&server, Deactivate, 0, Corrupt).await?, []);
            assert_keys(&server, 2).await?;
        }
        Ok(())
    }
}
