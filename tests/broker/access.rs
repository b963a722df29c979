//! A broker that has lost its right to the cluster, among brokers with TLS, logins and a closed cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::process::Signal;
use harness::{Ctl, Kind, Server, binary, ports, wait};
use placement_broker::{Broker, Bytes, Error, FileLog, Options, Running, ShardId};
use placement_client::Tls;
use placement_client::broker::Registration;
use placement_client::cluster::{NodeState, cluster};
use tempfile::TempDir;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::DEADLINE;

/// The broker that leads `orders/0`.
const LEADER: u32 = 1;
/// The only broker of the user `ann`.
const ANNS: u32 = 3;
const PASSWORD: &str = "secret";
/// A call with this request is never answered.
const ENDLESS: &str = "endless";

struct Rig {
    _running: Vec<Running>,
    brokers: BTreeMap<u32, Broker>,
    orders: ShardId,
    /// Logged in as `root`.
    ctl: Ctl,
    has_endless_call: Arc<Notify>,
    server: Server,
    directory: TempDir,
}

/// A center with TLS, whose users `fleet` and `ann` may run brokers in the closed cluster `log:main`.
pub(super) fn start_center(directory: &TempDir) -> Result<(Server, Ctl)> {
    start_center_with(directory, false)
}

/// With `has_certificates`, each user has a certificate, and needs it.
fn start_center_with(directory: &TempDir, has_certificates: bool) -> Result<(Server, Ctl)> {
    let file = |name| directory.path().join(name);
    for line in ["cert init", "cert issue member 1"] {
        Ctl::default().in_directory(directory).run(line)?;
    }
    std::fs::write(file("password"), PASSWORD)?;
    std::fs::write(file("other-password"), "other")?;
    let (cert, key) = (file("certs/node-1.crt"), file("certs/node-1.key"));
    let mut config = format!("[tls]\ncert = {cert:?}\nkey = {key:?}");
    let mut flags = vec!["--cacert", "certs/client-ca.crt"];
    if has_certificates {
        for user in ["root", "fleet", "ann"] {
            Ctl::default()
                .in_directory(directory)
                .run(&format!("cert issue client {user}"))?;
        }
        let (authority, list) = (file("certs/client-ca.crt"), file("certs/client-ca.crl"));
        config += &format!("\nclient_ca = {authority:?}\nclient_crl = {list:?}");
        flags.extend([
            "--cert=certs/client-root.crt",
            "--key=certs/client-root.key",
        ]);
    }
    let options = harness::Options {
        config,
        ..Default::default()
    };
    let server = Server::start(Kind::Center, options)?;
    let ctl = server.ctl().in_directory(directory);
    let ctl = ctl.flags(flags);
    for user in ["root", "fleet", "ann"] {
        ctl.until_ok(&format!("user add {user} --new-password-file password"))?;
    }
    for line in [
        "user grant root root",
        "role add brokers",
        "role grant-cluster brokers broker log:main",
        "user grant fleet brokers",
        "user grant ann brokers",
        "cluster close log:main",
        "access restrict",
    ] {
        ctl.run(line)?;
    }
    let login = ["--user", "root", "--password-file", "password"];
    Ok((server, ctl.flags(login)))
}

impl Rig {
    async fn start() -> Result<Rig> {
        Rig::start_with(false).await
    }

