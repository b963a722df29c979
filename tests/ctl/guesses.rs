//! Input that could mean two things is refused, lists in a pipe are complete, and a guessed address is confirmed.

use anyhow::{Context, Result, ensure};
use harness::fleet::Fleet;
use harness::{Ctl, Server, client};
use protocol::etcdserverpb::LeaseGrantRequest;
use protocol::etcdserverpb::lease_client::LeaseClient;
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};

/// More than a terminal shows.
const ROWS: usize = 1_100;

#[test]
fn ambiguous_input_is_refused_with_the_spellings_that_work() -> Result<()> {
    let server = Server::center()?;
    for (line, spelling) in [
        ("lease grant 5M", "write `min` or `months`"),
        ("kv put a b --ttl 1h5M", "write `min` or `months`"),
        (
            "cluster limits --replace-after 5M",
            "write `min` or `months`",
        ),
        ("consumer update a b --expiry 5M", "write `min` or `months`"),
        ("consumer reset a b --to -5M", "write `min` or `months`"),
        ("consumer reset a b --to +1", "`--skip 1` to step forward"),
        ("group update a --replicas +1", "without a sign"),
        ("group update a --shards +2", "without a sign"),
    ] {
        let (code, text) = server.ctl().outcome(line)?;
        ensure!(
            code == 2 && text.contains(spelling),
            "{line}: {code}: {text}"
        );
    }
    Ok(())
}

#[test]
fn variable_that_nothing_reads_is_refused_if_it_would_select_a_target() -> Result<()> {
    let server = Server::center()?;
    for (name, remedy) in [
        (
            "PLACEMENT_CTL_ENDPOINTS",
            Some("set PLACEMENT_CTL_ENDPOINT"),
        ),
        ("PLACEMENT_CTL_CLUSTER", Some("pass --cluster")),
        ("PLACEMENT_CTL_BIN", None),
        // Kubernetes sets this for a service named placement-ctl.
        ("PLACEMENT_CTL_PORT", None),
    ] {
        let output = server
            .ctl()
            .command("kv put a b")?
            .env(name, "tcp://10.0.0.1:80")
            .output()?;
        let text = String::from_utf8(output.stderr)?;
        ensure!(
            output.status.success() == remedy.is_none() && text.contains(remedy.unwrap_or("")),
            "{name}: {text}"
        );
    }
    Ok(())
}

#[test]
fn time_needs_a_zone_unless_the_machine_is_in_utc_at_that_time() -> Result<()> {
    const LONDON: &str = "GMT0BST,M3.5.0/1,M10.5.0";
    let server = Server::center()?;
    for (zone, time, offset) in [
        ("CST-8", "2026-01-31T08:00", Some("+08:00")),
        ("EST5", "2026-01-31", Some("-05:00")),
        (LONDON, "2026-07-31T08:00", Some("+01:00")),
        (LONDON, "2026-01-31T08:00", None),
        ("UTC0", "2026-01-31T08:00", None),
        ("CST-8", "2026-01-31T08:00Z", None),
        ("CST-8", "-2h", None),
    ] {
        let mut command = server
            .ctl()
            .command(&format!("consumer reset a b --to {time}"))?;
        let output = command.env("TZ", zone).output()?;
        let text = String::from_utf8(output.stderr)?;
        let is_refused = output.status.code() == Some(2);
        let names_offset = offset.is_none_or(|offset| text.contains(&format!("append {offset}")));
        ensure!(
            is_refused == offset.is_some() && names_offset,
            "{zone} {time}: {text}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_in_a_pipe_are_complete() -> Result<()> {
    let server = Server::center()?;
    let channel = client::connect(&server.url()).await?;
    let writes = (0..ROWS).map(|number| {
        let channel = channel.clone();
        async move {
            client::over(channel.clone())
                .put(client::put(format!("k{number}"), "v"))
                .await?;
            let grant = LeaseGrantRequest { ttl: 600, id: 0 };
            LeaseClient::new(channel).lease_grant(grant).await.map(drop)
        }
    });
    futures::future::try_join_all(writes).await?;
    let mut fleet = Fleet::new(vec![server.url()]);
    fleet.start(1, 1).await?;
    server
        .ctl()
        .run(&format!("group create a --shards {ROWS} --replicas 1"))?;
    for (line, list) in [
        ("kv list", "items"),
        ("lease list", "leases"),
        ("shard list", "shards"),
    ] {
        let rows = |flags: &str| {
            anyhow::Ok(
                server
                    .ctl()
                    .run(&format!("{line} --no-headers {flags}"))?
                    .lines()
                    .count(),
            )
        };
        assert_eq!(rows("")?, ROWS, "{line}");
        ensure!(rows("--limit 7")? < 10, "{line}");
        let json: Value = serde_json::from_str(&server.ctl().run(&format!("{line} -o json"))?)?;
        assert_eq!(json[list].as_array().map(Vec::len), Some(ROWS), "{line}");
    }
    Ok(())
}

async fn forward(listener: TcpListener, target: String) {
    while let Ok((mut inbound, _)) = listener.accept().await {
        let target = target.clone();
        tokio::spawn(async move {
            let mut outbound = TcpStream::connect(target).await?;
            tokio::io::copy_bidirectional(&mut inbound, &mut outbound).await
        });
    }
}

/// A gRPC endpoint that leads to `grpc`, and whose conventional HTTP port leads to `http`.
async fn forwarded(grpc: &Server, http: &Server) -> Result<Ctl> {
    let mut found = None;
    for _ in 0..100 {
        let first = TcpListener::bind("127.0.0.1:0").await?;
        let port = first.local_addr()?.port().saturating_add(100);
        if let Ok(second) = TcpListener::bind(("127.0.0.1", port)).await {
            found = Some((first, second));
            break;
        }
    }
    let (first, second) = found.context("two free ports")?;
    let ctl = Ctl::default().grpc(first.local_addr()?.to_string());
    tokio::spawn(forward(first, grpc.endpoint()));
    tokio::spawn(forward(second, http.http_endpoint()));
    Ok(ctl)
}

#[tokio::test(flavor = "multi_thread")]
async fn guessed_http_port_of_another_center_gets_no_change() -> Result<()> {
    let (mut own, other) = (Server::center()?, Server::center()?);
    let clusters = |server: &Server| server.ctl().run("cluster list");
    let crossed = forwarded(&own, &other).await?;
    forwarded(&own, &own)
        .await?
        .run("cluster create log:meant")?;
    ensure!(clusters(&own)?.contains("log:meant"));
    for is_running in [true, false] {
        if !is_running {
            own.kill()?;
        }
        let (code, text) = crossed.outcome("cluster create log:stray")?;
        ensure!(code == 2 && text.contains("give --http-endpoint"), "{text}");
        ensure!(!clusters(&other)?.contains("stray"));
    }
    Ok(())
}
