//! TCP probe of a broker that has missed heartbeats. If it accepts a connection, it may have lost only its heartbeat
//! stream; if it refuses, it is down.

use controller::liveness::ProbeOutcome;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::io::ErrorKind;
use std::time::Duration;

/// Tries to connect to each of the `host:port` addresses within `time`, not counting the name lookup.
pub(super) async fn connect(addresses: Vec<String>, time: Duration) -> ProbeOutcome {
    let attempts = addresses.iter().map(|address| {
        Box::pin(async move { network::connect(&network::lookup(address).await?, time).await })
    });
    let mut attempts = FuturesUnordered::from_iter(attempts);
    let mut are_all_refused = !addresses.is_empty();
    while let Some(attempt) = attempts.next().await {
        match attempt {
            Ok(_) => return ProbeOutcome::Accepted,
            Err(error) => are_all_refused &= error.kind() == ErrorKind::ConnectionRefused,
        }
    }
    if are_all_refused {
        ProbeOutcome::Refused
    } else {
        ProbeOutcome::Unanswered
    }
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
        assert_eq!(
            connect(vec![open.clone()], TIME).await,
            ProbeOutcome::Accepted
        );
        drop(listener);
        assert_eq!(
            connect(vec![open.clone()], TIME).await,
            ProbeOutcome::Refused
        );
        assert_eq!(
            connect(vec![open, "nonsense".to_owned()], TIME).await,
            ProbeOutcome::Unanswered
        );
        assert_eq!(connect(Vec::new(), TIME).await, ProbeOutcome::Unanswered);
    }
}
