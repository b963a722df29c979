//! `auth.anonymous_status` opens `Maintenance.Status` to clients that have not logged in, and nothing else.

use anyhow::{Result, ensure};
use etcd_client::Client;
use harness::{Kind, Options, Server};

/// A server with authentication enabled, and an anonymous client.
async fn restricted(config: &str) -> Result<(Server, Client)> {
    let options = Options {
        config: config.to_owned(),
        ..Options::default()
    };
    let server = Server::start(Kind::Center, options)?;
    let mut client = Client::connect([server.url()], None).await?;
    client.user_add("root", "secret", None).await?;
    client.user_grant_role("root", "root").await?;
    client.auth_enable().await?;
    Ok((server, client))
}

fn needs_user<T>(response: Result<T, etcd_client::Error>) -> bool {
    response.is_err_and(|error| error.to_string().contains("user name is empty"))
}

#[tokio::test(flavor = "multi_thread")]
async fn status_needs_login_by_default() -> Result<()> {
    let (_server, mut client) = restricted("").await?;
    ensure!(needs_user(client.status().await));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn anonymous_status_opens_only_status() -> Result<()> {
    let (server, mut client) = restricted("auth.anonymous_status = true").await?;
    ensure!(client.status().await?.leader() == 1);
    ensure!(needs_user(client.get("key", None).await));
    ensure!(needs_user(client.member_list().await));
    ensure!(needs_user(client.hash().await));
    let page = ureq::get(format!("{}/v1/status", server.http_url())).call();
    ensure!(matches!(page, Err(ureq::Error::StatusCode(401))));
    Ok(())
}
