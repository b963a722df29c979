//! A center of the release with logins, brokers and consumers is upgraded without a failed request.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::cluster::{Plan, TOKEN};
use harness::process::Process;
use harness::{Cluster, Ctl, binary, ports, wait};
use placement_client::cluster::cluster as named;
use placement_client::{Client, Options, Tls};
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::time::timeout;

use super::old_server;
use crate::pinned::DEADLINE;

/// The rounds of the load after each step.
const ROUNDS: u64 = 50;
const PASSWORD: &str = "secret";

/// The flags with which a program logs in as `user`.
fn login(user: &str, has_tls: bool) -> Vec<String> {
    let flags = if has_tls {
        format!(
            "--cacert=certs/client-ca.crt --cert=certs/client-{user}.crt --key=certs/client-{user}.key"
        )
    } else {
        format!("--user={user} --password-file=password")
    };
    flags.split(' ').map(str::to_owned).collect()
}

/// Creates the users `root`, `fleet` for the brokers and `ann` for the load. Returns the client of `root`.
fn restrict(cluster: &mut Cluster, directory: &TempDir, has_tls: bool) -> Result<Ctl> {
    let ctl = cluster.ctl(&cluster.ids())?.in_directory(directory);
    fs::write(directory.path().join("password"), PASSWORD)?;
    ctl.run("cert init")?;
    for user in ["root", "fleet", "ann"] {
        ctl.until_ok(&format!("user add {user} --new-password-file password"))?;
        ctl.run(&format!("cert issue client {user}"))?;
    }
    let mut lines = vec![
        "user grant root root",
        "role add broker",
        "user grant fleet broker",
        "role add app",
    ];
    lines.extend([
        "role grant app readwrite --prefix app/",
        "user grant ann app",
    ]);
    if has_tls {
        lines.extend([
            "role grant-cluster broker broker tiny:main",
            "role grant-cluster app consume tiny:main",
        ]);
        lines.push("cluster close tiny:main");
    }
    for line in lines.into_iter().chain(["access restrict"]) {
        ctl.run(line)?;
    }
    for id in cluster.ids().into_iter().filter(|_| has_tls) {
        ctl.run(&format!("cert issue member {id}"))?;
        let file = |name: String| directory.path().join("certs").join(name);
        let (cert, key) = (
            file(format!("node-{id}.crt")),
            file(format!("node-{id}.key")),
        );
        let (authority, list) = (file("client-ca.crt".into()), file("client-ca.crl".into()));
        let config = format!(
            "[tls]\ncert = {cert:?}\nkey = {key:?}\nclient_ca = {authority:?}\nclient_crl = {list:?}"
        );
        cluster.member_mut(id)?.set_config(config);
        cluster.restart(id)?;
    }
    Ok(ctl.flags(login("root", has_tls)))
}

/// Writes a key, appends a record at whichever broker leads, and commits an offset, until a step fails.
async fn load(client: Client, brokers: Vec<u16>, rounds: watch::Sender<u64>) -> Result<()> {
    let mut consumer = client
        .consume(named("tiny", "main"), "orders", "billing")
        .await?;
    while !rounds.is_closed() {
        client
            .put("app/key", "value")
            .await
            .context("write a key")?;
        let append = |port| {
            let request = ureq::post(format!("http://127.0.0.1:{port}/orders?shard=0"));
            let mut response = request
                .config()
                .max_redirects(0)
                .build()
                .send("record")
                .ok()?;
            response.body_mut().read_json::<serde_json::Value>().ok()?["offset"].as_u64()
        };
        let offset = tokio::task::block_in_place(|| brokers.iter().find_map(append))
            .context("append a record")?;
        consumer.poll().await?[0]
            .commit(offset + 1)
            .await
            .context("commit")?;
        rounds.send_modify(|count| *count += 1);
    }
    Ok(())
}

async fn upgrade(token: &'static str, has_tls: bool) -> Result<()> {
    let directory = TempDir::new_in(binary::scratch()?)?;
    let mut cluster = Cluster::start(Plan {
        program: Some(old_server()?),
        token,
        ..Plan::default()
    })?;
    let root = restrict(&mut cluster, &directory, has_tls)?;
    let members = cluster
        .ids()
        .into_iter()
        .map(|id| Ok(cluster.member(id)?.endpoint()));
    let endpoints = members.collect::<Result<Vec<_>>>()?;

    let released =
        std::env::var_os("OLD_BROKER").context("OLD_BROKER must name the release's tiny_broker")?;
    let (mut brokers, mut listeners) = (Vec::new(), Vec::new());
    for node in 1..=3 {
        let [listen, replication] = ports::several()?;
        let flags = format!(
            "--node {node} --data {node} --listen 127.0.0.1:{listen} --replication 127.0.0.1:{replication} --center {}",
            endpoints.join(",")
        );
        let mut command = Command::new(&released);
        command
            .args(flags.split(' '))
            .args(login("fleet", has_tls))
            .current_dir(&directory);
        brokers.push(Process::spawn(
            "a broker",
            command,
            &directory.path().join(format!("{node}.out")),
        )?);
        listeners.push(listen);
    }
    for line in [
        "group create orders --shards 1",
        "cluster balance manual",
        "cluster health --check",
    ] {
        root.retry(line, DEADLINE)?;
    }
    wait::until("a leader", DEADLINE, || {
        let mut urls = listeners
            .iter()
            .map(|port| format!("http://127.0.0.1:{port}/orders/0"));
        urls.all(|url| ureq::get(url).call().is_ok()).then_some(())
    })?;

    let file = |name: &str| directory.path().join(format!("certs/client-{name}"));
    let options = Options::new(endpoints).deadline(DEADLINE);
    let options = if has_tls {
        options.tls(Tls::from_files(
            &file("ca.crt"),
            Some((&file("ann.crt"), &file("ann.key"))),
        )?)
    } else {
        options.user("ann", PASSWORD)
    };
    let (sender, mut rounds) = watch::channel(0);
    let loading = tokio::spawn(load(options.client()?, listeners, sender));
    for id in cluster.ids() {
        root.until_ok(&format!("member check {id}"))?;
        ensure!(cluster.stop(id)?.success());
        cluster.member_mut(id)?.set_program(None);
        cluster.restart(id)?;
        for leader in cluster.ids() {
            root.until_ok(&format!("leader transfer --to {leader}"))?;
            let wanted = *rounds.borrow() + ROUNDS;
            if timeout(DEADLINE, rounds.wait_for(|count| *count >= wanted))
                .await?
                .is_err()
            {
                return loading.await?;
            }
        }
    }
    println!("{} rounds", *rounds.borrow());
    drop(rounds);
    loading.await??;
    for broker in &brokers {
        assert_eq!(
            broker.printed().matches("registered, epoch").count(),
            1,
            "{}",
            broker.printed()
        );
    }
    let findings = root.outcome("doctor")?.1;
    assert_eq!(
        findings.contains("The first token"),
        token.is_empty(),
        "{findings}"
    );
    assert_eq!(findings.contains("open clusters"), !has_tls, "{findings}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a released server: make upgrade-test"]
async fn members_without_a_token_keep_serving_an_open_cluster() -> Result<()> {
    upgrade("", false).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a released server: make upgrade-test"]
async fn members_with_certificates_keep_serving_a_closed_cluster() -> Result<()> {
    upgrade(TOKEN, true).await
}
