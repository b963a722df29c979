//! The budget for clients refuses and evicts nothing that the member has the memory for, or is configured to serve.

use super::*;
use tokio::io::AsyncReadExt;

fn start(limits: &str) -> Result<Server> {
    let config = format!("[limits]\nrequest_timeout_ms = 120000\n{limits}");
    Server::start(
        Kind::Center,
        Options {
            config,
            ..Options::default()
        },
    )
}

#[test]
fn json_body_is_limited_by_its_elements_and_not_by_its_strings() -> Result<()> {
    let server = start("client_memory_mib = 32")?;
    let elements = "[0],".repeat(20_000);
    for (value, status) in [
        (format!("[{elements}0]"), 413),
        (format!(r#""\"{elements}""#), 400),
    ] {
        let request = ureq::put(format!("{}/v1/data-format", server.http_url()));
        let sent = request
            .content_type("application/json")
            .send(format!(r#"{{"format":{value}}}"#));
        ensure!(
            matches!(sent, Err(ureq::Error::StatusCode(code)) if code == status),
            "{sent:?}"
        );
    }
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn slow_list_is_served_beside_writes_that_return_small_ranges() -> Result<()> {
        const WRITERS: usize = 128;
        /// Several checks for slow clients.
        const PAUSE: Duration = Duration::from_secs(4);
        let server = start("client_memory_mib = 512")?;
        let kv = write_megabytes(&server, 12).await?;
        let mut reader = TcpStream::connect(server.endpoint()).await?;
        let body = r#"{"key":"ay8=","range_end":"azA="}"#;
        let head = "POST /v3/kv/range HTTP/1.1\r\nhost: localhost\r\nconnection: close";
        let request = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        reader.write_all(request.as_bytes()).await?;
        reader.readable().await?;

        let txn = transaction([
            Request::RequestPut(client::put("one/key", "")),
            Request::RequestRange(list("one/", 0)),
        ]);
        let write = async || Ok(kv.clone().txn(txn.clone()).await.map(|_| 1)?);
        let end = Instant::now() + PAUSE;
        try_join_all((0..WRITERS).map(|_| repeat(end, &write))).await?;

        let mut response = String::new();
        reader.read_to_string(&mut response).await?;
        ensure!(
            response.contains(r#""count":"12""#),
            "the list was cut off after {} bytes",
            response.len()
        );
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn explicit_range_limit_is_honored_with_a_warning() -> Result<()> {
        let server = start("range_bytes_max = 268435456\n[storage]\nmemory_mib = 384")?;
        let mut kv = write_megabytes(&server, 45).await?;
        ensure!(kv.range(list("k/", 0)).await?.into_inner().kvs.len() == 45);
        let log = server.everything_logged();
        ensure!(
            log.contains("limits.range_bytes_max is 268435456, but"),
            "{log}"
        );
        Ok(())
    }
}
