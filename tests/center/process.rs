//! Process behavior: signals, a second process on the same data or port, and SIGKILL under load. `KILL_ROUNDS` sets the
//! number of kills.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use harness::load::{Load, Plan, Record};
use harness::process::{Process, Signal};
use harness::random::{Random, count_from, seed_from};
use harness::{Kind, Server, client, history, server};
use protocol::placement::v1::kv_service_client::KvServiceClient;
use protocol::placement::v1::{Operation, PipelineRequest, SetRequest, operation};
use tonic::Code;

/// Enough for a smoke test; an acceptance run sets `KILL_ROUNDS=30`.
const KILL_ROUNDS_DEFAULT: u64 = 3;

const DEADLINE: Duration = Duration::from_secs(60);

/// Checks that every write interrupted by the shutdown failed with `Unavailable` or a transport error.
fn ensure_clear_errors(record: &Record) -> Result<()> {
    ensure!(
        !record.unanswered.is_empty(),
        "the server outlived its load"
    );
    for lost in &record.unanswered {
        let status = &lost.status;
        let transport = std::error::Error::source(status)
            .is_some_and(|source| source.is::<tonic::transport::Error>());
        let clear = status.code() == Code::Unavailable && !status.message().is_empty();
        ensure!(
            clear || transport,
            "an unclear end of a request: {status:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn second_signal_forces_exit() -> Result<()> {
    let mut server = Server::center()?;
    // An open stream keeps the graceful shutdown waiting.
    let channel = client::connect(&server.url()).await?;
    let (sender, receiver) = tokio::sync::mpsc::channel(1);
    let requests = tokio_stream::wrappers::ReceiverStream::new(receiver);
    sender.send(one_set()).await.context("queue a request")?;
    let mut responses = KvServiceClient::new(channel)
        .pipeline(requests)
        .await?
        .into_inner();
    responses.next().await.context("the stream ended")??;

    // While paused it receives both signals together, so it cannot finish a graceful shutdown in between.
    server.process().signal(Signal::Pause)?;
    server.process().signal(Signal::Terminate)?;
    server.process().signal(Signal::Interrupt)?;
    let start = Instant::now();
    server.process().signal(Signal::Resume)?;
    let status = server.process().wait(DEADLINE)?;
    let code = status.code();
    ensure!(
        matches!(code, Some(130 | 143)),
        "{status} after {:?}",
        start.elapsed()
    );
    let printed = server.process().printed();
    ensure!(
        printed.contains("received while stopping: stopped at once"),
        "{printed}"
    );
    drop(sender);
    server.restart()?;
    Ok(())
}

fn one_set() -> PipelineRequest {
    let set = SetRequest {
        key: "k".into(),
        value: "v".into(),
        expected_mod_revision: None,
    };
    PipelineRequest {
        operations: vec![Operation {
            operation: Some(operation::Operation::Set(set)),
        }],
    }
}

#[test]
fn second_process_on_same_data_is_rejected() -> Result<()> {
    let server = Server::center()?;
    let dir = tempfile::tempdir_in(harness::binary::scratch()?)?;
    let config = fs::read_to_string(server.config_file())?;
    // Give it its own ports and logs, so that only the data directory conflicts.
    let own_ports = config
        .lines()
        .map(|line| match line.split_once(" = ") {
            Some((key, _)) if key.ends_with("_port") => Ok(format!("{key} = {}", free_port()?)),
            Some(("nodes", _)) => Ok(String::new()),
            Some(("log_path", _)) => Ok(format!("log_path = {:?}", dir.path().join("log"))),
            _ => Ok(line.to_owned()),
        })
        .collect::<Result<Vec<_>>>()?
        .join("\n");
    let own_ports = with_own_peer(&own_ports)?;
    let refusal = refused(dir.path(), &own_ports)?;
    // The directory lock must fail first, before any lock on a part of it.
    let expected = format!("{} is in use by another process", server.data().display());
    ensure!(
        refusal.contains(&expected),
        "{refusal:?} does not say {expected:?}"
    );
    ensure!(refusal.lines().count() == 1, "{refusal}");
    Ok(())
}

#[test]
fn second_process_on_same_port_is_rejected() -> Result<()> {
    let server = Server::center()?;
    let config = fs::read_to_string(server.config_file())?;
    for (key, endpoint) in [
        ("grpc_port", server.endpoint()),
        ("http_port", server.http_endpoint()),
    ] {
        let dir = tempfile::tempdir_in(harness::binary::scratch()?)?;
        let data = dir.path().join("data");
        let other = config
            .lines()
            .map(|line| match line.split_once(" = ") {
                Some(("data_path", _)) => Ok(format!("data_path = {data:?}")),
                Some(("log_path", _)) => Ok(format!("log_path = {:?}", dir.path().join("log"))),
                Some((found, _)) if found.ends_with("_port") && found != key => {
                    Ok(format!("{found} = {}", free_port()?))
                }
                Some(("nodes", _)) => Ok(String::new()),
                _ => Ok(line.to_owned()),
            })
            .collect::<Result<Vec<_>>>()?
            .join("\n");
        let refusal = refused(dir.path(), &with_own_peer(&other)?)?;
        let port = endpoint.rsplit(':').next().context("a port")?.to_owned();
        ensure!(
            refusal.contains(&port),
            "{refusal:?} does not name port {port}"
        );
        ensure!(
            !data.exists(),
            "{key}: data was created before the port was known to be free"
        );
    }
    Ok(())
}

/// `nodes` must name the node's own peer address, whatever port was chosen for it.
fn with_own_peer(config: &str) -> Result<String> {
    let peer = config
        .lines()
        .find_map(|line| line.strip_prefix("peer_port = "));
    let peer = peer.context("the configuration has a peer port")?;
    Ok(format!("nodes = {{ 1 = \"127.0.0.1:{peer}\" }}\n{config}"))
}

fn free_port() -> Result<u16> {
    let [port] = harness::ports::several()?;
    Ok(port)
}

/// Runs a server that must fail to start, and returns its output.
fn refused(dir: &Path, config: &str) -> Result<String> {
    let file = dir.join("second.toml");
    fs::write(&file, config)?;
    let command = server::center_command(&file)?;
    let mut second = Process::spawn("second process", command, &dir.join("second.txt"))?;
    let status = second.wait(DEADLINE).with_context(|| second.printed())?;
    let printed = second.printed();
    ensure!(status.code() == Some(1), "{status}: {printed}");
    ensure!(!printed.contains("panicked"), "{printed}");
    Ok(printed)
}

/// Checks that recovery after a kill logged no errors.
fn ensure_clean_log(server: &Server) -> Result<()> {
    if server.kind() == Kind::Center {
        let logged = server.everything_logged();
        for word in ["panicked", "ERROR", "is corrupt", "Corruption"] {
            let line = logged.lines().find(|line| line.contains(word));
            ensure!(line.is_none(), "the log says {line:?}");
        }
    }
    Ok(())
}

async fn check(
    server: &Server,
    prefix: &str,
    base: i64,
    record: &Record,
) -> Result<history::Summary> {
    history::verify(&server.url(), prefix, base, &record.acknowledged, record).await
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn sigterm_under_load_exits_cleanly_and_loses_nothing() -> Result<()> {
        let mut server = Server::subject()?;
        let base = client::revision(&mut client::kv(&server.url()).await?).await?;
        let load = Load::start(&Plan::standard(&server.url(), "term")).await?;
        load.reached(3000, DEADLINE).await?;

        let start = Instant::now();
        server.process().signal(Signal::Terminate)?;
        let status = server.process().wait(DEADLINE)?;
        let took = start.elapsed();
        let record = load.ended(DEADLINE).await?;

        ensure!(
            status.code() == Some(0),
            "{status}:\n{}",
            server.process().printed()
        );
        ensure_clear_errors(&record)?;
        server.restart()?;
        let summary = check(&server, "term", base, &record).await?;
        ensure!(
            summary.applied_unanswered == 0,
            "a response was lost: {summary:?}"
        );
        println!("stopped in {took:?}; {summary:?}");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn kill_under_load_loses_nothing_acknowledged() -> Result<()> {
        let mut server = Server::subject()?;
        let mut random = Random::new(seed_from("KILL_SEED"));
        let mut acknowledged = 0;
        for round in 0..count_from("KILL_ROUNDS", KILL_ROUNDS_DEFAULT) {
            let prefix = format!("kill{round}");
            let base = client::revision(&mut client::kv(&server.url()).await?).await?;
            let plan = Plan {
                large_every: 7,
                ..Plan::standard(&server.url(), &prefix)
            };
            let load = Load::start(&plan).await?;
            // A random acknowledgement count puts the kill at an arbitrary point in a batch.
            load.reached(500 + random.below(4000), DEADLINE).await?;
            server.kill()?;
            let record = load.ended(DEADLINE).await?;
            let restart = server.restart()?;
            let summary = check(&server, &prefix, base, &record).await?;
            ensure_clean_log(&server)?;
            println!("round {round}: serving again after {restart:?}, {summary:?}");
            acknowledged += summary.acknowledged;
        }
        println!("{acknowledged} acknowledged writes, none lost");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn port_is_closed_after_stop_and_open_after_restart() -> Result<()> {
        let mut server = Server::subject()?;
        let start = Instant::now();
        let status = server.stop()?;
        ensure!(status.success(), "{status}");
        println!("an idle server stops in {:?}", start.elapsed());
        ensure!(
            client::connect(&server.url()).await.is_err(),
            "the port is still open"
        );
        server.restart()?;
        client::revision(&mut client::kv(&server.url()).await?).await?;
        Ok(())
    }
}
