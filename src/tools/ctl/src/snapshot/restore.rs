//! `snapshot restore`: creates the data directory of a new cluster from a backup.

use std::io::BufReader;
use std::num::NonZeroU8;

use backup::Plan;
use host::clock::unix_millis;
use serde::Serialize;
use state_machine::bump::{Bump, Jump};

use crate::Error;
use crate::arguments::RestoreSnapshot;
use crate::output::{Output, table};
use crate::progress::Progress;

/// A `--stamp` further from now than this was probably copied from an earlier restore.
const STAMP_AGE_MS_MAX: u64 = 24 * 3600 * 1000;

/// The printed result.
#[derive(Debug, Serialize)]
struct View {
    data_path: String,
    node_id: u64,
    cluster_id: String,
    /// The revision of the backup.
    revision: i64,
    /// The revision at which the new cluster starts.
    new_revision: i64,
    keys: u64,
}

/// Decides how far the counters move. Several members must restore the same state, so none can use its own clock.
fn jump(arguments: &RestoreSnapshot, now_ms: u64) -> Result<Jump, String> {
    let revisions = Bump::from(arguments.bump).revisions;
    let now = now_ms / 1000;
    let time_ms = match arguments.stamp.map(|seconds| seconds.saturating_mul(1000)) {
        Some(stamp) if stamp.abs_diff(now_ms) > STAMP_AGE_MS_MAX => {
            return Err(format!(
                "--stamp is more than a day from this machine's clock: pass --stamp {now} on every member"
            ));
        }
        Some(stamp) => Some(stamp),
        None if revisions == Some(0) => None,
        None if arguments.nodes.len() <= 1 => Some(now_ms),
        // The operator has chosen the distance.
        None if arguments.attempt.is_some() || revisions.is_some() => None,
        None => {
            return Err(format!(
                "an earlier restore of this backup would have issued the same revisions and tokens: add --stamp {now}, \
                 the same number on every member, or restore one member and let the others join"
            ));
        }
    };
    if time_ms.is_some_and(|time_ms| time_ms < Jump::EPOCH_MS) {
        return Err(
            "this machine's clock is before 2025, so revisions and tokens could repeat: set it"
                .to_owned(),
        );
    }
    Ok(Jump {
        attempt: arguments.attempt.unwrap_or(NonZeroU8::MIN),
        time_ms,
    })
}

/// Restores a backup.
pub fn run(output: &Output, arguments: &RestoreSnapshot) -> Result<(), Error> {
    let (file, length) = super::open(&arguments.file)?;
    let plan = Plan {
        data_path: arguments.data_path.clone(),
        node_id: arguments.node_id,
        cluster_name: arguments.cluster_name.clone(),
        nodes: arguments.initial_members(),
        jump: jump(arguments, unix_millis()).map_err(Error::Center)?,
        bump: arguments.bump.into(),
    };
    let mut progress = Progress::new("restoring", length);
    let restored = backup::restore(BufReader::new(file), &plan, |read| progress.reached(read));
    progress.clear();
    let restored = restored?;
    let view = View {
        data_path: plan.data_path.display().to_string(),
        node_id: plan.node_id,
        cluster_id: format!("{:016x}", restored.cluster_id),
        revision: restored.backup.header.revision,
        new_revision: restored.revision,
        keys: restored.backup.header.keys,
    };
    output.print(&view, |view| {
        let row = vec![
            view.data_path.clone(),
            view.node_id.to_string(),
            view.cluster_id.clone(),
            view.revision.to_string(),
            view.keys.to_string(),
            view.new_revision.to_string(),
        ];
        table(
            &[
                "DATA PATH",
                "MEMBER",
                "CLUSTER",
                "REVISION",
                "KEYS",
                "NEW REVISION",
            ],
            [row],
        )
    })?;
    Ok(())
}