    async fn start_with(has_certificates: bool) -> Result<Rig> {
        let directory = TempDir::new_in(binary::scratch()?)?;
        let (server, ctl) = start_center_with(&directory, has_certificates)?;
        let file = |name: &str| directory.path().join(format!("certs/client-{name}"));
        let has_endless_call = Arc::new(Notify::new());
        let (mut brokers, mut running) = (BTreeMap::new(), Vec::new());
        for (node, port) in (1..).zip(ports::several::<3>()?) {
            let user = if node == ANNS { "ann" } else { "fleet" };
            let center = placement_client::Options::new([server.endpoint()]);
            let (cert, key) = (file(&format!("{user}.crt")), file(&format!("{user}.key")));
            let tls = Tls::from_files(&file("ca.crt"), has_certificates.then_some((&cert, &key)))?;
            let center = center.tls(tls).user(user, PASSWORD).client()?;
            let address = format!("127.0.0.1:{port}");
            let registration = Registration::new(cluster("log", "main"), node)?.address(&address);
            let arrived = Arc::clone(&has_endless_call);
            let options = Options::new(registration, directory.path().join(node.to_string()))
                .replication(&address)
                .on_call(move |_, _, request: Bytes| {
                    let arrived = Arc::clone(&arrived);
                    async move {
                        if request == ENDLESS {
                            arrived.notify_one();
                            std::future::pending::<()>().await;
                        }
                        Ok(request)
                    }
                });
            let (broker, run) = Broker::start(center, options, FileLog::open).await?;
            timeout(DEADLINE, broker.lease_held()).await?;
            brokers.insert(node, broker);
            running.push(run);
        }
        ctl.run("cluster balance manual")?;
        ctl.until_ok("group create orders --shards 1")?;
        let is_led = |broker: &Broker| {
            let view = broker.view();
            let layout = view.layout();
            let shard = layout.locate("orders", b"");
            shard.is_some_and(|shard| shard.leader == LEADER)
        };
        wait::until_async("the leader", DEADLINE, || {
            let _ = ctl.output(&format!("shard transfer orders/0 --to {LEADER}"));
            brokers.values().all(is_led)
        })
        .await?;
        let rig = Rig {
            orders: brokers[&LEADER].shard("orders", 0)?,
            _running: running,
            brokers,
            ctl,
            has_endless_call,
            server,
            directory,
        };
        rig.expect_access().await?;
        Ok(rig)
    }

    /// Changes Ann's password, which leaves her broker fenced and without news from the center.
    async fn fence(&self) -> Result<String> {
        let line = "user password ann --new-password-file other-password";
        let printed = self.ctl.run(line)?;
        let mut view = self.brokers[&LEADER].view();
        let fenced = view.wait_for(|layout| layout.nodes[&ANNS].state() == NodeState::Fenced);
        drop(timeout(DEADLINE, fenced).await??);
        Ok(printed)
    }

    /// How many records the broker `node` has received from leaders.
    async fn replicated(&self, node: u32) -> Result<u64> {
        let page = self.brokers[&node].metrics().await;
        let prefix = "placement_broker_records_total{flow=\"replicated\"} ";
        let sample = page.lines().find_map(|line| line.strip_prefix(prefix));
        Ok(sample.with_context(|| page.clone())?.parse()?)
    }

    async fn append(&self, broker: u32) -> Result<u64, Error> {
        let anywhere = self.brokers[&broker].anywhere(DEADLINE);
        anywhere.append(self.orders, vec!["record".into()]).await
    }

    /// Waits until Ann's broker gets a new record, and has it write and read at the leader.
    async fn expect_access(&self) -> Result<()> {
        let before = self.replicated(ANNS).await?;
        let offset = self.append(ANNS).await?;
        let anywhere = self.brokers[&ANNS].anywhere(DEADLINE);
        ensure!(anywhere.read(self.orders, offset, 1).await?.records.len() == 1);
        let replicating = async {
            while self.replicated(ANNS).await? == before {
                wait::back_off().await;
            }
            anyhow::Ok(())
        };
        timeout(DEADLINE, replicating).await?
    }

    /// Begins a call from Ann's broker that lasts as long as its connection.
    async fn open_call(&self) -> Result<JoinHandle<Result<Bytes, Error>>> {
        let broker = self.brokers[&ANNS].clone();
        let call = tokio::spawn(async move { broker.call(LEADER, ENDLESS).await });
        timeout(DEADLINE, self.has_endless_call.notified()).await?;
        Ok(call)
    }

