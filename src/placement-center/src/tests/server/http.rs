//! Tests every limit of the listener and the middleware, without a store.
#![allow(clippy::disallowed_methods, reason = "tests spawn what they wait for")]

use crate::testing::certificates::{Authority, connect, write};
use crate::testing::http_client::{TIMEOUT, TestResponse, get, parse, read_answer, send, send_raw};
use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::routing::{get as on_get, put};
use config::{TlsConfig, TlsFiles};
use frontend::server::http::layers::{Counters, read_body};
use frontend::server::http::timeout_extension::TimeoutExtension;
use frontend::server::http::{ApiError, Bounds, Limits, guarded, serve};
use frontend::tls::{ClientAcceptor, Tls};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

const BODY_MAX: usize = 1000;

struct Server {
    address: SocketAddr,
    limits: Limits,
    stop: CancellationToken,
    /// Notified each time `/wait` starts.
    started: Arc<Notify>,
    /// Lets one `/wait` finish.
    finish: Arc<Notify>,
    serving: JoinHandle<()>,
}

#[derive(Clone)]
struct Fixture {
    limits: Limits,
    started: Arc<Notify>,
    finish: Arc<Notify>,
}

async fn wait(State(fixture): State<Fixture>) -> &'static str {
    fixture.started.notify_one();
    fixture.finish.notified().await;
    "done"
}

/// Like `wait`, with a timeout extension.
async fn wait_long(State(fixture): State<Fixture>, request: Request) -> &'static str {
    TimeoutExtension::of(&request).grant(TIMEOUT);
    wait(State(fixture)).await
}

async fn length(State(fixture): State<Fixture>, request: Request) -> Result<String, ApiError> {
    let body = read_body(request.into_body(), &fixture.limits).await?;
    Ok(body.len().to_string())
}

async fn panics() {
    panic!("deliberate panic");
}

/// More than the socket buffers of a loopback connection hold.
async fn flood() -> Vec<u8> {
    vec![b'x'; 64 << 20]
}

/// Breaks after its handler has returned, where no layer can catch it.
async fn broken_body() -> Body {
    Body::from_stream(futures::stream::poll_fn(
        |_| -> Poll<Option<Result<Bytes, !>>> { panic!("deliberate panic") },
    ))
}

async fn start(bounds: Bounds, request_timeout: Duration) -> Server {
    start_behind(ClientAcceptor::default(), bounds, request_timeout).await
}

async fn start_behind(
    acceptor: ClientAcceptor,
    bounds: Bounds,
    request_timeout: Duration,
) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let limits = Limits {
        body_bytes_max: BODY_MAX,
        elements_max: BODY_MAX,
        timeout: request_timeout,
        cut: CancellationToken::new(),
        counters: Arc::new(Counters::default()),
    };
    let fixture = Fixture {
        limits: limits.clone(),
        started: Arc::default(),
        finish: Arc::default(),
    };
    let routes = Router::new()
        .route("/wait", on_get(wait).put(wait))
        .route("/wait-long", put(wait_long))
        .route("/length", put(length))
        .route("/panic", on_get(panics))
        .route("/flood", on_get(flood))
        .route("/broken-body", on_get(broken_body))
        .with_state(fixture.clone());
    let stop = CancellationToken::new();
    let serving = tokio::spawn(serve(
        listener,
        acceptor,
        guarded(routes, limits.clone()),
        bounds,
        frontend::memory::Budget::within(usize::MAX, None),
        stop.clone(),
    ));
    Server {
        address,
        limits,
        stop,
        started: fixture.started,
        finish: fixture.finish,
        serving,
    }
}

async fn start_default() -> Server {
    start(Bounds::with_connections(100), TIMEOUT).await
}

/// Timeouts short enough to wait for.
fn short_timeouts() -> Bounds {
    Bounds {
        head_timeout: Duration::from_millis(200),
        write_timeout: Duration::from_millis(200),
        ..Bounds::with_connections(100)
    }
}

