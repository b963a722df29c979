//! Checks an existing data directory against the configuration, without starting a node on it.

use std::error::Error;

use storage::DataDir;

use super::validate::invalid;
use super::{Config, Invalid};

impl Config {
    /// Checks that `data_path` is empty or a data directory of this node that this user can open. Changes nothing; see
    /// [`DataDir::inspect`].
    ///
    /// # Errors
    /// Why a start would refuse the directory.
    pub fn check_data_directory(&self) -> Result<(), Invalid> {
        let identity = DataDir::inspect(&self.data_path).map_err(|error| {
            let reason = match error.source() {
                Some(source) => format!("{error}: {source}"),
                None => error.to_string(),
            };
            let path = format!("{:?}", self.data_path.display().to_string());
            invalid("data_path", path, reason)
        })?;
        match identity {
            Some(identity) if identity.node_id != self.node_id && !self.is_in_set() => {
                Err(invalid(
                    "node_id",
                    self.node_id.to_string(),
                    format!(
                        "the data directory {} belongs to node {}",
                        self.data_path.display(),
                        identity.node_id
                    ),
                ))
            }
            _ => Ok(()),
        }
    }
}
