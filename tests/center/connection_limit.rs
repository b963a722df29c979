//! A client beyond `limits.connections_max` waits for a connection until its own deadline.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use harness::{Kind, Options, Server, client};
use tokio::time::timeout;
use tonic::transport::Endpoint;

const CONNECTIONS_MAX: usize = 2;
/// How long the other clients use up the limit.
const OVERLOAD_TIME: Duration = Duration::from_secs(3);
const WRITE_DEADLINE: Duration = Duration::from_secs(60);

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn write_waits_while_other_clients_use_up_the_limit() -> Result<()> {
        let options = Options {
            config: format!("[limits]\nconnections_max = {CONNECTIONS_MAX}"),
            ..Options::default()
        };
        let server = Server::start(Kind::Center, options)?;
        let mut others = Vec::new();
        for _ in 0..CONNECTIONS_MAX {
            let mut kv = client::kv(&server.url()).await?;
            kv.put(client::put("other", "value")).await?;
            others.push(kv);
        }

        let mut late = client::over(Endpoint::from_shared(server.url())?.connect().await?);
        let mut request = tonic::Request::new(client::put("late", "value"));
        request.set_timeout(WRITE_DEADLINE);
        let mut write = std::pin::pin!(late.put(request));
        if let Ok(outcome) = timeout(OVERLOAD_TIME, &mut write).await {
            bail!("the write ended while the limit was used up: {outcome:?}");
        }
        drop(others);
        let written = timeout(WRITE_DEADLINE, write).await;
        written.context("the write got no connection")??;
        Ok(())
    }
}
