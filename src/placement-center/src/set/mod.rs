//! A member set: servers that share one configuration, and decide among themselves which one bootstraps, joins or may
//! stop. `docs/guides/membership.md` has the rules.
//!
//! `decide` holds the decisions, and the other modules gather their input and carry them out. The binary starts and
//! stops the node.

mod administrator;
mod arrival;
mod decide;
mod departure;
mod inquire;
mod notices;
mod pod;
mod restore;
mod volume;

pub use departure::SafeStop;
pub use pod::Pod;
pub use restore::restore;

use anyhow::{Context, Result, anyhow, ensure};
use config::settings::check_writable;
use config::{Config, SET_MEMBERS_MAX};
use host::clock::unix_seconds;
use std::time::Duration;
use storage::DataDir;
use volume::Volume;

/// The pause between two rounds of inquiries.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);

/// One server of a set.
#[derive(Clone, Debug)]
pub struct SetMember {
    config: Config,
    /// This server's entry in `set.members`.
    address: String,
    volume: Volume,
    pod: Option<Pod>,
}

impl SetMember {
    /// Checks the files that the set needs, and creates nothing. Returns `None` unless `set.members` is configured.
    ///
    /// # Errors
    /// The volume or the administrator's password is unusable.
    pub fn open(config: &Config, pod: Option<Pod>) -> Result<Option<SetMember>> {
        if !config.is_in_set() {
            return Ok(None);
        }
        let volume = Volume::of(&config.data_path)?;
        let usable = if volume.is_data_mounted() && !volume.has_identity() {
            Err("data_path is a mount point".to_owned())
        } else {
            check_writable(&volume.root)
        };
        usable.map_err(|reason| {
            let example = config.data_path.join("data");
            anyhow!(
                "a member of a set keeps files beside data_path, but {reason}: use a \
                 subdirectory, such as {example:?}"
            )
        })?;
        ensure!(
            !DataDir::is_founded(&volume.root),
            "data_path is inside the data directory {}: move that directory's files into data_path",
            volume.root.display()
        );
        if volume.is_empty() {
            administrator::check(config)?;
        }
        Ok(Some(SetMember {
            config: config.clone(),
            address: config
                .advertise
                .peer
                .clone()
                .context("advertise_peer is not set")?,
            volume,
            pod,
        }))
    }
}

/// A cluster never accepts an id twice, so a new data directory gets the time in seconds, followed by the server's
/// position. The first member's id also goes into the cluster's id, so two clusters of the same name reject each other.
fn new_id(position: usize) -> u64 {
    unix_seconds() * SET_MEMBERS_MAX as u64 + position as u64
}

/// Logs what a server waits for, unless that is unchanged.
#[derive(Default)]
struct WaitLog(String);

impl WaitLog {
    fn report(&mut self, text: String) {
        if text != self.0 {
            log::warn!("{text}");
            self.0 = text;
        }
    }
}

#[cfg(test)]
mod tests;
