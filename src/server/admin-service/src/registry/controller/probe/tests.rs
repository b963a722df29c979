//! Checks against healthy, unhealthy, unresponsive and misbehaving servers.

use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

fn check(probe: Probe) -> Check {
    Check {
        probe,
        interval: 60_000,
        timeout: 30_000,
        unhealthy_after: 2,
        healthy_after: 2,
    }
}

fn http(path: &str) -> Check {
    check(Probe::Http {
        path: path.to_owned(),
        status: 200,
    })
}

/// Checks a server that responds to one connection with `response`. Also returns the request it received.
async fn check_against(check: &Check, response: &[u8]) -> (CheckResult, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
    let address = listener.local_addr().expect("bound").to_string();
    let response = response.to_vec();
    let mut server = JoinSet::new();
    server.spawn(async move {
        let (mut stream, _) = listener.accept().await.expect("a connection");
        let mut request = vec![0; 4096];
        let count = stream.read(&mut request).await.unwrap_or(0);
        // The checker may disconnect before the end.
        let _: std::io::Result<()> = stream.write_all(&response).await;
        String::from_utf8_lossy(&request[..count]).into_owned()
    });
    let result = run(&address, check).await;
    let request = server.join_next().await.expect("it runs").expect("it ends");
    (result, request)
}

#[tokio::test]
async fn tcp_check_passes_only_on_an_open_port() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
    let address = listener.local_addr().expect("bound").to_string();
    let tcp = check(Probe::Tcp);
    assert!(run(&address, &tcp).await.passed);
    drop(listener);
    let result = run(&address, &tcp).await;
    assert!(
        !result.passed && result.detail.starts_with("connect: "),
        "{result:?}"
    );
}

#[tokio::test]
async fn the_status_decides_and_redirects_are_not_followed() {
    let (result, request) = check_against(
        &http("/health?deep=1"),
        b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n",
    )
    .await;
    assert!(result.passed, "{result:?}");
    assert!(
        request.starts_with("GET /health?deep=1 HTTP/1.1\r\n"),
        "{request}"
    );
    let moved = b"HTTP/1.1 302 Found\r\nlocation: http://127.0.0.1:1/\r\ncontent-length: 0\r\n\r\n";
    let (result, _) = check_against(&http("/"), moved).await;
    assert_eq!(
        (result.passed, result.detail.as_str()),
        (false, "GET /: 302, not 200")
    );
}

#[tokio::test]
async fn malformed_http_response_fails_the_check() {
    let endless = [b"HTTP/1.1 200 OK\r\nx: ".to_vec(), vec![b'a'; 1 << 20]].concat();
    for response in [&b""[..], b"hello\r\n\r\n", &endless] {
        let (result, _) = check_against(&http("/"), response).await;
        assert!(!result.passed, "{result:?}");
    }
}

#[tokio::test]
async fn unresponsive_server_times_out() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
    let address = listener.local_addr().expect("bound").to_string();
    for probe in [
        http("/").probe,
        Probe::Grpc {
            service: String::new(),
        },
    ] {
        let impatient = Check {
            timeout: 50,
            ..check(probe)
        };
        let result = run(&address, &impatient).await;
        assert_eq!(
            (result.passed, result.detail.as_str()),
            (false, "no answer within 50 ms")
        );
    }
}

#[tokio::test]
async fn grpc_check_uses_the_health_service() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
    let address = listener.local_addr().expect("bound").to_string();
    let (reporter, service) = tonic_health::server::health_reporter();
    reporter
        .set_service_status("ill", tonic_health::ServingStatus::NotServing)
        .await;
    let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
    let mut server = JoinSet::new();
    server.spawn(async move {
        let serving = tonic::transport::Server::builder().add_service(service);
        serving.serve_with_incoming(incoming).await
    });
    let ask = |service: &str| {
        check(Probe::Grpc {
            service: service.to_owned(),
        })
    };
    let result = run(&address, &ask("")).await;
    assert!(result.passed, "{result:?}");
    let result = run(&address, &ask("ill")).await;
    assert_eq!(
        (result.passed, result.detail.as_str()),
        (false, "health: NOT_SERVING")
    );
    let result = run(&address, &ask("unknown")).await;
    assert!(
        !result.passed && result.detail.contains("NotFound"),
        "{result:?}"
    );
}
