//! `snapshot restore`: creates the data directory of a new cluster from a backup.

use std::io::BufReader;

use placement_center::maintenance::backup::{self, Plan};
use serde::Serialize;

use crate::Error;
use crate::arguments::RestoreSnapshot;
use crate::output::{Output, table};
use crate::progress::Progress;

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

/// Restores a backup.
pub fn run(output: &Output, arguments: &RestoreSnapshot) -> Result<(), Error> {
    let (file, length) = super::open(&arguments.file)?;
    let plan = Plan {
        data_path: arguments.data_path.clone(),
        node_id: arguments.node_id,
        cluster_name: arguments.cluster_name.clone(),
        nodes: arguments.initial_members(),
        attempt: arguments.attempt,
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
