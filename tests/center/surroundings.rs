//! A member's surroundings: unread output, systemd, certificates near their end, and settings that are meant for etcd.

use std::fs;
use std::io::Write;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram, UnixStream};
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::server::{Options, center_command};
use harness::{Cluster, Ctl, Kind, Server, client, launch, wait};
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseLeasesRequest};

const DEADLINE: Duration = Duration::from_secs(60);

/// Killed when dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn with_config(config: &str) -> Result<Server> {
    let options = Options {
        config: config.to_owned(),
        ..Options::default()
    };
    Server::start(Kind::Center, options)
}

fn page(server: &Server, path: &str) -> Result<String> {
    let agent = ureq::Agent::config_builder().timeout_global(Some(Duration::from_secs(10)));
    let mut response = agent
        .build()
        .new_agent()
        .get(format!("{}{path}", server.http_url()))
        .call()?;
    Ok(response.body_mut().read_to_string()?)
}

fn logs(server: &Server, text: &str) -> Result<()> {
    wait::until(text, DEADLINE, || {
        server.everything_logged().contains(text).then_some(())
    })
}

fn doctor(server: &Server) -> Result<String> {
    let ctl = Ctl::default().http(server.http_endpoint());
    Ok(String::from_utf8(
        ctl.output("--timeout 30 doctor")?.stdout,
    )?)
}

#[test]
fn systemd_is_notified_once_the_member_serves() -> Result<()> {
    let mut server = Server::center()?;
    server.stop()?;
    let name = format!("placement-center-notify-{}", std::process::id());
    let directory = tempfile::Builder::new().prefix(&name).tempdir()?;
    let path = directory.path().join("socket");
    for (variable, address) in [
        (
            path.display().to_string(),
            SocketAddr::from_pathname(&path)?,
        ),
        (format!("@{name}"), SocketAddr::from_abstract_name(&name)?),
    ] {
        let socket = UnixDatagram::bind_addr(&address)?;
        socket.set_read_timeout(Some(DEADLINE))?;
        let mut command = center_command(&server.config_file())?;
        let _member = Running(command.env("NOTIFY_SOCKET", variable).spawn()?);
        let mut message = [0; 256];
        while !message.starts_with(b"READY=1\nSTATUS=serving") {
            socket.recv(&mut message)?;
        }
        page(&server, "/readyz")?;
    }
    Ok(())
}

#[test]
fn ca_that_expires_before_the_certificate_is_reported() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let shell = "set -e
        key='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
        openssl req -x509 $key -days 2 -subj /CN=short -keyout ca.key -out ca.crt
        openssl req -x509 $key -days 300 -subj /CN=node-1 -keyout node.key -out node.crt -CA ca.crt -CAkey ca.key \
            -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:node-1";
    let made = Command::new("sh")
        .args(["-c", shell])
        .current_dir(&directory)
        .output()?;
    ensure!(made.status.success(), "{made:?}");
    let at = directory.path().display();
    let server = with_config(&format!(
        "[tls]\npeer_cert = '{at}/node.crt'\npeer_key = '{at}/node.key'\npeer_ca = '{at}/ca.crt'"
    ))?;
    let series = r#"placement_tls_ca_expiry_timestamp_seconds{ports="peer",subject="CN=short"}"#;
    ensure!(
        page(&server, "/metrics")?.contains(series),
        "no metric for the CA"
    );
    logs(&server, "peer CA certificate \"CN=short\": expires in 4")?;
    let report = doctor(&server)?;
    let warns = |line: &str| line.starts_with("WARNING") && line.contains("CN=short");
    ensure!(report.lines().any(warns), "{report}");
    Ok(())
}

