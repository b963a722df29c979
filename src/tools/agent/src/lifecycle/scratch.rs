//! The temporary data directory of an ephemeral worker.

use crate::config::Config;
use crate::system::records::Records;
use std::fs::{DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;

const OWNER_ONLY: u32 = 0o700;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub fn create() -> io::Result<TempDir> {
    tempfile::Builder::new()
        .prefix("placement-agent-")
        .permissions(Permissions::from_mode(OWNER_ONLY))
        .tempdir()
}

/// Protects the directory from systemd-tmpfiles, and creates it again if something else deletes it.
pub async fn maintain(config: &Config, on_loss: impl Fn()) -> ! {
    while config.is_ephemeral() {
        let _lock = lock(&config.data);
        // Fails while the directory exists.
        while DirBuilder::new()
            .mode(OWNER_ONLY)
            .create(&config.data)
            .is_err()
        {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        log::warn!("{} was deleted; creating it again", config.data.display());
        if let Err(error) = Records::open(&config.data, config.user.as_deref()) {
            log::error!("{error}");
        }
        on_loss();
    }
    std::future::pending().await
}

/// systemd-tmpfiles skips a locked directory.
fn lock(directory: &Path) -> Option<File> {
    File::open(directory)
        .ok()
        .filter(|file| file.try_lock_shared().is_ok())
}
