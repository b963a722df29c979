//! TLS end to end: certificates from `placement-ctl cert`, etcdctl, peer TLS, certificate reloads under load, and
//! half-open handshakes.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::etcdctl::Etcdctl;
use harness::process::Signal;
use harness::server::Kind;
use harness::usage::Usage;
use harness::{Cluster, Ctl, Options, Server, binary, client, wait};
use protocol::WatchResponse;
use protocol::etcdserverpb::watch_client::WatchClient;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::{WatchCreateRequest, WatchRequest};
use tempfile::TempDir;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

const DEADLINE: Duration = Duration::from_secs(60);

/// The CAs, a certificate for member 1, and a client certificate.
pub(super) struct Certificates(TempDir);

impl Certificates {
    pub(super) fn new() -> Result<Certificates> {
        let certificates = Certificates(TempDir::new_in(binary::scratch()?)?);
        certificates.cert(&["init"])?;
        certificates.cert(&["issue", "member", "1"])?;
        certificates.cert(&["issue", "client", "alice"])?;
        Ok(certificates)
    }

    pub(super) fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    fn text(&self, file: &str) -> String {
        self.path(file).display().to_string()
    }

    /// Runs `placement-ctl cert`, inserting `--dir` after the subcommand.
    pub(super) fn cert(&self, arguments: &[&str]) -> Result<()> {
        let mut command = Ctl::default().command("cert")?;
        let directory = self.0.path().display().to_string();
        command.args([arguments[0], "--dir", &directory]);
        let output = command.args(&arguments[1..]).output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }

    /// The configuration that puts the peer port of each member under TLS.
    pub(super) fn peer_ports(&self) -> String {
        format!(
            "[tls]\npeer_cert = {:?}\npeer_key = {:?}\npeer_ca = {:?}\npeer_crl = {:?}\n",
            self.path("node-{id}-peer.crt"),
            self.path("node-{id}-peer.key"),
            self.path("peer-ca.crt"),
            self.path("peer-ca.crl"),
        )
    }

    /// TLS configuration for a member's client ports.
    fn client_ports(&self) -> String {
        format!(
            "[tls]\ncert = {:?}\nkey = {:?}\nclient_ca = {:?}\nclient_crl = {:?}\n",
            self.path("node-1.crt"),
            self.path("node-1.key"),
            self.path("client-ca.crt"),
            self.path("client-ca.crl"),
        )
    }

    fn flags(&self, client: Option<&str>) -> Vec<String> {
        let mut flags = vec![format!("--cacert={}", self.text("client-ca.crt"))];
        if let Some(stem) = client.map(|client| self.text(client)) {
            flags.extend([format!("--cert={stem}.crt"), format!("--key={stem}.key")]);
        }
        flags
    }

    async fn connect(&self, endpoint: &str) -> Result<Channel> {
        self.connect_as("client-alice", endpoint).await
    }

    async fn connect_as(&self, client: &str, endpoint: &str) -> Result<Channel> {
        let read = |file: &str| fs::read(self.path(file));
        let own = |kind: &str| read(&format!("{client}.{kind}"));
        let identity = Identity::from_pem(own("crt")?, own("key")?);
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(read("client-ca.crt")?))
            .identity(identity);
        let endpoint = Endpoint::from_shared(format!("https://{endpoint}"))?;
        let endpoint = endpoint.timeout(client::CALL_TIMEOUT).tls_config(tls)?;
        endpoint.connect().await.context("connect with TLS")
    }
}

fn start(config: String) -> Result<Server> {
    let options = Options {
        config,
        ..Options::default()
    };
    Server::start(Kind::Center, options)
}

#[test]
fn list_that_is_appended_to_an_older_one_counts() -> Result<()> {
    let certificates = Certificates::new()?;
    certificates.cert(&["issue", "client", "mallory"])?;
    let file = certificates.path("client-ca.crl");
    let old = fs::read(&file)?;
    certificates.cert(&["revoke", &certificates.text("client-mallory.crt")])?;
    fs::write(&file, [old, fs::read(&file)?].concat())?;
    let server = start(certificates.client_ports())?;
    let put = |client| {
        server
            .ctl()
            .flags(certificates.flags(Some(client)))
            .run("kv put color blue")
    };
    put("client-alice")?;
    ensure!(
        put("client-mallory").is_err(),
        "the revoked client has written"
    );
    Ok(())
}

