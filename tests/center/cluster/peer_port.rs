//! The peer port as operators and standard gRPC clients see it.

use anyhow::{Result, ensure};
use harness::{Cluster, client, wait};
use protocol::placement::peer::v1::Batch;
use protocol::placement::peer::v1::peer_client::PeerClient;
use tonic::Code;

use super::helpers::DEADLINE;

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn members_use_grpc_and_refuse_callers_without_the_token() -> Result<()> {
        let mut cluster = Cluster::three()?;
        for id in cluster.ids() {
            wait::until("two gRPC links", DEADLINE, || {
                let status = cluster.get_json(id, "/v1/status").ok()?;
                let version = &status["versions"]["placement_center"];
                let links = status["links"].as_array()?.iter();
                let grpc =
                    links.filter(|link| link["protocol"] == "grpc" && link["version"] == *version);
                (grpc.count() == 2).then_some(())
            })?;
        }
        let url = format!("http://127.0.0.1:{}", cluster.member(1)?.peer_port());
        let mut peer = PeerClient::new(client::connect(&url).await?);
        let refused = peer.raft(tokio_stream::once(Batch::default())).await.err();
        let code = refused.as_ref().map(tonic::Status::code);
        ensure!(code == Some(Code::Unauthenticated), "{refused:?}");

        cluster.stop(3)?;
        let mut ctl = cluster.ctl(&[1])?.command("status --all")?;
        let mut table = String::new();
        let shown = wait::until("the links in the table", DEADLINE, || {
            table = String::from_utf8(ctl.output().ok()?.stdout).ok()?;
            (table.contains("2:grpc,3:down") && table.contains("1:grpc,3:down")).then_some(())
        });
        ensure!(shown.is_ok(), "{table}");
        Ok(())
    }
}