#[tokio::test]
async fn unknown_routes_and_methods_are_json_errors() {
    let server = start_default().await;
    for path in ["/", "/nothing", "/v1/%00", "//wait", "/wait/"] {
        let response = get(server.address, path).await;
        assert_eq!(
            (response.status, response.error_code().as_str()),
            (404, "route_not_found"),
            "{path}"
        );
    }
    let response = send(server.address, "DELETE", "/wait", &[], b"").await;
    assert_eq!(
        (response.status, response.error_code().as_str()),
        (405, "method_not_allowed")
    );
    let allow = response.header("allow").expect("an Allow header");
    assert!(allow.contains("GET") && allow.contains("PUT"), "{allow}");
}

#[tokio::test]
async fn panic_returns_500_and_is_counted() {
    let server = start_default().await;
    for round in 1..=2 {
        let response = get(server.address, "/panic").await;
        assert_eq!(
            (response.status, response.error_code().as_str()),
            (500, "internal")
        );
        assert_eq!(server.limits.counters.panics(), round);
    }
    assert_eq!(
        server
            .limits
            .counters
            .handled()
            .get(&("/panic".to_owned(), 500)),
        Some(&2)
    );
}

#[tokio::test]
async fn a_panic_outside_a_handler_ends_the_listener() {
    let server = start_default().await;
    send_raw(
        server.address,
        b"GET /broken-body HTTP/1.1\r\nhost: t\r\n\r\n",
    )
    .await;
    let ended = timeout(TIMEOUT, server.serving)
        .await
        .expect("the listener ends");
    assert!(ended.expect_err("by the panic").is_panic());
}

#[tokio::test]
async fn long_bodies_are_refused_declared_or_not() {
    let server = start_default().await;
    let fits = send(server.address, "PUT", "/length", &[], &[0; BODY_MAX]).await;
    assert_eq!((fits.status, fits.text().as_str()), (200, "1000"));
    let declared = send(server.address, "PUT", "/length", &[], &[0; BODY_MAX + 1]).await;
    assert_eq!(
        (declared.status, declared.error_code().as_str()),
        (413, "body_too_large")
    );
    let unread = send(server.address, "GET", "/none", &[], &[0; BODY_MAX + 1]).await;
    assert_eq!(
        (unread.status, unread.error_code().as_str()),
        (413, "body_too_large"),
        "even if the handler does not read it"
    );
    let chunk = [b"3e9\r\n".as_slice(), &[0; BODY_MAX + 1], b"\r\n0\r\n\r\n"].concat();
    let head = b"PUT /length HTTP/1.1\r\nhost: t\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n";
    let (_, received) = send_raw(server.address, &[head.as_slice(), &chunk].concat()).await;
    let chunked = parse(&received);
    assert_eq!(
        (chunked.status, chunked.error_code().as_str()),
        (413, "body_too_large")
    );
}

#[tokio::test]
async fn a_body_that_does_not_arrive_is_a_request_timeout() {
    let server = start(Bounds::with_connections(100), Duration::from_millis(200)).await;
    let head =
        b"PUT /length HTTP/1.1\r\nhost: t\r\nconnection: close\r\ncontent-length: 9\r\n\r\nhalf";
    let (_, received) = send_raw(server.address, head).await;
    let response = parse(&received);
    assert_eq!(
        (response.status, response.error_code().as_str()),
        (408, "request_timeout")
    );
}

#[tokio::test]
async fn truncated_body_is_a_bad_request() {
    let server = start_default().await;
    let mut stream = TcpStream::connect(server.address).await.expect("connect");
    let head =
        b"PUT /length HTTP/1.1\r\nhost: t\r\nconnection: close\r\ncontent-length: 9\r\n\r\nhalf";
    stream.write_all(head).await.expect("sent");
    stream.shutdown().await.expect("half closed");
    let response = read_answer(&mut stream).await;
    assert_eq!(
        (response.status, response.error_code().as_str()),
        (400, "bad_request")
    );
}