#[test]
fn settings_of_etcd_are_named_with_their_equivalents() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let run = |arguments: &str, variable: &str, code, expected: &str| {
        let mut command = launch::command()?;
        command
            .arg("--check-config")
            .args(arguments.split_whitespace());
        let output = command
            .envs(variable.split_once('='))
            .current_dir(&directory)
            .output()?;
        let is_named = String::from_utf8_lossy(&output.stderr).contains(expected);
        ensure!(
            output.status.code() == Some(code) && is_named,
            "{arguments} {variable}: {output:?}"
        );
        Ok(())
    };
    let yaml = "# etcd\nname: 'one'\nclient-transport-security:\n  cert-file: a.crt\n";
    fs::write(directory.path().join("etcd.conf.yml"), yaml)?;
    fs::write(
        directory.path().join("default"),
        "ETCD_DATA_DIR=\"/var/lib/etcd\"\n",
    )?;
    run("--conf etcd.conf.yml", "", 2, "cert-file: `tls.cert`")?;
    run("--conf default", "", 2, "ETCD_DATA_DIR: `data_path`")?;
    run(
        "--auto-compaction-retention 1",
        "",
        2,
        "auto_compaction_period_ms",
    )?;
    run(
        "--experimental-corrupt-check-time=1h",
        "",
        2,
        "corruption_check_interval_ms",
    )?;
    run(
        "",
        "ETCD_INITIAL_CLUSTER=a=https://a:2380",
        2,
        "ETCD_INITIAL_CLUSTER: `nodes`",
    )?;
    run("", "ETCD_QUOTA_BACKEND_BYTES=1", 0, "storage.quota_mib")?;
    run(
        "--storage-auto-compaction-period-ms 1",
        "",
        0,
        "the unit is milliseconds",
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_are_listed_by_expiry() -> Result<()> {
    let server = Server::center()?;
    let mut leases = LeaseClient::new(client::connect(&server.url()).await?);
    let mut granted = Vec::new();
    for id in (1..=10).rev() {
        leases
            .lease_grant(LeaseGrantRequest { ttl: 600, id })
            .await?;
        granted.push(id);
    }
    leases
        .lease_grant(LeaseGrantRequest { ttl: 100, id: 11 })
        .await?;
    granted.insert(0, 11);
    let listed = leases
        .lease_leases(LeaseLeasesRequest {})
        .await?
        .into_inner()
        .leases;
    ensure!(
        listed.iter().map(|lease| lease.id).eq(granted),
        "{listed:?}"
    );
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn member_serves_and_stops_while_its_output_is_not_read() -> Result<()> {
        // The short period is logged as a warning, to standard error.
        let mut server = with_config(
            "[storage]\nauto_compaction_period_ms = 5000\nquota_mib = 1\ncompact_before_quota = false",
        )?;
        server.stop()?;
        let (mut full, _unread) = UnixStream::pair()?;
        full.set_nonblocking(true)?;
        ensure!(full.write_all(&vec![0; 16 << 20]).is_err());
        full.set_nonblocking(false)?;
        let mut command = center_command(&server.config_file())?;
        command.stdout(std::os::fd::OwnedFd::from(full.try_clone()?));
        let mut member = Running(command.stderr(std::os::fd::OwnedFd::from(full)).spawn()?);
        wait::until("readiness", DEADLINE, || page(&server, "/readyz").ok())?;
        client::kv(&server.url())
            .await?
            .put(client::put("key", "value"))
            .await?;
        ensure!(page(&server, "/metrics")?.contains("placement_log_lines_lost_total"));
        Command::new("kill")
            .arg(member.0.id().to_string())
            .status()?;
        let status = wait::until("the exit", DEADLINE, || member.0.try_wait().ok()?)?;
        ensure!(status.success(), "{status}");
        Ok(())
    }

    #[test]
    fn systemd_can_start_stopped_members_in_turn() -> Result<()> {
        let mut cluster = Cluster::three()?;
        for id in cluster.ids() {
            cluster.kill(id)?;
        }
        let directory = tempfile::tempdir()?;
        let start = |id: u64| {
            let path = directory.path().join(id.to_string());
            let socket = UnixDatagram::bind(&path)?;
            socket.set_nonblocking(true)?;
            let mut command = center_command(&cluster.member(id)?.config_file())?;
            let member = Running(command.env("NOTIFY_SOCKET", path).spawn()?);
            wait::until(&format!("READY=1 from member {id}"), DEADLINE, || {
                let mut message = [0; 256];
                socket.recv(&mut message).ok()?;
                message.starts_with(b"READY=1").then_some(())
            })?;
            anyhow::Ok(member)
        };
        let _members = [start(1)?, start(2)?, start(3)?];
        cluster.leader_among(&[1, 2, 3], DEADLINE).map(drop)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn history_that_nothing_compacts_is_reported_early() -> Result<()> {
        let server = with_config("[storage]\nquota_mib = 10\ncompact_before_quota = false")?;
        let mut kv = client::kv(&server.url()).await?;
        for _ in 0..3 {
            kv.put(client::put("key", vec![0; 500_000])).await?;
        }
        logs(
            &server,
            "not being compacted; storage.auto_compaction_period_ms",
        )?;
        let report = doctor(&server)?;
        ensure!(
            report.contains("history has never been compacted"),
            "{report}"
        );
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn history_is_compacted_although_no_run_lasts_as_long_as_its_period() -> Result<()> {
        const RUN_TIME: Duration = Duration::from_millis(2_500);
        const RUNS_MAX: usize = 10;
        let mut server = with_config("[storage]\nauto_compaction_period_ms = 8000")?;
        let mut first = client::get("key");
        first.revision = 2;
        for _ in 0..RUNS_MAX {
            let mut kv = client::kv(&server.url()).await?;
            for _ in 0..2 {
                kv.put(client::put("key", "value")).await?;
            }
            wait::rest(RUN_TIME).await;
            if let Err(refusal) = kv.range(first.clone()).await {
                ensure!(refusal.message().contains("compacted"), refusal);
                return Ok(());
            }
            server.kill()?;
            server.restart()?;
        }
        anyhow::bail!("the history is not compacted after {RUNS_MAX} runs")
    }
}
