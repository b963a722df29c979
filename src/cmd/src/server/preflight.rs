//! The checks before a start. `--check-config` and `doctor` run them too, so that what they approve starts.

use std::io::ErrorKind;

use anyhow::Context;
use placement_center::auth::Jwt;
use placement_center::node::Listeners;
use placement_center::tls::Tls;

use super::refusal;
use crate::logging::{self, Wanted};
use crate::settings::Effective;

/// Checks the directories and files that the settings name. Binds and creates nothing.
pub fn check_files(effective: &Effective) -> anyhow::Result<()> {
    let node = &effective.settings.node;
    effective.check_paths()?;
    logging::check(&Wanted::from_settings(effective))?;
    Tls::open(&node.tls, 1).context("the files of [tls] cannot serve")?;
    Jwt::open(&node.auth).context("the files of [auth] cannot serve")?;
    Ok(())
}

/// Checks the data directory, which a start finds out about by opening it.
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
            return Err(refusal::of_bind(&error));
        }
        warnings.push(format!(
            "{} ({}) is in use: a start fails while that process, which may be this node, runs",
            error.address, error.key
        ));
    }
    Ok(warnings)
}
