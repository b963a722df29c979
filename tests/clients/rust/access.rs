//! Users, tokens and certificates.

use std::fs;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::server::Kind;
use harness::{Ctl, Options as ServerOptions, Server, binary, wait};
use placement_client::cluster::{Layout, NodeState};
use placement_client::{Client, Code, Options, Tls, Watch, WatchEvent, Watcher};
use protocol::etcdserverpb::auth_client::AuthClient;
use protocol::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserGrantRoleRequest,
    AuthUserRevokeRoleRequest, AuthenticateRequest,
};
use tempfile::TempDir;
use tokio::time::timeout;
use tonic::Request;

use super::{DEADLINE, brokers};

/// Enables authentication with two users: `root`, and `ann`, who has no permissions.
async fn enable_auth(server: &Server) -> Result<()> {
    let mut auth = AuthClient::connect(server.url()).await?;
    for name in ["root", "ann"] {
        let add = AuthUserAddRequest {
            name: name.to_owned(),
            password: "secret".to_owned(),
            options: None,
        };
        auth.user_add(add).await?;
    }
    let (user, role) = ("root".to_owned(), "root".to_owned());
    auth.user_grant_role(AuthUserGrantRoleRequest { user, role })
        .await?;
    auth.auth_enable(AuthEnableRequest {}).await?;
    Ok(())
}

/// A client that logs in as `name`.
fn user(server: &Server, name: &str) -> Result<Client> {
    let options = Options::new([server.url()]).deadline(DEADLINE);
    Ok(options.user(name, "secret").client()?)
}

/// Wraps a message in a request authenticated as `root`.
async fn as_root<Q>(server: &Server, message: Q) -> Result<Request<Q>> {
    let login = AuthenticateRequest {
        name: "root".to_owned(),
        password: "secret".to_owned(),
    };
    let mut auth = AuthClient::connect(server.url()).await?;
    let token = auth.authenticate(login).await?.into_inner().token;
    let mut request = Request::new(message);
    request.metadata_mut().insert("token", token.parse()?);
    Ok(request)
}

/// Waits until the watcher has reached revision `written`.
async fn wait_for_revision(watcher: &mut Watcher, written: i64) -> Result<()> {
    let telling = async {
        loop {
            match watcher.next().await? {
                WatchEvent::Changes { revision, .. } if revision >= written => {
                    return anyhow::Ok(());
                }
                _ => {}
            }
        }
    };
    timeout(DEADLINE, telling).await.context("no watch event")?
}

#[tokio::test(flavor = "multi_thread")]
async fn open_streams_survive_enabling_auth_and_password_change() -> Result<()> {
    let server = Server::center()?;
    let (root, ann) = (user(&server, "root")?, user(&server, "ann")?);
    let mut watcher = root.watch(Watch::key("a")).await?;
    let mut denied = ann.watch(Watch::key("a")).await?;
    let pipeline = root.pipeline();
    let written = pipeline.put("a", "1").await?.await?;
    wait_for_revision(&mut denied, written).await?;

    enable_auth(&server).await?;
    if let Err(error) = pipeline.put("a", "2").await?.await {
        println!("the first operation after that: {error}");
    }
    let written = pipeline.put("a", "3").await?.await?;
    wait_for_revision(&mut watcher, written).await?;
    for _ in 0..2 {
        let response = timeout(DEADLINE, denied.next()).await;
        let error = response.context("it hangs")?.err().context("ann may not")?;
        ensure!(error.to_string().contains("denied"), "{error:?}");
    }

    let same = AuthUserChangePasswordRequest {
        name: "root".to_owned(),
        password: "secret".to_owned(),
    };
    let mut auth = AuthClient::connect(server.url()).await?;
    auth.user_change_password(as_root(&server, same).await?)
        .await?;
    let written = root.put("a", "4").await?;
    wait_for_revision(&mut watcher, written).await
}

