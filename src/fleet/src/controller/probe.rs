//! TCP probe of a broker that has missed heartbeats. If it accepts a connection, it may have lost only its heartbeat
//! stream; if it refuses, it is down.

use futures::future::select_ok;
use std::time::Duration;

/// Whether any of the `host:port` addresses accepts a connection within `time`, not counting the name lookup. `None` if
/// there are no addresses.
pub(super) async fn accepts(addresses: Vec<String>, time: Duration) -> Option<bool> {
    if addresses.is_empty() {
        return None;
    }
    let attempts = addresses.iter().map(|address| {
        Box::pin(async move { network::connect(&network::lookup(address).await?, time).await })
    });
    Some(select_ok(attempts).await.is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    const TIME: Duration = Duration::from_secs(10);

    #[tokio::test]
    async fn probe_succeeds_only_on_an_open_port() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
        let open = listener.local_addr().expect("bound").to_string();
        assert_eq!(accepts(vec![open.clone()], TIME).await, Some(true));
        drop(listener);
        assert_eq!(accepts(vec![open], TIME).await, Some(false));
        assert_eq!(
            accepts(vec!["nonsense".to_owned()], TIME).await,
            Some(false)
        );
        assert_eq!(accepts(Vec::new(), TIME).await, None);
    }
}
