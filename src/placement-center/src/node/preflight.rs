//! Startup checks, shared with `--check-config` and `doctor` so that they agree with a real start.

use std::io::ErrorKind;

use super::Listeners;
use anyhow::{Context, anyhow};
use frontend::auth::jwt::Jwt;
use frontend::tls::Tls;

use super::BindError;
use admin_service::logging::{self, LogOptions};
use config::settings::Effective;

/// Checks that each setting has an effect, and the directories and files that they name. Binds and creates nothing.
pub fn check_files(effective: &Effective) -> anyhow::Result<()> {
    let node = &effective.settings.node;
    effective.check_effective()?;
    effective.check_paths()?;
    logging::check(&LogOptions::from_settings(effective))?;
    Tls::open(&node.tls, 1).context("cannot load the [tls] files")?;
    Jwt::open(&node.auth).context("cannot load the [auth] files")?;
    Ok(())
}

/// Checks the data directory without opening it.
pub fn check_data_directory(effective: &Effective) -> anyhow::Result<()> {
    let checked = effective.settings.node.check_data_directory();
    Ok(checked.map_err(|invalid| effective.located(invalid))?)
}

/// Checks that the listeners could be bound. A port in use is returned as a warning: a configuration is often checked
/// while the server that it is meant for still runs.
pub fn check_listeners(effective: &Effective) -> anyhow::Result<Vec<String>> {
    let mut warnings = Vec::new();
    for error in Listeners::probe(&effective.settings.node) {
        if error.source.kind() != ErrorKind::AddrInUse {
            return Err(explain_bind(&error));
        }
        warnings.push(format!(
            "{} ({}) is in use: a start fails while that process, which may be this node, runs",
            error.address, error.key
        ));
    }
    Ok(warnings)
}

pub fn explain_bind(error: &BindError) -> anyhow::Error {
    let (key, address) = (error.key, error.address);
    let flag = key.replace(['_', '.'], "-");
    match error.source.kind() {
        ErrorKind::AddrInUse => anyhow!(
            "port {} on {} is in use by another process ({key}): stop that process, or choose another port \
             with {key} or --{flag}",
            address.port(),
            address.ip()
        ),
        ErrorKind::PermissionDenied => anyhow!(
            "no permission to listen on port {} ({key}): choose a port from 1024 up with {key} or --{flag}",
            address.port()
        ),
        ErrorKind::AddrNotAvailable => anyhow!(
            "{} is not an address of this machine ({}): choose one that is, or 127.0.0.1",
            address.ip(),
            match key {
                "peer_port" => "peer_addr",
                "metrics_port" => "metrics_addr",
                "dns.port" => "dns.addr",
                _ => "addr",
            }
        ),
        _ => anyhow!("cannot listen on {address} ({key}): {}", error.source),
    }
}
