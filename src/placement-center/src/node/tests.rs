//! Tests startup and shutdown with real directories and sockets.
#![allow(clippy::disallowed_methods, reason = "tests spawn what they wait for")]

use super::{Listeners, RunError, RunningMember, StartError};
use crate::testing::NEVER;
use crate::testing::http_client::{TIMEOUT, get, read_answer, send};
use crate::testing::log_level::FacadeLevel;
use config::Config;
use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

fn config(directory: &Path) -> Config {
    Config {
        data_path: directory.join("data"),
        grpc_port: 0,
        http_port: 0,
        peer_port: 0,
        ..Config::default()
    }
}

async fn start(config: Config) -> Result<RunningMember, StartError> {
    let listeners = Listeners::bind(&config).expect("free ports");
    RunningMember::start(config, listeners, Arc::new(FacadeLevel)).await
}

async fn start_ready(config: Config) -> RunningMember {
    let node = start(config).await.expect("start");
    node.ready(TIMEOUT).await.expect("ready");
    node
}

#[tokio::test]
async fn writes_survive_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = start_ready(config(directory.path())).await;
    assert_eq!(
        send(node.addresses().http, "PUT", "/v1/kv/k", &[], b"kept")
            .await
            .status,
        200
    );
    node.shutdown(TIMEOUT).await.expect("a clean stop");
    let node = start_ready(config(directory.path())).await;
    assert_eq!(
        get(node.addresses().http, "/v1/kv/k?raw").await.body,
        b"kept"
    );
    node.shutdown(TIMEOUT).await.expect("a clean stop");
}

#[tokio::test]
async fn a_second_node_on_the_same_directory_is_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = start_ready(config(directory.path())).await;
    match start(config(directory.path())).await {
        Err(StartError::Open { source, .. }) => {
            assert_matches!(source, storage::Error::Locked { .. })
        }
        Err(other) => panic!("{other:?}"),
        Ok(_) => panic!("two nodes share a directory"),
    }
    assert_eq!(
        get(node.addresses().http, "/health").await.status,
        200,
        "the first goes on"
    );
    node.shutdown(TIMEOUT).await.expect("a clean stop");
}

#[tokio::test]
async fn invalid_config_is_rejected_before_touching_disk() {
    let directory = tempfile::tempdir().expect("a directory");
    let refused = start(Config {
        node_id: 0,
        ..config(directory.path())
    })
    .await;
    assert_matches!(refused.err(), Some(StartError::Config(_)));
    assert_eq!(
        std::fs::read_dir(directory.path())
            .expect("readable")
            .count(),
        0
    );
}

#[tokio::test]
async fn a_directory_of_another_node_is_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    start_ready(config(directory.path()))
        .await
        .shutdown(TIMEOUT)
        .await
        .expect("a clean stop");
    let other = Config {
        node_id: 2,
        ..config(directory.path())
    };
    let error = start(other).await.err().expect("another node");
    assert_matches!(
        error,
        StartError::Group(consensus::StartError::WrongNode { .. })
    );
}

#[tokio::test]
async fn stopped_node_releases_its_ports() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = start_ready(config(directory.path())).await;
    let addresses = node.addresses();
    let (stop_tx, stop_rx) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(node.run_until(async {
        // A dropped sender also requests shutdown.
        let _ = stop_rx.await;
    }));
    assert_eq!(get(addresses.http, "/livez").await.status, 200);
    stop_tx.send(()).expect("the node runs");
    timeout(TIMEOUT, running)
        .await
        .expect("stops")
        .expect("no panic")
        .expect("a clean stop");
    for address in [addresses.http, addresses.grpc] {
        assert!(TcpStream::connect(address).await.is_err(), "{address}");
    }
}

#[tokio::test]
async fn a_panic_in_a_task_stops_the_node_with_its_name() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut node = start_ready(config(directory.path())).await;
    node.tasks
        .spawn::<_, std::io::Error>("panicking", async { panic!("deliberate panic") });
    let ended = timeout(TIMEOUT, node.run_until(std::future::pending()))
        .await
        .expect("stops");
    assert_matches!(
        ended,
        Err(RunError::TaskPanicked {
            task: "panicking",
            ..
        })
    );
    let node = start_ready(config(directory.path())).await;
    node.shutdown(TIMEOUT)
        .await
        .expect("the directory was unlocked");
}

