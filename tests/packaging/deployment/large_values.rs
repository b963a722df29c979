//! Values near the highest request limit, on every path that a value takes through a cluster.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use harness::cluster::Plan;
use harness::{Cluster, Kind, Options, Server, binary, client, wait};
use placement_client::{Change, Watch, WatchEvent};
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{RequestOp, TxnRequest};
use tempfile::TempDir;
use tokio::time::timeout;

use super::host::succeed;

const LIMIT: usize = 12 << 20;
const DEADLINE: Duration = Duration::from_secs(120);
const LIMITS: &str = "[limits]\nrequest_bytes_max = '12MiB'\nrequest_timeout_ms = '2m'\n";

/// The longest value that leaves room for a short key.
fn value(fill: u8) -> Bytes {
    vec![fill; LIMIT - 100].into()
}

fn library(url: String) -> Result<placement_client::Client> {
    let options = placement_client::Options::new([url]);
    Ok(options.deadline(DEADLINE).client()?)
}

/// Enough for the largest value on a busy machine.
const TIMEOUT_FLAG: &str = "--timeout 120";

fn start(dir: Option<&TempDir>) -> Result<Server> {
    let options = Options {
        dir: dir.map(|dir| dir.path().to_owned()),
        config: LIMITS.to_owned(),
        ..Options::default()
    };
    Server::start(Kind::Center, options)
}

fn body(mut response: ureq::http::Response<ureq::Body>) -> Result<Vec<u8>> {
    Ok(response.body_mut().with_config().read_to_vec()?)
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn large_values_are_forwarded_replicated_watched_and_snapshotted() -> Result<()> {
        let mut cluster = Cluster::start(Plan {
            config: format!("{LIMITS}[raft]\nlog_retention_entries = 1\nelection_ms = '3s'"),
            ..Plan::default()
        })?;
        let leader = cluster.leader(DEADLINE)?;
        let [follower, absent] = cluster.others(leader)[..] else {
            bail!("three members have two followers");
        };
        let left_at = cluster.raft_status(absent)?.applied;
        cluster.kill(absent)?;

        let center = library(cluster.url(follower)?)?;
        let mut watcher = center.watch(Watch::key("a").with_previous()).await?;
        center.put("a", value(1)).await?;
        center.pipeline().put("a", value(2)).await?.await?;
        for (now, before) in [(value(1), None), (value(2), Some(value(1)))] {
            let WatchEvent::Changes { changes, .. } = timeout(DEADLINE, watcher.next()).await??
            else {
                bail!("nothing was compacted");
            };
            let [Change::Put { item, previous }] = &changes[..] else {
                bail!("expected one put");
            };
            ensure!(
                item.value == now && previous.as_ref().map(|item| &item.value) == before.as_ref()
            );
        }

        // The longest response that the leader sends back to a follower: four values.
        let mut requests = vec![Request::RequestRange(client::get("a")); 4];
        requests.push(Request::RequestPut(client::put("b", "small")));
        let operation = |request| RequestOp {
            request: Some(request),
        };
        let txn = TxnRequest {
            success: requests.into_iter().map(operation).collect(),
            ..TxnRequest::default()
        };
        let channel = tonic::transport::Endpoint::new(cluster.url(follower)?)?;
        let mut kv = client::over(channel.connect().await?).max_decoding_message_size(5 * LIMIT);
        let response = kv.txn(txn).await?.into_inner();
        ensure!(prost::Message::encoded_len(&response) > 4 * value(0).len());

        // The longest stored record: a replaced version of a key of zero bytes, each of which is escaped as two.
        for _ in 0..2 {
            center.put(value(0), "").await?;
        }
        // The log is truncated only after a flush, which takes 64 MiB of commands.
        for fill in 3..=5 {
            center.put("c", value(fill)).await?;
        }
        wait::until("log truncation", DEADLINE, || {
            let is_cut = |id| {
                cluster
                    .raft_status(id)
                    .is_ok_and(|it| it.first > left_at + 3)
            };
            (is_cut(leader) && is_cut(follower)).then_some(())
        })?;
        cluster.restart(absent)?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        let read = library(cluster.url(absent)?)?.get("a").await?;
        ensure!(read.context("the key exists")?.value == value(2));
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn large_values_pass_rest_gateway_cli_and_backup() -> Result<()> {
        let (server, dir) = (start(None)?, TempDir::new_in(binary::scratch()?)?);
        let rest = format!("{}/v1/kv/rest", server.http_url());
        ureq::put(&rest).send(&value(b'r')[..])?;
        let page = server
            .ctl()
            .command(TIMEOUT_FLAG)?
            .args(["api", "GET", "/v1/kv/rest"])
            .output()?;
        ensure!(
            page.stdout.len() > LIMIT - 100,
            "{}",
            String::from_utf8_lossy(&page.stderr)
        );

        let (key, encoded) = (STANDARD.encode("gateway"), STANDARD.encode(value(b'g')));
        let gateway = |path: &str| ureq::post(format!("{}/v3/kv/{path}", server.url()));
        gateway("put").send(format!(r#"{{"key":"{key}","value":"{encoded}"}}"#))?;
        let range = body(gateway("range").send(format!(r#"{{"key":"{key}"}}"#))?)?;
        let range: serde_json::Value = serde_json::from_slice(&range)?;
        ensure!(range["kvs"][0]["value"] == encoded);

        let file = dir.path().join("value");
        fs::write(&file, value(b'c'))?;
        succeed(
            server
                .ctl()
                .command(TIMEOUT_FLAG)?
                .args(["kv", "put", "ctl", "-"])
                .stdin(fs::File::open(&file)?),
        )?;
        let read = succeed(
            server
                .ctl()
                .command(TIMEOUT_FLAG)?
                .args(["kv", "get", "ctl"]),
        )?;
        ensure!(read.trim_end().as_bytes() == value(b'c'));

        let refused = library(server.url())?.put("over", vec![0; LIMIT]).await;
        ensure!(refused.is_err_and(|error| error.to_string().contains("too large")));

        let backup = dir.path().join("backup");
        succeed(
            server
                .ctl()
                .command(TIMEOUT_FLAG)?
                .args(["snapshot", "save"])
                .arg(&backup),
        )?;
        let mut restore = server.ctl().command(TIMEOUT_FLAG)?;
        restore.args(["snapshot", "restore", "--cluster-name=test", "--data-path"]);
        succeed(restore.arg(dir.path().join("data")).arg(&backup))?;
        let restored = start(Some(&dir))?;
        for (key, fill) in [("rest", b'r'), ("gateway", b'g'), ("ctl", b'c')] {
            let url = format!("{}/v1/kv/{key}?raw=true", restored.http_url());
            ensure!(body(ureq::get(url).call()?)? == value(fill), "{key}");
        }
        Ok(())
    }
}
