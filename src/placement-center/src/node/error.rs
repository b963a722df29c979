//! Why a node did not start, is not ready, or stopped.

use crate::config::Invalid;
use crate::peer::Dismissal;
use consensus::core::OpenError;
use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration cannot work.
    #[error("check the configuration")]
    Config(#[from] Invalid),
    /// The files of TLS cannot serve.
    #[error("set up TLS")]
    Tls(#[from] crate::tls::Error),
    /// The keys of signed tokens cannot serve.
    #[error("read the keys of [auth]")]
    Keys(#[from] crate::auth::KeyError),
    /// No member took this node in.
    #[error("join the cluster")]
    Join(#[from] crate::peer::JoinError),
    /// The other founders know another node under its number.
    #[error("found the cluster")]
    NotAMember(#[from] NotAMember),
    /// The system has no random numbers to give.
    #[error("draw a random number")]
    Random(#[source] std::io::Error),
    /// A listener could not be handed to the runtime.
    #[error("take over the {listener} listener")]
    Listener {
        /// Which one.
        listener: &'static str,
        /// What the system said.
        #[source]
        source: std::io::Error,
    },
    /// The data directory is locked, damaged, of another version or unreadable.
    #[error("open the data directory {}", path.display())]
    Open {
        /// The directory.
        path: PathBuf,
        /// Which step failed.
        #[source]
        source: storage::Error,
    },
    /// The node cannot be made the only member of its cluster.
    #[error("force a new cluster")]
    Force(#[from] consensus::ForceError),
    /// The state could not be read.
    #[error("load the state")]
    Machine(#[source] storage::Error),
    /// The consensus group refused to start.
    #[error("start the consensus group")]
    Group(#[from] consensus::StartError),
    /// Opening panicked: a bug.
    #[error("opening the node panicked: {0}")]
    Panicked(String),
}

impl StartError {
    /// Whether another process holds the data directory.
    pub fn is_directory_in_use(&self) -> bool {
        matches!(
            self,
            StartError::Open {
                source: storage::Error::Locked { .. },
                ..
            }
        )
    }

    /// Whether no later start on this data directory can do better: it has lost what it had promised to keep.
    pub fn is_final(&self) -> bool {
        use consensus::StartError::{LogBehindWatermark, TermBehindWatermark, VoteChanged};
        match self {
            StartError::Group(
                LogBehindWatermark { .. } | TermBehindWatermark { .. } | VoteChanged { .. },
            ) => true,
            StartError::NotAMember(refused) => refused.is_final(),
            _ => false,
        }
    }
}

/// The cluster does not take this node for the member it says it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAMember {
    /// The member was removed.
    #[error(
        "node {0} was removed from the cluster; join with a new node_id on an empty data directory"
    )]
    Removed(u64),
    /// The number belongs, or belonged, to a member with another data directory.
    #[error(
        "member {0} has, or had, another data directory: if the disk of this node was wiped, remove the member and \
         join with a new node_id on an empty data directory"
    )]
    OtherInstance(u64),
    /// The member was started again since this data directory was copied, or runs elsewhere too.
    #[error(
        "the data directory is an older copy of that of member {0}, or the member runs twice: it could break promises \
         made since; remove the member and join with a new node_id on an empty data directory"
    )]
    OlderIncarnation(u64),
    /// A node of another version, perhaps.
    #[error("the cluster cannot read what node {0} says of itself")]
    Malformed(u64),
}

impl NotAMember {
    /// Whether the cluster will always say so; another version may read what this one cannot.
    pub(super) fn is_final(&self) -> bool {
        !matches!(self, NotAMember::Malformed(_))
    }

    /// What it means to node `id` that a member told it to end.
    pub(super) fn told(id: u64, dismissal: Dismissal) -> NotAMember {
        match dismissal {
            Dismissal::Removed => NotAMember::Removed(id),
            Dismissal::OtherInstance => NotAMember::OtherInstance(id),
            Dismissal::OlderIncarnation => NotAMember::OlderIncarnation(id),
        }
    }
}

/// Why a node does not answer requests yet.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    /// No leader was elected in time.
    #[error("no leader after {0:?}")]
    NoLeader(Duration),
    /// The first read did not come back in time.
    #[error("the first read did not finish within {0:?}")]
    NoRead(Duration),
    /// The first read failed.
    #[error("the first read failed")]
    Read(#[source] consensus::ReadError),
}

/// Why a node stopped without being asked to, or did not stop cleanly.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The consensus group died or could not stop.
    #[error("the consensus group failed")]
    Group(#[source] consensus::FatalError),
    /// A listener gave up.
    #[error("the {task} task failed")]
    Task {
        /// Which one.
        task: &'static str,
        /// Why.
        #[source]
        source: Box<dyn Error + Send + Sync>,
    },
    /// A task ended although nobody had asked it to.
    #[error("the {task} task ended unexpectedly")]
    TaskEnded {
        /// Which one.
        task: &'static str,
    },
    /// A task panicked: a bug.
    #[error("the {task} task panicked: {message}")]
    TaskPanicked {
        /// Which one.
        task: &'static str,
        /// The text of the panic.
        message: String,
    },
}

impl RunError {
    /// Whether no later start on this data directory can do better: the cluster has removed its member, or does not
    /// take it for that of a member.
    pub fn is_final(&self) -> bool {
        let RunError::Task { source, .. } = self else {
            return false;
        };
        let refused = source.downcast_ref::<NotAMember>();
        refused.is_some_and(NotAMember::is_final)
    }
}

/// Whether an error, or one of its causes, says that the data directory is corrupt or has lost data.
pub fn is_corruption(error: &(dyn Error + 'static)) -> bool {
    use consensus::StartError::{Core, LogBehindWatermark, TermBehindWatermark, VoteChanged};
    let is_lost = |error: &consensus::StartError| match error {
        LogBehindWatermark { .. } | TermBehindWatermark { .. } | VoteChanged { .. } => true,
        Core(error) => !matches!(error, OpenError::Log(_) | OpenError::Raft(_)),
        _ => false,
    };
    std::iter::successors(Some(error), |&error| error.source()).any(|error| {
        error
            .downcast_ref()
            .is_some_and(storage::Error::is_corruption)
            || error.downcast_ref().is_some_and(is_lost)
    })
}
