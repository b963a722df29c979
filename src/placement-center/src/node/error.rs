//! Errors of starting, awaiting and running a server.

use super::other_center::OtherCenter;
use config::Invalid;
use consensus::core::OpenError;
use frontend::auth::jwt::KeyError;
use replica::peer::Dismissal;
use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is invalid.
    #[error("check the configuration")]
    Config(#[from] Invalid),
    /// The TLS files are unusable.
    #[error("set up TLS")]
    Tls(#[from] frontend::tls::Error),
    /// The JWT keys are unusable.
    #[error("read the keys of [auth]")]
    Keys(#[from] KeyError),
    /// No member accepted the join request.
    #[error("join the cluster")]
    Join(#[from] replica::peer::JoinError),
    /// Another initial member knows a different server under this id.
    #[error("bootstrap the cluster")]
    NotAMember(#[from] NotAMember),
    /// An initial member belongs to another center. Start again after [`OtherCenter::wait_until_gone`].
    #[error("bootstrap the cluster")]
    OtherCenter(#[source] Box<OtherCenter>),
    /// The file in which an earlier start has recorded another center cannot be used.
    #[error(
        "read {}, which lists the members of another center; delete it only if that center is gone for good",
        path.display()
    )]
    OtherCenterFile {
        /// The file.
        path: PathBuf,
        /// The OS error, or what is wrong with the contents.
        #[source]
        source: std::io::Error,
    },
    /// The data directory is new, but the center has existed before.
    #[error("data_path is empty, but {0}")]
    HasBackups(String),
    /// The system's random number generator failed.
    #[error("generate a random number")]
    Random(#[source] std::io::Error),
    /// A listener could not be registered with the runtime.
    #[error("take over the {listener} listener")]
    Listener {
        /// The listener's name.
        listener: &'static str,
        /// The OS error.
        #[source]
        source: std::io::Error,
    },
    /// The data directory is locked, corrupt, unreadable or of another version.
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

    /// Whether restarting on this data directory cannot help: it has lost durable Raft state, or the cluster rejects
    /// it.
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

/// The cluster rejects this server as the member that it claims to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAMember {
    /// The member was removed.
    #[error(
        "node {0} was removed from the cluster; join with a new node_id on an empty data directory"
    )]
    Removed(u64),
    /// The id belongs, or belonged, to a member with another data directory.
    #[error(
        "member {0} has, or had, another data directory: if the disk of this node was wiped, remove the member and \
         join with a new node_id on an empty data directory"
    )]
    OtherInstance(u64),
    /// The member was started again since this data directory was copied, or runs elsewhere too.
    #[error(
        "the data directory is an older copy of member {0}'s, or the member runs twice: it may lack votes and \
         acknowledged entries; remove the member and join with a new node_id on an empty data directory"
    )]
    OlderIncarnation(u64),
    /// The server has bootstrapped a center at the address of a member of another one.
    #[error(
        "node {0} has started without data, but is a member of a center that still runs: remove the member there, and \
         join with a new node_id on an empty data directory. If that center is obsolete, stop its members, and delete \
         the file SUPERSEDED in this data directory"
    )]
    Superseded(u64),
    /// The announcement could not be decoded, possibly because the versions differ.
    #[error("the cluster cannot read the announcement of node {0}")]
    Malformed(u64),
}

impl NotAMember {
    /// Whether the rejection is permanent. A malformed announcement may be accepted after an upgrade.
    pub(super) fn is_final(&self) -> bool {
        !matches!(self, NotAMember::Malformed(_))
    }

    /// Converts a rejection that member `id` received from a peer.
    pub(super) fn from_peer(id: u64, dismissal: Dismissal) -> NotAMember {
        match dismissal {
            Dismissal::Removed => NotAMember::Removed(id),
            Dismissal::OtherInstance => NotAMember::OtherInstance(id),
            Dismissal::OlderIncarnation => NotAMember::OlderIncarnation(id),
        }
    }
}

/// Why a node does not serve requests yet.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    /// No leader was elected in time.
    #[error("no leader after {0:?}")]
    NoLeader(Duration),
    /// A new set has too few voters.
    #[error("no majority of set.members are voters after {0:?}")]
    Forming(Duration),
    /// The first read timed out.
    #[error("the first read did not finish within {0:?}")]
    NoRead(Duration),
    /// The first read failed.
    #[error("the first read failed")]
    Read(#[source] consensus::ReadError),
}

/// Why a node stopped unexpectedly, or did not stop cleanly.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The consensus group died or could not stop.
    #[error("the consensus group failed")]
    Group(#[source] consensus::FatalError),
    /// A task returned an error.
    #[error("the {task} task failed")]
    Task {
        /// The task's name.
        task: &'static str,
        /// The task's error.
        #[source]
        source: Box<dyn Error + Send + Sync>,
    },
    /// A task ended before shutdown.
    #[error("the {task} task ended unexpectedly")]
    TaskEnded {
        /// The task's name.
        task: &'static str,
    },
    /// A task panicked: a bug.
    #[error("the {task} task panicked: {message}")]
    TaskPanicked {
        /// The task's name.
        task: &'static str,
        /// The panic message.
        message: String,
    },
}

impl RunError {
    /// Whether restarting on this data directory cannot help: the cluster has removed the member or rejects the
    /// directory.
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