#[tokio::test]
async fn slow_handler_times_out() {
    let server = start(Bounds::with_connections(100), Duration::from_millis(50)).await;
    let response = get(server.address, "/wait").await;
    assert_eq!(
        (response.status, response.error_code().as_str()),
        (504, "timeout")
    );
    assert_eq!(response.header("placement-outcome"), None);
    let write = send(server.address, "PUT", "/wait", &[], b"").await;
    assert_eq!(write.status, 504);
    assert_eq!(
        write.header("placement-outcome").as_deref(),
        Some("unknown")
    );
}

#[tokio::test]
async fn rejected_write_reports_not_applied() {
    let server = start(Bounds::with_connections(100), Duration::from_millis(200)).await;
    let outcome = |response: &TestResponse| response.header("placement-outcome");
    let half =
        b"PUT /length HTTP/1.1\r\nhost: t\r\nconnection: close\r\ncontent-length: 9\r\n\r\nhalf";
    let late = parse(&send_raw(server.address, half).await.1);
    let long = send(server.address, "PUT", "/length", &[], &[0; BODY_MAX + 1]).await;
    let unknown = send(server.address, "POST", "/nothing", &[], b"").await;
    let wrong = send(server.address, "DELETE", "/length", &[], b"").await;
    for (response, status) in [(late, 408), (long, 413), (unknown, 404), (wrong, 405)] {
        assert_eq!(response.status, status);
        assert_eq!(
            outcome(&response).as_deref(),
            Some("not-applied"),
            "{status}"
        );
    }
    assert_eq!(outcome(&get(server.address, "/nothing").await), None);
    let done = send(server.address, "PUT", "/length", &[], b"").await;
    assert_eq!((done.status, outcome(&done)), (200, None));
}

#[tokio::test]
async fn timeout_extension_lets_request_wait() {
    let server = start(Bounds::with_connections(100), Duration::from_millis(50)).await;
    let address = server.address;
    let long = tokio::spawn(async move { send(address, "PUT", "/wait-long", &[], b"").await });
    server.started.notified().await;
    assert_eq!(get(address, "/wait").await.status, 504, "as ever");
    server.finish.notify_one();
    assert_eq!(long.await.expect("answered").status, 200);
}

#[tokio::test]
async fn oversized_and_malformed_heads_are_refused() {
    let server = start_default().await;
    let long_header = format!(
        "GET /none HTTP/1.1\r\nhost: t\r\nx: {}\r\n\r\n",
        "a".repeat(40_000)
    );
    let many_headers = format!("GET /none HTTP/1.1\r\n{}\r\n", "x: y\r\n".repeat(100));
    let long_path = format!("GET /{} HTTP/1.1\r\nhost: t\r\n\r\n", "a".repeat(40_000));
    let cases = [
        (long_path.as_bytes(), 431),
        (long_header.as_bytes(), 431),
        (many_headers.as_bytes(), 431),
        (b"GET / HTTP/9.9\r\n\r\n".as_slice(), 400),
        (b"\0\xff\xfe garbage\r\n\r\n", 400),
        (b"PUT /length HTTP/1.1\r\ncontent-length: -1\r\n\r\n", 400),
        (
            b"PUT /length HTTP/1.1\r\ncontent-length: 99999999999999999999\r\n\r\n",
            400,
        ),
    ];
    for (bytes, status) in cases {
        let shown = String::from_utf8_lossy(&bytes[..bytes.len().min(60)]);
        let (_, received) = send_raw(server.address, bytes).await;
        assert_eq!(parse(&received).status, status, "{shown:?}");
    }
    assert_eq!(
        get(server.address, "/x").await.status,
        404,
        "the server still serves"
    );
}