/// Starts a server that requires client certificates. The returned directory holds one for `ann`.
fn center_with_certificates() -> Result<(Server, TempDir)> {
    let dir = TempDir::new_in(binary::scratch()?)?;
    let path = |name: &str| dir.path().join(name);
    let ctl = Ctl::default().in_directory(&dir);
    ctl.run("cert init --dir .")?;
    ctl.run("cert issue --dir . member 1")?;
    ctl.run("cert issue --dir . client ann")?;
    let config = format!(
        "[tls]\ncert = {:?}\nkey = {:?}\nclient_ca = {:?}\n",
        path("node-1.crt"),
        path("node-1.key"),
        path("client-ca.crt"),
    );
    let options = ServerOptions {
        config,
        ..ServerOptions::default()
    };
    Ok((Server::start(Kind::Center, options)?, dir))
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn broker_survives_temporary_loss_of_role() -> Result<()> {
        let server = Server::center()?;
        enable_auth(&server).await?;
        let mut auth = AuthClient::connect(server.url()).await?;
        let (name, role) = ("ann".to_owned(), "root".to_owned());
        let grant = AuthUserGrantRoleRequest {
            user: name.clone(),
            role: role.clone(),
        };
        auth.user_grant_role(as_root(&server, grant.clone()).await?)
            .await?;
        let ann = user(&server, "ann")?;
        let (broker, mut view) = brokers::serving(&ann, 1).await?;

        let revoke = AuthUserRevokeRoleRequest { name, role };
        auth.user_revoke_role(as_root(&server, revoke).await?)
            .await?;
        let ended = timeout(2 * brokers::LEASE, broker.ended()).await;
        ensure!(ended.is_err(), "it was only refused: {ended:?}");
        ensure!(!broker.lease().holds(), "longer than its lease");
        auth.user_grant_role(as_root(&server, grant).await?).await?;
        brokers::serve(&broker, &mut view).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn client_logs_in_again_after_token_is_lost() -> Result<()> {
        let mut server = Server::center()?;
        let user = |name: &str, password: &str| {
            let options = Options::new([server.url()]).deadline(DEADLINE);
            options.user(name, password).client()
        };
        let root = user("root", "secret")?;
        root.put("a", "1")
            .await
            .context("authentication is still disabled")?;
        let (ann, unauthenticated) = (user("ann", "secret")?, user("root", "guessed")?);
        enable_auth(&server).await?;
        root.put("a", "2").await?;
        let mut watcher = root.watch(Watch::key("a")).await?;

        let denied = ann.get("a").await.err().context("ann may not read")?;
        ensure!(denied.code() == Some(Code::PermissionDenied), "{denied:?}");
        let denied = ann
            .watch(Watch::key("a"))
            .await
            .err()
            .context("ann may not watch")?;
        ensure!(denied.to_string().contains("denied"), "{denied:?}");
        let denied = unauthenticated
            .get("a")
            .await
            .err()
            .context("a wrong password")?;
        ensure!(
            denied.to_string().contains("authentication failed"),
            "{denied:?}"
        );
        let anonymous = Options::new([server.url()]).deadline(DEADLINE).client()?;
        ensure!(anonymous.get("a").await.is_err());

        // Tokens are held only in memory.
        server.restart()?;
        let written = root.put("a", "3").await?;
        let response = tokio::time::timeout(DEADLINE, watcher.next()).await??;
        ensure!(
            format!("{response:?}").contains(&format!("revision: {written}")),
            "{response:?}"
        );
        Ok(())
    }

    /// Follows the documented procedure. The certificate names a nonexistent user, so only the login grants access.
    #[tokio::test(flavor = "multi_thread")]
    async fn brokers_with_login_keep_leases_when_auth_is_enabled() -> Result<()> {
        let (server, dir) = center_with_certificates()?;
        fs::write(dir.path().join("password"), "secret")?;
        let ctl = |line: &str| {
            let flags =
                "--timeout 60 --cacert client-ca.crt --cert client-ann.crt --key client-ann.key";
            server
                .ctl()
                .in_directory(&dir)
                .run(&format!("{flags} {line}"))
                .map(drop)
        };
        ctl("user add root --new-password-file password")?;
        ctl("user grant root root")?;
        ctl("role add broker")?;
        ctl("user add fleet --new-password-file password")?;
        ctl("user grant fleet broker")?;
        let read = |name: &str| fs::read(dir.path().join(name));
        let tls = Tls::new(read("client-ca.crt")?)
            .identity(read("client-ann.crt")?, read("client-ann.key")?);
        let options = Options::new([server.endpoint()])
            .deadline(DEADLINE)
            .tls(tls);
        let mut fleet = Vec::new();
        for node in 1..=3 {
            let client = options.clone().user("fleet", "secret").client()?;
            fleet.push(brokers::serving(&client, node).await?);
        }
        let (anonymous, mut anonymous_view) = brokers::serving(&options.client()?, 4).await?;

        ctl("access restrict")?;
        let restricted = Instant::now();
        // Long enough for every lease granted before authentication was enabled to expire.
        while restricted.elapsed() < 2 * brokers::LEASE {
            for (broker, _) in &fleet {
                ensure!(
                    broker.lease().holds(),
                    "lost after {:?}",
                    restricted.elapsed()
                );
            }
            wait::back_off().await;
        }
        ensure!(
            !anonymous.lease().holds(),
            "a broker without a login is locked out"
        );
        // Their cluster watches survive too.
        for (_, view) in &mut fleet {
            let is_fenced = |layout: &Layout| {
                layout
                    .nodes
                    .get(&4)
                    .is_some_and(|node| node.state() == NodeState::Fenced)
            };
            timeout(DEADLINE, view.wait_for(is_fenced)).await??;
        }
        ctl("--user root --password-file password access open")?;
        brokers::serve(&anonymous, &mut anonymous_view).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn client_certificate_is_presented_and_required() -> Result<()> {
        let (server, dir) = center_with_certificates()?;
        let path = |name: &str| dir.path().join(name);
        let read = |name: &str| fs::read(path(name)).with_context(|| name.to_owned());
        let options =
            || Options::new([server.endpoint()]).deadline(std::time::Duration::from_secs(5));
        let tls = Tls::new(read("client-ca.crt")?);
        let known = tls
            .clone()
            .identity(read("client-ann.crt")?, read("client-ann.key")?);
        let client = options().deadline(DEADLINE).tls(known).client()?;
        client.put("a", "1").await?;
        let unauthenticated = options().tls(tls).client()?;
        let error = unauthenticated
            .get("a")
            .await
            .err()
            .context("it has no certificate")?;
        println!("without a certificate: {error}");
        let plain = options()
            .client()?
            .get("a")
            .await
            .err()
            .context("not encrypted")?;
        println!("without TLS: {plain}");
        Ok(())
    }
}