    /// Waits for the end of an open `call`, and checks that Ann's broker is then refused and gets nothing.
    async fn expect_lockout(&self, call: JoinHandle<Result<Bytes, Error>>) -> Result<()> {
        const RECORDS: u64 = 20;
        let ended = timeout(DEADLINE, call).await;
        ensure!(ended.context("the open call goes on")??.is_err());
        let anywhere = self.brokers[&ANNS].anywhere(Duration::ZERO);
        let read = anywhere.read(self.orders, 0, 1).await;
        ensure!(read.is_err(), "{read:?}");
        let deleted = anywhere.delete_before(self.orders, 1).await;
        ensure!(deleted.is_err(), "{deleted:?}");
        let called = self.brokers[&LEADER].call(ANNS, "confidential").await;
        ensure!(matches!(called, Err(Error::Unavailable(_))), "{called:?}");

        let before = self.replicated(ANNS).await?;
        for _ in 0..RECORDS {
            self.append(LEADER).await?;
        }
        assert_eq!(self.replicated(ANNS).await?, before);
        assert_eq!(self.brokers[&LEADER].committed(self.orders).await?.start, 0);
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn broker_of_a_deleted_user_is_refused_and_keeps_its_replicas() -> Result<()> {
    let rig = Rig::start().await?;
    let call = rig.open_call().await?;
    rig.ctl.run("user delete ann --yes")?;
    rig.expect_lockout(call).await?;
    let view = rig.brokers[&LEADER].view();
    ensure!(view.layout().shards[&rig.orders].replicas.contains(&ANNS));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn broker_with_a_revoked_certificate_is_refused_until_it_has_a_new_one() -> Result<()> {
    let mut rig = Rig::start_with(true).await?;
    let call = rig.open_call().await?;
    rig.ctl.run("cert revoke certs/client-ann.crt")?;
    rig.server.process().signal(Signal::Hangup)?;
    rig.expect_lockout(call).await?;
    for file in ["client-ann.crt", "client-ann.key"] {
        std::fs::remove_file(rig.directory.path().join("certs").join(file))?;
    }
    rig.ctl.run("cert issue client ann")?;
    rig.expect_access().await
}

#[tokio::test(flavor = "multi_thread")]
async fn other_local_users_and_mere_readers_cannot_get_at_the_records() -> Result<()> {
    let rig = Rig::start().await?;
    let mut find = std::process::Command::new("find");
    let found = find
        .arg(rig.directory.path().join("1"))
        .args(["-type", "f", "-size", "+0", "-perm", "/o=rwx"])
        .output()?;
    ensure!(
        found.status.success() && found.stdout.is_empty(),
        "{found:?}"
    );

    for line in [
        "user add reader --new-password-file password",
        "role add readers",
        "role grant-cluster readers read log:main",
        "user grant reader readers",
    ] {
        rig.ctl.run(line)?;
    }
    let tls = Tls::from_files(&rig.directory.path().join("certs/client-ca.crt"), None)?;
    for (user, sees) in [("fleet", true), ("reader", false)] {
        let options = placement_client::Options::new([rig.server.endpoint()]);
        let client = options.tls(tls.clone()).user(user, PASSWORD).client()?;
        let mut view = client.follow(cluster("log", "main"));
        drop(timeout(DEADLINE, view.changed()).await??);
        assert_eq!(
            !view.layout().nodes[&LEADER].incarnation.is_empty(),
            sees,
            "{user}"
        );
    }
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn fenced_broker_has_access_while_its_user_has() -> Result<()> {
        let rig = Rig::start().await?;
        rig.fence().await?;
        rig.expect_access().await?;
        let call = rig.open_call().await?;
        rig.ctl.run("user revoke ann brokers")?;
        rig.expect_lockout(call).await?;
        rig.ctl.run("user grant ann brokers")?;
        rig.expect_access().await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn forced_removal_ends_the_streams_of_a_broker_that_does_not_hear_of_it() -> Result<()> {
        let rig = Rig::start().await?;
        let after_password = rig.fence().await?;
        let call = rig.open_call().await?;
        rig.ctl.run("broker remove 3 --force --yes")?;
        rig.expect_lockout(call).await?;
        ensure!(
            after_password.contains("broker remove ID --force"),
            after_password
        );
        Ok(())
    }
}
