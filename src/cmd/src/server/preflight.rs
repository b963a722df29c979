//! Startup checks, shared with `--check-config` and `doctor` so that they agree with a real start.

use std::io::ErrorKind;

use anyhow::Context;
use placement_center::auth::Jwt;
use placement_center::node::Listeners;
use placement_center::tls::Tls;

use super::remedies;
use crate::logging::{self, LogOptions};
use crate::settings::Effective;

/// Checks the directories and files that the settings name. Binds and creates nothing.
pub fn check_files(effective: &Effective) -> anyhow::Result<()> {
    let node = &effective.settings.node;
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
            return Err(remedies::explain_bind(&error));
        }
        warnings.push(format!(
            "{} ({}) is in use: a start fails while that process, which may be this node, runs",
            error.address, error.key
        ));
    }
    Ok(warnings)
}