#[tokio::test]
async fn slow_and_silent_clients_are_closed() {
    let server = start(short_timeouts(), TIMEOUT).await;
    let silent = send_raw(server.address, b"");
    let slow = send_raw(server.address, b"GET /wait HTTP/1.1\r\nhost:");
    let idle = send_raw(server.address, b"GET /none HTTP/1.1\r\nhost: t\r\n\r\n");
    let (silent, slow, idle) = tokio::join!(silent, slow, idle);
    assert!(silent.1.is_empty() && slow.1.is_empty());
    assert_eq!(
        parse(&idle.1).status,
        404,
        "answered first, closed when idle"
    );
}

#[tokio::test]
async fn a_client_that_never_reads_loses_its_connection() {
    let server = start(
        Bounds {
            connections_max: 1,
            ..short_timeouts()
        },
        TIMEOUT,
    )
    .await;
    let mut deaf = TcpStream::connect(server.address).await.expect("connect");
    deaf.write_all(b"GET /flood HTTP/1.1\r\nhost: t\r\n\r\n")
        .await
        .expect("sent");
    // The only slot is free again once the server has given up on the first client.
    let freed = async {
        while get(server.address, "/none").await.status != 404 {
            tokio::task::yield_now().await;
        }
    };
    timeout(TIMEOUT, freed).await.expect("the slot is freed");
}

#[tokio::test]
async fn excess_connection_gets_503() {
    let server = start(Bounds::with_connections(1), TIMEOUT).await;
    let address = server.address;
    let first = tokio::spawn(async move { get(address, "/wait").await });
    server.started.notified().await;
    let refused = get(address, "/none").await;
    assert_eq!(
        (refused.status, refused.error_code().as_str()),
        (503, "too_many_connections")
    );
    let outcome = refused.header("placement-outcome");
    assert_eq!(outcome.as_deref(), Some("not-applied"));
    server.finish.notify_one();
    assert_eq!(first.await.expect("answered").status, 200);
    let freed = async { while get(address, "/none").await.status != 404 {} };
    timeout(TIMEOUT, freed).await.expect("the slot is freed");
}

#[tokio::test]
async fn per_address_limit_leaves_room_for_others() {
    let bounds = Bounds {
        connections_per_address_max: 1,
        ..Bounds::with_connections(10)
    };
    let server = start(bounds, TIMEOUT).await;
    let address = server.address;
    let first = tokio::spawn(async move { get(address, "/wait").await });
    server.started.notified().await;
    let refused = get(address, "/none").await;
    assert_eq!(refused.error_code(), "too_many_connections");
    let socket = TcpSocket::new_v4().expect("a socket");
    let neighbour = "127.0.0.2:0".parse().expect("an address");
    socket.bind(neighbour).expect("all of 127 is this machine");
    let mut other = socket.connect(address).await.expect("connect");
    other
        .write_all(b"GET /none HTTP/1.1\r\nhost: t\r\nconnection: close\r\n\r\n")
        .await
        .expect("sent");
    let mut response = Vec::new();
    other.read_to_end(&mut response).await.expect("answered");
    assert_eq!(parse(&response).status, 404);
    server.finish.notify_one();
    assert_eq!(first.await.expect("answered").status, 200);
}

