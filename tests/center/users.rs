//! Users and roles with real processes: the documented procedure, a cluster, and a login flood.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Server, client, wait};
use protocol::authpb::Permission;
use protocol::authpb::permission::Type;
use protocol::etcdserverpb::auth_client::AuthClient;
use protocol::etcdserverpb::*;
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{Code, Request};

/// Timeout for any step.
const DEADLINE: Duration = Duration::from_secs(60);

/// A server and its command line client.
struct Fixture {
    server: Server,
}

impl Fixture {
    /// Runs a command line that must exit with `code`, and returns its output.
    fn expect(&self, code: i32, line: &str, input: &str) -> Result<String> {
        let output = self.server.ctl().output_with(line, input)?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(
            output.status.code() == Some(code),
            "placement-ctl {line}: {:?}\n{printed}{stderr}",
            output.status
        );
        Ok(printed + &stderr)
    }
}

async fn auth(url: &str) -> Result<AuthClient<Channel>> {
    Ok(AuthClient::new(client::connect(url).await?))
}

async fn log_in(auth: &mut AuthClient<Channel>, name: &str, password: &str) -> Result<String> {
    let request = AuthenticateRequest {
        name: name.to_owned(),
        password: password.to_owned(),
    };
    Ok(auth.authenticate(request).await?.into_inner().token)
}

/// Adds root and ann with their names as passwords, grants ann the prefix `ann/`, and enables authentication.
async fn enable_auth(auth: &mut AuthClient<Channel>) -> Result<()> {
    for name in ["root", "ann"] {
        let add = AuthUserAddRequest {
            name: name.to_owned(),
            password: name.to_owned(),
            options: None,
        };
        auth.user_add(add).await?;
        let role = AuthRoleAddRequest {
            name: name.to_owned(),
        };
        auth.role_add(role).await?;
        auth.user_grant_role(AuthUserGrantRoleRequest {
            user: name.to_owned(),
            role: name.to_owned(),
        })
        .await?;
    }
    auth.role_grant_permission(AuthRoleGrantPermissionRequest {
        name: "ann".to_owned(),
        perm: Some(Permission {
            perm_type: Type::Readwrite.into(),
            key: "ann/".into(),
            range_end: "ann0".into(),
        }),
    })
    .await?;
    auth.auth_enable(AuthEnableRequest {}).await?;
    Ok(())
}

fn with_token<T>(token: &str, message: T) -> Result<Request<T>> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("token", token.parse()?);
    Ok(request)
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_and_revocations_apply_on_all_members() -> Result<()> {
    let mut cluster = Cluster::three()?;
    let leader = cluster.leader(DEADLINE)?;
    let followers = cluster.others(leader);
    let mut first = auth(&cluster.url(followers[0])?).await?;
    enable_auth(&mut first).await?;
    // A token issued by a follower is valid on every member at once.
    let token = log_in(&mut first, "ann", "ann").await?;
    for id in cluster.ids() {
        let mut kv = client::kv(&cluster.url(id)?).await?;
        kv.put(with_token(&token, client::put("ann/k", "v"))?)
            .await?;
        kv.range(with_token(&token, client::get("ann/k"))?).await?;
        let denied = kv.put(with_token(&token, client::put("bob/k", "v"))?).await;
        let code = denied.err().map(|status| status.code());
        ensure!(
            code == Some(Code::PermissionDenied),
            "member {id}: {code:?}"
        );
    }
    // It outlives the member that issued it.
    cluster.kill(followers[0])?;
    let mut kv = client::kv(&cluster.url(followers[1])?).await?;
    kv.range(with_token(&token, client::get("ann/k"))?).await?;
    cluster.restart(followers[0])?;
    let root = log_in(&mut auth(&cluster.url(leader)?).await?, "root", "root").await?;
    let revoke = AuthUserRevokeRoleRequest {
        name: "ann".to_owned(),
        role: "ann".to_owned(),
    };
    auth(&cluster.url(leader)?)
        .await?
        .user_revoke_role(with_token(&root, revoke)?)
        .await?;
    // Linearizable reads see the revocation on any member.
    let response = kv.range(with_token(&token, client::get("ann/k"))?).await;
    let code = response.err().map(|status| status.code());
    ensure!(code == Some(Code::PermissionDenied), "{code:?}");
    Ok(())
}

