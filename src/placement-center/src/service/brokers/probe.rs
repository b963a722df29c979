//! Tries whether a silent broker still accepts connections. One that does may have lost nothing but its stream of
//! heartbeats; one that refuses is gone.

use futures::future::select_ok;
use std::time::Duration;

/// Whether one of the addresses, `host:port`, accepts a connection within `time` after its name lookup. `None` if
/// there is none to try.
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
    async fn an_open_port_tells_a_live_broker_from_a_dead_one() {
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
