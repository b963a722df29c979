//! Bootstraps a cluster with authentication enabled, so that no client ever finds it open.

use crate::node::{Listeners, RunningMember};
use admin_service::monitoring::log_level::LogLevel;
use anyhow::{Context, Result, ensure};
use config::{BackupConfig, Config, DnsConfig};
use frontend::auth::password::Password;
use frontend::auth::service::AuthService;
use frontend::raft::Deadline;
use protocol::placement::internal::v1::RoleOfUser;
use protocol::placement::internal::v1::auth_change::Change;
use state_machine::auth::ROOT;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

const PASSWORD_BYTES_MAX: u64 = 4096;
/// The time for each step. It is generous, because nothing else waits.
const STEP_TIME: Duration = Duration::from_secs(60);

/// Checks that a server with an empty volume can start with `set.admin`.
pub(super) fn check(config: &Config) -> Result<()> {
    let has_secret = config.cluster_token.is_required() || config.tls.peer.is_set();
    ensure!(
        config.set.admin.is_empty() || has_secret || config.set.members.len() == 1,
        "with set.admin, a server joins only with a secret: give all servers the same cluster_token_file"
    );
    password(config).map(drop)
}

/// The password of `set.admin`. It is empty if that user has only a certificate.
pub(super) fn password(config: &Config) -> Result<String> {
    let Some(path) = &config.set.admin_password_file else {
        let can_log_in = config.set.admin.is_empty() || config.tls.client.ca.is_some();
        ensure!(
            can_log_in,
            "set.admin could never log in: it needs set.admin_password_file or tls.client_ca"
        );
        return Ok(String::new());
    };
    ensure!(
        !config.set.admin.is_empty(),
        "set.admin_password_file has no effect without set.admin"
    );
    let password = host::encoding::first_line(path, PASSWORD_BYTES_MAX);
    let password = password.with_context(|| format!("read set.admin_password_file {path:?}"))?;
    ensure!(
        !password.is_empty(),
        "the first line of set.admin_password_file {path:?} is empty"
    );
    Ok(password)
}

/// Creates the data directory of `config` with a server that listens on random loopback ports.
pub(super) async fn bootstrap(
    config: Config,
    user: &str,
    password: &str,
    logging: Arc<dyn LogLevel>,
) -> Result<()> {
    let config = Config {
        addr: Ipv4Addr::LOCALHOST.into(),
        peer_addr: Ipv4Addr::LOCALHOST.into(),
        grpc_port: 0,
        http_port: 0,
        peer_port: 0,
        metrics_port: None,
        dns: DnsConfig::default(),
        backup: BackupConfig::default(),
        wants_logins: false,
        ..config
    };
    let listeners = Listeners::bind(&config)?;
    let node = RunningMember::start(config, listeners, logging).await?;
    // No client can reach this server. The one that follows it waits for the set again.
    node.cluster.formed.cancel();
    node.ready(STEP_TIME).await?;
    let enabled = enable(&node.auth, user, password).await;
    node.shutdown(STEP_TIME).await?;
    enabled
}

async fn enable(auth: &AuthService, user: &str, password: &str) -> Result<()> {
    let deadline = Deadline::after(STEP_TIME);
    // Authentication needs a user named root.
    for user in BTreeSet::from([user, ROOT]) {
        auth.add_user(
            user.to_owned(),
            Password::new(password.to_owned()),
            deadline,
        )
        .await?;
        let grant = Change::GrantRole(RoleOfUser {
            user: user.to_owned(),
            role: ROOT.to_owned(),
        });
        auth.change_users(
            &format!("grant role {ROOT:?} to user {user:?}"),
            grant,
            deadline,
        )
        .await?;
    }
    Ok(auth
        .change_users("enable authentication", Change::Enable(true), deadline)
        .await?)
}