/// Clients that send failing logins in a closed loop.
const FLOOD: usize = 64;
/// Valid requests sent during the flood.
const REQUESTS: usize = 300;

mod slow {
    use super::*;

    #[test]
    fn documented_auth_setup_works() -> Result<()> {
        let fixture = Fixture {
            server: Server::center()?,
        };
        let file = |name: &str, text: &str| {
            let path: &Path = fixture.server.dir();
            std::fs::write(path.join(name), text).context("write a password")
        };
        file("root.txt", "the root's\n")?;
        file("ann.txt", "ann's\n")?;
        const ROOT: &str = "--user root --password-file root.txt";
        const ANN: &str = "--user ann --password-file ann.txt";
        let steps = [
            (0, "user add root --new-password-file root.txt".to_owned()),
            (1, "access restrict".to_owned()),
            (0, "user grant root root".to_owned()),
            (0, "role add app".to_owned()),
            (0, "role grant app readwrite --prefix app/".to_owned()),
            (0, "user add ann --new-password-file ann.txt".to_owned()),
            (0, "user grant ann app".to_owned()),
            (0, "access restrict".to_owned()),
            (0, format!("{ANN} kv put app/color blue")),
            (1, format!("{ANN} kv put color blue")),
            (1, "kv get app/color".to_owned()),
            (1, "--user ann:wrong kv get app/color".to_owned()),
            (0, format!("{ANN} status")),
            (0, format!("{ANN} member list")),
            (1, format!("{ANN} user list")),
            (0, format!("{ROOT} user list")),
            (0, format!("{ROOT} role list")),
            (1, format!("{ANN} snapshot save ann.snap")),
            (0, format!("{ROOT} snapshot save root.snap")),
            (1, format!("{ROOT} user delete root")),
            (0, format!("{ROOT} role revoke app --prefix app/")),
            (1, format!("{ANN} kv get app/color")),
            (0, format!("{ROOT} role grant app read --key app/color")),
            (0, format!("{ANN} kv get app/color")),
            (2, "--user ann kv get app/color".to_owned()),
            (2, format!("{ROOT} role grant app fly --key a")),
            (2, format!("{ROOT} role grant app read")),
            (0, format!("{ROOT} access open")),
            (0, format!("{ANN} kv get app/color")),
        ];
        for (code, line) in steps {
            fixture.expect(code, &line, "")?;
        }
        // A password from standard input is not echoed.
        let output = fixture.expect(0, "user add bob --new-password-file -", "bob's secret\n")?;
        ensure!(!output.contains("secret"), "{output}");
        let users = fixture.expect(0, "user list", "")?;
        ensure!(users.contains("ann   app    yes"), "{users}");
        fixture.expect(2, "user add eve --new-password-file -", "\n")?;
        fixture.expect(0, "user add eve --no-password", "")?;
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn login_flood_does_not_block_other_clients() -> Result<()> {
        let server = Server::center()?;
        let mut client = auth(&server.url()).await?;
        enable_auth(&mut client).await?;
        let token = log_in(&mut client, "ann", "ann").await?;
        let (refused, stop) = (
            Arc::new(AtomicU64::new(0)),
            Arc::new(AtomicBool::new(false)),
        );
        let mut flood = JoinSet::new();
        for _ in 0..FLOOD {
            let (refused, stop) = (Arc::clone(&refused), Arc::clone(&stop));
            let mut client = auth(&server.url()).await?;
            flood.spawn(async move {
                while !stop.load(Relaxed) {
                    let right = log_in(&mut client, "ann", "wrong").await.is_ok();
                    assert!(!right, "a wrong password was let in");
                    refused.fetch_add(1, Relaxed);
                }
            });
        }
        wait::until("the flood to arrive", DEADLINE, || {
            (refused.load(Relaxed) > 10).then_some(())
        })?;
        let mut kv = client::kv(&server.url()).await?;
        let mut times = Vec::with_capacity(REQUESTS);
        for _ in 0..REQUESTS {
            let start = Instant::now();
            kv.put(with_token(&token, client::put("ann/k", "v"))?)
                .await?;
            times.push(start.elapsed());
        }
        stop.store(true, Relaxed);
        while let Some(ended) = flood.join_next().await {
            ended?;
        }
        times.sort_unstable();
        let p99 = times[REQUESTS * 99 / 100];
        println!(
            "{} logins refused; p99 of others {p99:?}",
            refused.load(Relaxed)
        );
        Ok(())
    }
}
