//! kube-apiserver, with the storage features that it enables only for a recent etcd.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::process::Process;
use harness::{Cluster, Ctl, binary, client, cluster, ports};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{await_start, eventually, installed, kill_leader, output};

const TOKEN: &str = "a-token-for-tests-only";
const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

struct ApiServer {
    process: Process,
    port: u16,
    directory: TempDir,
}

impl ApiServer {
    fn start(cluster: &Cluster) -> Result<ApiServer> {
        let directory = TempDir::new_in(binary::scratch()?)?;
        let path = directory.path();
        fs::write(
            path.join("tokens"),
            format!("{TOKEN},admin,1,system:masters"),
        )?;
        let mut issue = Ctl::default().command("cert init --dir")?;
        // Any private key can sign service account tokens.
        output(issue.arg(path))?;
        let [port] = ports::several()?;
        let mut command = Command::new(installed("bin/kube-apiserver")?);
        command.current_dir(path).args([
            &format!("--etcd-servers={}", cluster.urls().join(",")),
            &format!("--secure-port={port}"),
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--cert-dir=serving",
            "--token-auth-file=tokens",
            "--authorization-mode=RBAC",
            "--service-cluster-ip-range=10.0.0.0/24",
            "--service-account-issuer=https://127.0.0.1",
            "--service-account-key-file=client-ca.crt",
            "--service-account-signing-key-file=client-ca.key",
            "--etcd-compaction-interval=10s",
        ]);
        let process = Process::spawn("kube-apiserver", command, &path.join("output"))?;
        Ok(ApiServer {
            process,
            port,
            directory,
        })
    }

    fn kubectl(&self) -> Result<Command> {
        let mut command = Command::new(installed("bin/kubectl")?);
        command.env("HOME", self.directory.path());
        command.env_remove("KUBECONFIG").args([
            &format!("--server=https://127.0.0.1:{}", self.port),
            &format!("--token={TOKEN}"),
            "--insecure-skip-tls-verify",
        ]);
        Ok(command)
    }

    fn run(&self, arguments: &[&str]) -> Result<String> {
        output(self.kubectl()?.arg("--request-timeout=30s").args(arguments))
    }

    fn get(&self, path: &str) -> Result<String> {
        self.run(&["get", "--raw", path])
    }

    /// Creates a ConfigMap. An attempt with an unknown outcome may have created it already.
    async fn create(&self, name: &str) -> Result<()> {
        eventually(async || {
            let created = self.run(&["create", "configmap", name]);
            created.or_else(|_| self.get(&format!("{CONFIG_MAPS}/{name}")))
        })
        .await
        .map(drop)
    }

    /// Consistent lists of ConfigMaps that the watch cache served without falling back to the store.
    fn cached_reads(&self) -> Result<u64> {
        let labels = ["fallback=\"false\"", "\"configmaps\"", "success=\"true\""];
        let metrics = self.get("/metrics")?;
        let line = metrics.lines().find(|line| {
            line.starts_with("apiserver_watch_cache_consistent_read_total")
                && labels.iter().all(|label| line.contains(label))
        });
        let count = line.and_then(|line| line.rsplit(' ').next());
        Ok(count.map_or(Ok(0), str::parse)?)
    }

    /// Checks that a consistent list from the cache and a streaming list both hold exactly `names`.
    fn check_lists(&self, names: &[&str]) -> Result<()> {
        // A write of another resource: the cache can only catch up with it through a progress request.
        self.run(&[
            "annotate",
            "--overwrite",
            "namespace/default",
            &format!("checked={}", names.len()),
        ])?;
        let before = self.cached_reads()?;
        let list: Value = serde_json::from_str(&self.get(CONFIG_MAPS)?)?;
        let items = list["items"].as_array().context("items")?.iter();
        let listed: Vec<&Value> = items.map(|item| &item["metadata"]["name"]).collect();
        ensure!(listed == names, "listed {listed:?}");
        ensure!(self.cached_reads()? > before, "not read from the cache");

        let stream = self.get(&format!(
            "{CONFIG_MAPS}?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan\
             &allowWatchBookmarks=true&timeoutSeconds=4"
        ))?;
        let end = stream
            .lines()
            .position(|line| line.contains("k8s.io/initial-events-end"));
        ensure!(end == Some(names.len()), "streamed {stream}");
        println!("{names:?}: listed consistently from the cache, and as a stream");
        Ok(())
    }
}

#[tokio::test]
#[ignore = "needs kube-apiserver: make compat-test"]
async fn kube_apiserver_keeps_storage_features_across_failover() -> Result<()> {
    let mut cluster = Cluster::three()?;
    let mut api = ApiServer::start(&cluster)?;
    await_start(&mut api.process, "Serving securely").await?;
    eventually(async || api.get("/readyz")).await?;
    api.create("a").await?;
    api.check_lists(&["a"])?;
    let mut command = api.kubectl()?;
    command.args(["get", "configmaps", "--watch", "--output=name"]);
    let watch = Process::spawn("kubectl", command, &api.directory.path().join("watch"))?;
    let has_seen = async |expected: &str| {
        eventually(async || {
            ensure!(watch.printed() == expected, "watched {}", watch.printed());
            Ok(())
        })
        .await
    };
    has_seen("configmap/a\n").await?;

    let killed = kill_leader(&mut cluster).await?;
    api.create("b").await?;
    api.check_lists(&["a", "b"])?;
    cluster.restart(killed)?;
    api.create("c").await?;
    api.check_lists(&["a", "b", "c"])?;
    has_seen("configmap/a\nconfigmap/b\nconfigmap/c\n").await?;
    eventually(async || api.get("/readyz")).await?;
    let log = api.process.printed();
    let disabled = log
        .lines()
        .find(|line| line.contains("is not supported by"));
    ensure!(disabled.is_none(), "{disabled:?}");
    Ok(())
}

/// The cache is filled with a page of 10,000 objects, for which there is no flag.
#[tokio::test]
#[ignore = "needs kube-apiserver: make compat-test"]
async fn kube_apiserver_caches_hundreds_of_megabytes_of_secrets() -> Result<()> {
    let cluster = Cluster::start(cluster::Plan {
        size: 1,
        ..cluster::Plan::default()
    })?;
    let mut kv = client::kv(&cluster.url(1)?).await?;
    let data = "AAAA".repeat(25_000);
    for number in 0..2800 {
        let secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": { "namespace": "default", "name": format!("s{number}") },
            "data": { "value": data },
        });
        let key = format!("/registry/secrets/default/s{number}");
        kv.put(client::put(key, secret.to_string())).await?;
    }
    let mut api = ApiServer::start(&cluster)?;
    await_start(&mut api.process, "Serving securely").await?;
    eventually(async || {
        let is_filled = api.get("/metrics")?.lines().any(|line| {
            line.starts_with("apiserver_watch_cache_initializations_total")
                && line.contains("\"secrets\"")
        });
        ensure!(is_filled, "the cache of secrets is not filled");
        Ok(())
    })
    .await
}
