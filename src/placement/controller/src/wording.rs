//! The sentences in which the controller reports what blocks work. No decision reads them.

use crate::copies::status::Blocker;
use placement_model::unlogged::intents::Blocks;
use std::fmt;

/// A rolling restart has stopped, and `job`, a name such as `orders/3`, may run its new version.
pub(crate) struct PausedBalancing {
    pub(crate) restart: u64,
    pub(crate) job: String,
}

impl Blocks for PausedBalancing {
    fn remedy(&self) -> String {
        "install a version that works, and restart the workers on which jobs fail".to_owned()
    }
}

impl fmt::Display for PausedBalancing {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PausedBalancing { restart, job } = self;
        write!(
            formatter,
            "balancing is paused since rolling restart {restart} has stopped, because a move could start the new \
             version; it goes on once the jobs that may run that version, such as {job}, have worked for a while"
        )
    }
}

impl Blocks for Blocker {
    fn remedy(&self) -> String {
        let remedy = match self {
            Blocker::MovesPaused => "`placement-ctl cluster resume-moves`",
            Blocker::Stalled { .. } => {
                "check the copy rate, the target's disk, and that it reaches the leader"
            }
            Blocker::TooSlow { .. } => "raise it: `placement-ctl cluster limits --copy-rate RATE`",
        };
        remedy.to_owned()
    }
}

impl fmt::Display for Blocker {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Blocker::MovesPaused => formatter.write_str("moves are paused"),
            Blocker::Stalled { shard, seconds } => {
                write!(
                    formatter,
                    "the copy of {shard} has not advanced for {seconds} s"
                )
            }
            Blocker::TooSlow {
                shard,
                write_rate,
                copy_rate,
            } => write!(
                formatter,
                "the copy of {shard} can never finish: the shard grows by {write_rate} bytes a second, and \
                 the copy rate is {copy_rate}"
            ),
        }
    }
}