/// Writes numbered keys until the server is gone; returns how many were acknowledged.
async fn write_until_refused(
    address: std::net::SocketAddr,
    writer: usize,
) -> Result<usize, String> {
    for number in 0.. {
        let Ok(connected) = TcpStream::connect(address).await else {
            return Ok(number);
        };
        drop(connected);
        let path = format!("/v1/kv/load/{writer}/{number}");
        let sending = tokio::spawn(async move { send(address, "PUT", &path, &[], b"v").await });
        // `send` panics if the connection is refused or closed before the request is read.
        let Ok(response) = sending.await else {
            return Ok(number);
        };
        match response.status {
            200 => (),
            503 if response.error_code() == "stopping" => return Ok(number),
            _ => return Err(format!("{response:?}")),
        }
    }
    unreachable!("the loop ends with the server")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_under_load_answers_clearly_and_loses_nothing() {
    const WRITERS: usize = 8;
    let directory = tempfile::tempdir().expect("a directory");
    let node = start_ready(config(directory.path())).await;
    let address = node.addresses().http;
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| tokio::spawn(write_until_refused(address, writer)))
        .collect();
    let loaded = async { while get(address, "/v1/kv/load/0/20").await.status != 200 {} };
    timeout(TIMEOUT, loaded).await.expect("writes arrive");
    let stopped = timeout(TIMEOUT, node.shutdown(NEVER)).await;
    stopped
        .expect("the writers do not hold it up")
        .expect("a clean stop");
    let mut acknowledged = Vec::new();
    for writer in writers {
        acknowledged.push(writer.await.expect("no panic").expect("clear answers only"));
    }
    let node = start_ready(config(directory.path())).await;
    for (writer, count) in acknowledged.into_iter().enumerate() {
        assert!(count > 0 || writer > 0);
        for number in 0..count {
            let response = get(
                node.addresses().http,
                &format!("/v1/kv/load/{writer}/{number}"),
            )
            .await;
            assert_eq!(
                response.status, 200,
                "acknowledged write {writer}/{number} of {count} is lost"
            );
        }
    }
    node.shutdown(TIMEOUT).await.expect("a clean stop");
}

#[tokio::test]
async fn a_request_in_flight_is_finished_before_the_node_stops() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = start_ready(config(directory.path())).await;
    let address = node.addresses().http;
    let mut client = TcpStream::connect(address).await.expect("connect");
    let head =
        b"PUT /v1/kv/slow HTTP/1.1\r\nhost: t\r\nexpect: 100-continue\r\ncontent-length: 4\r\n\r\n";
    client.write_all(head).await.expect("sent");
    let mut invited = [0; 25];
    client
        .read_exact(&mut invited)
        .await
        .expect("the handler waits for the body");
    assert_eq!(&invited, b"HTTP/1.1 100 Continue\r\n\r\n");
    let stopping = tokio::spawn(node.shutdown(TIMEOUT));
    // The gRPC listener has nothing to wait for and ends first; that must not end this request.
    let refused = async { while TcpStream::connect(address).await.is_ok() {} };
    timeout(TIMEOUT, refused)
        .await
        .expect("the listener closes");
    client.write_all(b"kept").await.expect("sent");
    assert_eq!(read_answer(&mut client).await.status, 200);
    timeout(TIMEOUT, stopping)
        .await
        .expect("stops")
        .expect("no panic")
        .expect("a clean stop");
    let node = start_ready(config(directory.path())).await;
    assert_eq!(
        get(node.addresses().http, "/v1/kv/slow?raw").await.body,
        b"kept"
    );
    node.shutdown(TIMEOUT).await.expect("a clean stop");
}

#[tokio::test]
async fn request_outlasting_drain_gets_stopping() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = start_ready(config(directory.path())).await;
    let mut client = TcpStream::connect(node.addresses().http)
        .await
        .expect("connect");
    let head = b"PUT /v1/kv/never HTTP/1.1\r\nhost: t\r\nexpect: 100-continue\r\ncontent-length: 4\r\n\r\n";
    client.write_all(head).await.expect("sent");
    let mut invited = [0; 25];
    client
        .read_exact(&mut invited)
        .await
        .expect("the handler waits for the body");
    let stopped = timeout(TIMEOUT, node.shutdown(Duration::from_secs(1))).await;
    stopped.expect("the drain ends").expect("a clean stop");
    let response = read_answer(&mut client).await;
    assert_eq!(
        (response.status, response.error_code().as_str()),
        (503, "stopping")
    );
}

mod alone;
mod cluster;
mod compaction;
mod events;
mod leases;
mod membership;
mod moved;
mod recovery;
mod restored;
