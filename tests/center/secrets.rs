//! Passwords and tokens never appear in the Raft log, the state, a snapshot, or the server's output.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use harness::Server;
use protocol::authpb::Permission;
use protocol::etcdserverpb::auth_client::AuthClient;
use protocol::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserGrantRoleRequest, AuthenticateRequest,
};
use serde_json::{Value, json};

/// Distinctive passwords to search for.
const PASSWORDS: [&str; 5] = [
    "planted-root-7d1f",
    "planted-user-93ab",
    "planted-next-c04e",
    "planted-rest-51d8",
    "planted-wrong-2b6a",
];

#[tokio::test(flavor = "multi_thread")]
async fn secrets_are_not_persisted_or_logged() -> Result<()> {
    let [root, user, next, rest, wrong] = PASSWORDS.map(str::to_owned);
    let mut server = Server::center()?;
    log_all(&server)?;
    let mut auth = AuthClient::connect(server.url()).await?;
    for (name, password) in [("root", &root), ("ann", &user)] {
        let add = AuthUserAddRequest {
            name: name.to_owned(),
            password: password.clone(),
            options: None,
        };
        auth.user_add(add).await?;
    }
    let name = "app".to_owned();
    auth.role_add(AuthRoleAddRequest { name: name.clone() })
        .await?;
    let perm = Some(Permission {
        key: "marker-of-the-log".into(),
        ..Permission::default()
    });
    auth.role_grant_permission(AuthRoleGrantPermissionRequest { name, perm })
        .await?;
    auth.user_grant_role(AuthUserGrantRoleRequest {
        user: "root".to_owned(),
        role: "root".to_owned(),
    })
    .await?;
    auth.user_change_password(AuthUserChangePasswordRequest {
        name: "ann".to_owned(),
        password: next.clone(),
    })
    .await?;
    auth.auth_enable(AuthEnableRequest {}).await?;
    let login = |name: &str, password: &str| AuthenticateRequest {
        name: name.to_owned(),
        password: password.to_owned(),
    };
    let token = auth
        .authenticate(login("ann", &next))
        .await?
        .into_inner()
        .token;
    ensure!(auth.authenticate(login("ann", &wrong)).await.is_err());
    let rest_token = over_http(&server, &root, &rest)?;

    // A restart replays the log and flushes the state to disk.
    ensure!(server.stop()?.success());
    server.restart()?;
    ensure!(server.stop()?.success());
    let mut texts = PASSWORDS.map(str::to_owned).to_vec();
    texts.extend([token, rest_token]);
    let mut found_marker = false;
    visit(server.dir(), &mut |path, bytes| {
        let holds = |text: &str| {
            bytes
                .windows(text.len())
                .any(|part| part == text.as_bytes())
        };
        found_marker |= holds("marker-of-the-log");
        match texts.iter().find(|text| holds(text)) {
            Some(text) => anyhow::bail!("{} holds {text}", path.display()),
            None => Ok(()),
        }
    })?;
    ensure!(found_marker, "the search did not find the marker key");
    let audit = server.everything_logged();
    for line in [
        "anonymous at 127.0.0.1:",
        "add user \"ann\": done",
        "log in as \"ann\": authentication failed",
        "\"root\" at 127.0.0.1:",
    ] {
        ensure!(audit.contains(line), "the audit log has no {line:?}");
    }
    Ok(())
}

/// Sets the most verbose log level.
fn log_all(server: &Server) -> Result<()> {
    let agent = ureq::Agent::new_with_defaults();
    let level = agent
        .put(format!("{}/v1/log-level", server.http_url()))
        .header("content-type", "application/json");
    level.send("{\"level\": \"trace\"}")?;
    Ok(())
}

/// Creates a user and logs in over the HTTP API. Returns the token.
fn over_http(server: &Server, root: &str, password: &str) -> Result<String> {
    let agent: ureq::Agent = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .build()
        .into();
    let url = |path: &str| format!("{}{path}", server.http_url());
    let basic = format!("Basic {}", base64(format!("root:{root}").as_bytes()));
    let body = json!({ "name": "rest", "password": password });
    let added = agent
        .post(url("/v1/users"))
        .header("authorization", &basic)
        .header("content-type", "application/json")
        .send(body.to_string())?;
    ensure!(added.status() == 201, "{added:?}");
    let mut response = agent
        .post(url("/v1/login"))
        .header("content-type", "application/json")
        .send(body.to_string())?;
    let response: Value = serde_json::from_str(&response.body_mut().read_to_string()?)?;
    let token = response["token"].as_str().context("a token")?;
    Ok(token.to_owned())
}

/// Standard base64, for the one header that needs it.
fn base64(bytes: &[u8]) -> String {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for chunk in bytes.chunks(3) {
        let mut group = [0; 3];
        group[..chunk.len()].copy_from_slice(chunk);
        let bits = u32::from_be_bytes([0, group[0], group[1], group[2]]);
        for position in 0..4 {
            let index = (bits >> (18 - 6 * position)) & 63;
            text.push(if position <= chunk.len() {
                char::from(LETTERS[index as usize])
            } else {
                '='
            });
        }
    }
    text
}

/// Calls `inspect` for every file under the directory.
fn visit(dir: &Path, inspect: &mut dyn FnMut(&Path, &[u8]) -> Result<()>) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            visit(&path, inspect)?
        } else {
            inspect(&path, &fs::read(&path)?)?
        }
    }
    Ok(())
}
