//! The flags that restore, import and `--force-new-cluster` share.

use clap::{Args, value_parser};
use state_machine::bump::Bump;

/// Flags for bumping the key revision.
#[derive(Clone, Copy, Debug, Args)]
pub struct BumpArguments {
    /// Move the key revision ahead by N, so that no client sees a revision twice; reads and watches at a skipped
    /// revision fail as compacted. 0 keeps the numbering [default: 1000000000000, which in a recovery grows with the
    /// clock]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(..=Bump::MAX))]
    bump_revision: Option<u64>,
    /// Also compact all history before the new revision, forcing every watcher to resync
    #[arg(long)]
    mark_compacted: bool,
}

impl From<BumpArguments> for Bump {
    fn from(arguments: BumpArguments) -> Bump {
        Bump {
            revisions: arguments.bump_revision,
            mark_compacted: arguments.mark_compacted,
        }
    }
}
