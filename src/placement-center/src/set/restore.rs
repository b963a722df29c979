//! `placement-member restore`: creates a container's data directory from a backup, beside the server that waits for it.

use super::volume::{Enrollment, Volume};
use super::{Pod, SURVEY_INTERVAL, new_id, notices};
use anyhow::{Context, Result, ensure};
use http::StatusCode;
use pods::notices::METRICS_PORT;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::process::{Command, ExitStatus};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a restore waits for the other members to start, and for DNS caches to expire.
const DISCOVERY_TIME: Duration = Duration::from_secs(90);
const SCRATCH: &str = "restoring";

/// Restores the backup on standard input, and blocks meanwhile. Returns the status of `placement-ctl snapshot restore`,
/// which gets the `flags`.
///
/// # Errors
/// A member may have data, or the volume is unusable.
pub async fn restore(pod: &Pod, flags: &[OsString]) -> Result<ExitStatus> {
    ensure!(
        !pod.may_bootstrap,
        "turn bootstrapping off first, or an empty cluster may start during the restore"
    );
    let volume = Volume::of(&pod.data_path)?;
    let deadline = Instant::now() + DISCOVERY_TIME;
    loop {
        ensure!(
            volume.is_empty(),
            "{}-{} has data; a restore needs an empty volume",
            pod.set,
            pod.ordinal
        );
        // The server asks the others, because only it has the flags that may name the token and the certificates.
        let reason = match pods::notices::get("127.0.0.1", METRICS_PORT, notices::RESTORABLE).await
        {
            Some((StatusCode::OK, _)) => break,
            Some((_, reason)) => reason,
            None => "`placement-member run` does not respond in this container".to_owned(),
        };
        ensure!(
            Instant::now() < deadline,
            "a restore needs all volumes empty: {reason}"
        );
        sleep(SURVEY_INTERVAL).await;
    }
    let restored = create(pod, &volume, flags);
    volume.scratch(SCRATCH)?;
    restored
}

fn create(pod: &Pod, volume: &Volume, flags: &[OsString]) -> Result<ExitStatus> {
    let scratch = volume.scratch(SCRATCH)?;
    let backup = scratch.join("backup");
    let data = scratch.join("data");
    let copied = fs::create_dir(&scratch)
        .and_then(|()| io::copy(&mut io::stdin(), &mut File::create(&backup)?));
    copied.with_context(|| format!("copy standard input to {}", backup.display()))?;
    let node_id = new_id(pod.ordinal);
    let status = Command::new("placement-ctl")
        .args(["snapshot", "restore", "--data-path"])
        .args([&data, &backup])
        .arg(format!("--node-id={node_id}"))
        .arg(format!("--cluster-name={}", pod.cluster_name))
        .arg(format!("--nodes={node_id}={}", pod.peer_address()))
        .args(flags)
        .status()
        .context("run placement-ctl")?;
    if status.success() {
        volume.enroll(&Enrollment {
            node_id,
            join: Vec::new(),
        })?;
        volume.install(&data)?;
    }
    Ok(status)
}