#[tokio::test]
async fn revoked_certificate_closes_connection() {
    let directory = TempDir::new().expect("a directory");
    let authority = Authority::new("clients");
    let issued = authority.issue("server", &["localhost"]);
    let [alice, mallory] = ["alice", "mallory"].map(|name| authority.issue(name, &[]));
    let list = directory.path().join("list.crl");
    std::fs::write(&list, authority.revoke(&[])).expect("written");
    let client = TlsFiles {
        crl: Some(list.clone()),
        ..write(directory.path(), "server", &issued, Some(&authority))
    };
    let config = TlsConfig {
        client,
        ..TlsConfig::default()
    };
    let tls = Tls::open(&config, 8).expect("good files");
    let acceptor = tls.http_acceptor();
    let server = start_behind(acceptor, Bounds::with_connections(10), TIMEOUT).await;
    let mut waiting = Vec::new();
    for client in [&alice, &mallory] {
        let stream = TcpStream::connect(server.address).await.expect("connect");
        let mut stream = connect(stream, &authority, Some(client))
            .await
            .expect("let in");
        let request = b"GET /wait HTTP/1.1\r\nhost: t\r\nconnection: close\r\n\r\n";
        stream.write_all(request).await.expect("sent");
        stream.flush().await.expect("sent");
        server.started.notified().await;
        waiting.push(stream);
    }
    std::fs::write(&list, authority.revoke(&[&mallory])).expect("written");
    // Checks the files immediately.
    let keeping = tokio::spawn(tls.keep(server.stop.clone()));
    let mut response = Vec::new();
    let ended = timeout(TIMEOUT, waiting[1].read_to_end(&mut response)).await;
    // Closed without close_notify, which TLS reports as an error.
    assert!(ended.is_ok() && response.is_empty(), "{ended:?}");
    server.finish.notify_one();
    let read = timeout(TIMEOUT, waiting[0].read_to_end(&mut response)).await;
    read.expect("in time").expect("alice stays");
    assert_eq!(parse(&response).status, 200);
    server.stop.cancel();
    keeping.await.expect("it stops").expect("it cannot fail");
}

#[tokio::test]
async fn shutdown_lets_requests_finish_and_accepts_no_more() {
    let mut server = start_default().await;
    let address = server.address;
    let in_flight = tokio::spawn(async move { get(address, "/wait").await });
    server.started.notified().await;
    server.stop.cancel();
    let refused = async { while TcpStream::connect(address).await.is_ok() {} };
    timeout(TIMEOUT, refused)
        .await
        .expect("the listener closes");
    assert!(!server.serving.is_finished(), "a request is in flight");
    server.finish.notify_one();
    let response = in_flight.await.expect("answered");
    assert_eq!((response.status, response.text().as_str()), (200, "done"));
    timeout(TIMEOUT, &mut server.serving)
        .await
        .expect("ends")
        .expect("without a panic");
}

#[tokio::test]
async fn shutdown_deadline_fails_requests_in_flight() {
    let server = start_default().await;
    let address = server.address;
    let in_flight = tokio::spawn(async move { send(address, "PUT", "/wait", &[], b"").await });
    server.started.notified().await;
    server.stop.cancel();
    server.limits.cut.cancel();
    let response = in_flight.await.expect("answered");
    assert_eq!(
        (response.status, response.error_code().as_str()),
        (503, "stopping")
    );
    assert_eq!(
        response.header("placement-outcome").as_deref(),
        Some("unknown")
    );
    timeout(TIMEOUT, server.serving)
        .await
        .expect("ends")
        .expect("without a panic");
}

#[tokio::test]
async fn shutdown_does_not_wait_for_unfinished_heads() {
    // Waiting out this head timeout would show.
    let bounds = Bounds {
        head_timeout: TIMEOUT,
        ..Bounds::with_connections(100)
    };
    let server = start(bounds, TIMEOUT).await;
    let mut unused = TcpStream::connect(server.address).await.expect("connect");
    let mut started = TcpStream::connect(server.address).await.expect("connect");
    started.write_all(b"GET /no").await.expect("sent");
    let mut kept = TcpStream::connect(server.address).await.expect("connect");
    kept.write_all(b"GET /none HTTP/1.1\r\nhost: t\r\n\r\n")
        .await
        .expect("sent");
    let mut first = [0; 12];
    kept.read_exact(&mut first).await.expect("an answer");
    assert_eq!(&first, b"HTTP/1.1 404");
    server.stop.cancel();
    timeout(TIMEOUT / 4, server.serving)
        .await
        .expect("ends at once")
        .expect("without a panic");
    assert_eq!(unused.read(&mut first).await.unwrap_or(0), 0);
    assert_eq!(started.read(&mut first).await.unwrap_or(0), 0);
}