/// Opens a watch that lasts as long as its connection.
async fn watch(channel: &Channel) -> Result<Streaming<WatchResponse>> {
    let create = WatchCreateRequest {
        key: "color".into(),
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    let requests = tokio_stream::once(request).chain(tokio_stream::pending());
    let watching = WatchClient::new(channel.clone()).watch(requests).await?;
    let mut responses = watching.into_inner();
    let created = responses.message().await?.context("a response")?;
    ensure!(created.created, "{created:?}");
    Ok(responses)
}

#[tokio::test(flavor = "multi_thread")]
async fn revoking_certificate_closes_its_connections() -> Result<()> {
    let certificates = Certificates::new()?;
    certificates.cert(&["issue", "client", "mallory"])?;
    let mut server = start(certificates.client_ports())?;
    let endpoint = server.endpoint();
    let alice = certificates.connect(&endpoint).await?;
    let mallory = certificates.connect_as("client-mallory", &endpoint);
    let mallory = mallory.await?;
    let (mut hers, mut his) = (watch(&alice).await?, watch(&mallory).await?);
    certificates.cert(&["revoke", &certificates.text("client-mallory.crt")])?;
    server.process().signal(Signal::Hangup)?;
    let ended = timeout(DEADLINE, his.message()).await?;
    ensure!(!matches!(ended, Ok(Some(_))), "it goes on: {ended:?}");
    client::over(alice)
        .put(client::put("color", "blue"))
        .await?;
    let response = timeout(DEADLINE, hers.message()).await??;
    ensure!(
        response.is_some_and(|response| response.events.len() == 1),
        "alice"
    );
    Ok(())
}

#[test]
fn certificate_authenticates_user_by_common_name() -> Result<()> {
    let certificates = Certificates::new()?;
    for name in ["root", "mallory"] {
        certificates.cert(&["issue", "client", name])?;
    }
    let server = start(certificates.client_ports())?;
    let (alice, root) = ("client-alice", "client-root");
    let steps = [
        (alice, "user add root --no-password", true),
        (alice, "user grant root root", true),
        (alice, "role add app", true),
        (alice, "role grant app readwrite --prefix app/", true),
        (alice, "user add alice --no-password", true),
        (alice, "user grant alice app", true),
        (alice, "access restrict", true),
        (alice, "kv put app/color blue", true),
        (alice, "kv get app/color", true),
        (alice, "kv put color blue", false),
        (alice, "kv get color", false),
        // These use the HTTP port.
        (alice, "member list", true),
        (alice, "user list", false),
        // A valid certificate without a matching user.
        ("client-mallory", "kv get app/color", false),
        ("client-mallory", "member list", false),
        (root, "kv put color blue", true),
        (root, "user list", true),
        (root, "user revoke alice app", true),
        (alice, "kv get app/color", false),
    ];
    for (client, line, is_allowed) in steps {
        let arguments: Vec<&str> = line.split(' ').collect();
        let output = server
            .ctl()
            .flags(certificates.flags(Some(client)))
            .with_args(&arguments)
            .output()?;
        let is_right = output.status.success() == is_allowed;
        ensure!(is_right, "{client}: {line}: {output:?}");
    }
    Ok(())
}

/// Number of certificate reloads.
const CHANGES: usize = 100;

/// Puts until stopped, on one connection or on a new one per request. Returns the number of puts.
async fn put_until(
    stop: CancellationToken,
    certificates: Arc<Certificates>,
    endpoint: String,
    reuse_connection: bool,
) -> Result<usize> {
    let mut channel = certificates.connect(&endpoint).await?;
    let mut count = 0;
    while !stop.is_cancelled() {
        if !reuse_connection {
            channel = certificates.connect(&endpoint).await?;
        }
        let put = client::put("color", "blue");
        client::over(channel.clone()).put(put).await?;
        count += 1;
    }
    Ok(count)
}

fn swap(one: &Path, other: &Path) -> Result<()> {
    let aside = other.with_extension("aside");
    fs::rename(one, &aside)?;
    fs::rename(other, one)?;
    fs::rename(aside, other)?;
    Ok(())
}

fn renewals(server: &Server) -> usize {
    server
        .everything_logged()
        .matches("certificates: reloaded")
        .count()
}

/// Default number of half-open handshakes; `SUITE_HALF_OPEN` overrides it.
const HALF_OPEN: usize = 2000;

/// Server memory budget for them.
const HALF_OPEN_BYTES_MAX: u64 = 100 << 20;

/// The start of a 512-byte ClientHello.
const HALF_A_HELLO: [u8; 9] = [22, 3, 1, 2, 0, 1, 0, 1, 252];

/// The highest latency of `writes` puts.
async fn slowest(kv: &mut client::Kv, writes: usize) -> Result<Duration> {
    let mut slowest = Duration::ZERO;
    for _ in 0..writes {
        let start = Instant::now();
        kv.put(client::put("color", "blue")).await?;
        slowest = slowest.max(start.elapsed());
    }
    Ok(slowest)
}

/// Retains so little log that a joining member needs a snapshot.
const SHORT_LOG: &str = "[raft]\nlog_retention_entries = 1\n[storage]\nwrite_buffer_mib = 1";

mod slow {
    use super::*;

    #[test]
    fn invalid_certificates_are_rejected_on_both_ports() -> Result<()> {
        let certificates = Certificates::new()?;
        certificates.cert(&["issue", "client", "mallory"])?;
        let other = Certificates::new()?;
        let mut server = start(certificates.client_ports())?;
        let put = ["kv", "put", "color", "blue"];
        let members = ["member", "list"];
        let is_served = |client: Option<&str>| -> Result<[bool; 2]> {
            let answered = |arguments: &[&str]| {
                server
                    .ctl()
                    .flags(certificates.flags(client))
                    .with_args(arguments)
                    .output()
            };
            Ok([
                answered(&put)?.status.success(),
                answered(&members)?.status.success(),
            ])
        };
        ensure!(is_served(Some("client-alice"))? == [true, true], "alice");
        ensure!(
            is_served(Some("client-mallory"))? == [true, true],
            "mallory, so far"
        );
        ensure!(is_served(None)? == [false, false], "no certificate");
        // The right name, signed by another CA.
        for kind in ["crt", "key"] {
            let stolen = certificates.path(&format!("stranger.{kind}"));
            fs::copy(other.path(&format!("client-alice.{kind}")), stolen)?;
        }
        ensure!(
            is_served(Some("stranger"))? == [false, false],
            "a foreign CA"
        );
        certificates.cert(&["revoke", &certificates.text("client-mallory.crt")])?;
        server.process().signal(Signal::Hangup)?;
        let taken = || {
            server
                .everything_logged()
                .contains("certificates: reloaded")
        };
        wait::until("the new list", DEADLINE, || taken().then_some(()))?;
        let is_served = |client: &str| -> Result<[bool; 2]> {
            let answered = |arguments: &[&str]| {
                server
                    .ctl()
                    .flags(certificates.flags(Some(client)))
                    .with_args(arguments)
                    .output()
            };
            Ok([
                answered(&put)?.status.success(),
                answered(&members)?.status.success(),
            ])
        };
        ensure!(
            is_served("client-mallory")? == [false, false],
            "mallory was revoked"
        );
        ensure!(is_served("client-alice")? == [true, true], "alice was not");
        Ok(())
    }

    #[test]
    fn etcdctl_connects_with_client_certificate() -> Result<()> {
        let certificates = Certificates::new()?;
        let server = start(certificates.client_ports())?;
        let endpoint = format!("https://{}", server.endpoint());
        let etcdctl = Etcdctl::new(&endpoint)?;
        let cacert = format!("--cacert={}", certificates.text("client-ca.crt"));
        let cert = format!("--cert={}", certificates.text("client-alice.crt"));
        let key = format!("--key={}", certificates.text("client-alice.key"));
        let trusted = |arguments: &[&str]| {
            let all = [&[cacert.as_str(), &cert, &key], arguments].concat();
            etcdctl.run(&all, "")
        };
        for (arguments, expected) in [
            (&["put", "color", "blue"][..], "OK"),
            (&["get", "color"], "blue"),
            (&["lease", "grant", "60"], "granted"),
            (&["member", "list"], "https://"),
            (&["endpoint", "status"], "https://"),
        ] {
            let output = trusted(arguments)?;
            let text = String::from_utf8_lossy(&output.stdout);
            ensure!(text.contains(expected), "{arguments:?}: {output:?}");
        }
        let anonymous = etcdctl.run(&[&cacert, "get", "color"], "")?;
        ensure!(!anonymous.status.success(), "{anonymous:?}");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn certificate_reload_under_load_fails_no_request() -> Result<()> {
        let certificates = Arc::new(Certificates::new()?);
        // Alternate between two server certificates.
        let other = TempDir::new_in(binary::scratch()?)?;
        for file in [
            "node-1.crt",
            "node-1.key",
            "node-1-peer.crt",
            "node-1-peer.key",
        ] {
            fs::rename(certificates.path(file), other.path().join(file))?;
        }
        certificates.cert(&["issue", "member", "1"])?;
        let mut server = start(certificates.client_ports())?;
        let stop = CancellationToken::new();
        let [staying, coming] = [true, false].map(|reuse_connection| {
            let (stop, certificates) = (stop.clone(), Arc::clone(&certificates));
            tokio::spawn(put_until(
                stop,
                certificates,
                server.endpoint(),
                reuse_connection,
            ))
        });
        for change in 1..=CHANGES {
            for file in ["node-1.crt", "node-1.key"] {
                swap(&certificates.path(file), &other.path().join(file))?;
            }
            server.process().signal(Signal::Hangup)?;
            let taken = || renewals(&server) >= change;
            wait::until_async("the new certificate", DEADLINE, taken).await?;
        }
        stop.cancel();
        let (stayed, came) = (staying.await??, coming.await??);
        println!("{CHANGES} changes, {stayed} requests on one connection, {came} on one each");
        ensure!(stayed > 0 && came > 0, "{stayed} and {came}");
        ensure!(server.stop()?.success(), "it stops well");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn peer_tls_supports_elections_replication_and_joins() -> Result<()> {
        let certificates = Certificates::new()?;
        for id in ["2", "3", "4"] {
            certificates.cert(&["issue", "member", id])?;
        }
        let config = format!("{}{SHORT_LOG}", certificates.peer_ports());
        let mut cluster = Cluster::start(Plan {
            config,
            ..Plan::default()
        })?;
        let first = cluster.leader(DEADLINE)?;
        let mut kv = client::kv(&cluster.url(first)?).await?;
        let value = vec![b'x'; 64 * 1024];
        let mut written = 0;
        while cluster.raft_status(first)?.first < 100 {
            ensure!(written < 20_000, "the log is never cut");
            kv.put(client::put(format!("key/{written}"), value.clone()))
                .await?;
            written += 1;
        }
        cluster.join(4, cluster.others(first)[0])?;
        ensure!(
            cluster.raft_status(4)?.first > 1,
            "it came without a snapshot"
        );
        cluster.kill(first)?;
        let second = cluster.leader_among(&cluster.others(first), DEADLINE)?;
        let mut kv = client::kv(&cluster.url(second)?).await?;
        kv.put(client::put("after", "x")).await?;
        cluster.restart(first)?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        // The peer port reveals nothing to a client without a member certificate.
        let plain = TcpStream::connect(("127.0.0.1", cluster.member(second)?.peer_port()))?;
        plain.set_read_timeout(Some(DEADLINE))?;
        (&plain).write_all(&[0; 64])?;
        let mut received = Vec::new();
        // A close and a reset are both fine.
        let _ = (&plain).take(1024).read_to_end(&mut received);
        ensure!(
            received.len() < 16,
            "an unauthenticated peer received {received:?}"
        );
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn peer_tls_works_through_slow_tunnels() -> Result<()> {
        let certificates = Certificates::new()?;
        for id in ["2", "3"] {
            certificates.cert(&["issue", "member", id])?;
        }
        crate::center::cluster::links::serves_through_slow_tunnels(certificates.peer_ports()).await
    }

    #[test]
    fn doctor_finds_a_revocation_list_that_reached_only_one_member() -> Result<()> {
        const WARNING: &str = "the peer lists differ between";
        let certificates = Certificates::new()?;
        let listed = Instant::now();
        let distribute = |id: u64| {
            let own = certificates.path(&format!("peer-ca-{id}.crl"));
            fs::copy(certificates.path("peer-ca.crl"), own).map(drop)
        };
        for id in ["2", "3", "4"] {
            certificates.cert(&["issue", "member", id])?;
        }
        (1..=3).try_for_each(distribute)?;
        let cluster = Cluster::start(Plan {
            config: certificates.peer_ports().replace(".crl", "-{id}.crl"),
            ..Plan::default()
        })?;
        let doctor = || {
            let output = cluster.ctl(&[1])?.output("--timeout 30 doctor")?;
            anyhow::Ok(String::from_utf8(output.stdout)?)
        };
        let report = doctor()?;
        ensure!(!report.contains(WARNING), "{report}");
        // The times in a list are whole seconds.
        wait::until("the next second", DEADLINE, || {
            (listed.elapsed().as_secs() > 0).then_some(())
        })?;
        certificates.cert(&["revoke", &certificates.text("node-4-peer.crt")])?;
        distribute(1)?;
        wait::until("a warning", DEADLINE, || {
            doctor().ok()?.contains(WARNING).then_some(())
        })?;
        (2..=3).try_for_each(distribute)?;
        wait::until("the end of the warning", DEADLINE, || {
            (!doctor().ok()?.contains(WARNING)).then_some(())
        })
    }
}

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn half_open_handshakes_are_cheap_and_block_no_client() -> Result<()> {
        let number = std::env::var("SUITE_HALF_OPEN").ok();
        let number = number.map_or(Ok(HALF_OPEN), |number| number.parse())?;
        let certificates = Certificates::new()?;
        let server = start(certificates.client_ports())?;
        let endpoint = server.endpoint();
        let mut kv = client::over(certificates.connect(&endpoint).await?);
        let baseline = slowest(&mut kv, 500).await?;
        let before = Usage::of(server.pid())?.resident_bytes;
        let address = endpoint.clone();
        let opening = tokio::task::spawn_blocking(move || -> Result<Vec<TcpStream>> {
            let open = |index: usize| {
                let mut stream = TcpStream::connect(&address)?;
                // Half of them send nothing. The server may drop some during the write.
                if index.is_multiple_of(2) {
                    let _ = stream.write_all(&HALF_A_HELLO);
                }
                Ok(stream)
            };
            (0..number).map(open).collect()
        });
        let (mut disturbed, mut connected, mut peak) = (baseline, Duration::ZERO, before);
        while !opening.is_finished() {
            disturbed = disturbed.max(slowest(&mut kv, 20).await?);
            let begin = Instant::now();
            let mut newcomer = client::over(certificates.connect(&endpoint).await?);
            newcomer.put(client::put("newcomer", "x")).await?;
            connected = connected.max(begin.elapsed());
            peak = peak.max(Usage::of(server.pid())?.resident_bytes);
        }
        let half_open = opening.await??;
        peak = peak.max(Usage::of(server.pid())?.resident_bytes);
        println!(
            "{} half-open handshakes: {} KiB more, slowest write {disturbed:?} (before: {baseline:?}), slowest new \
         client {connected:?}",
            half_open.len(),
            (peak - before) / 1024
        );
        ensure!(
            peak - before < HALF_OPEN_BYTES_MAX,
            "{before} became {peak}"
        );
        Ok(())
    }
}
