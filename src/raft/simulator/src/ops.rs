//! The requests of all clients, from invocation to response.

use crate::queue::Micros;
use crate::workload::Request;
use consensus::core::Position;
use protocol::etcdserverpb::RangeResponse;
use state_machine::kv::Rejection;
use state_machine::lease::TimeToLive;
use state_machine::machine::Reply;

/// Identifies a request.
pub(crate) type OpId = usize;

/// The result that a client receives.
#[derive(Clone, Debug)]
pub(crate) enum OpResult {
    /// A write was applied as the command at `slot` of the entry at `position`.
    Written {
        position: Position,
        slot: usize,
        reply: Reply,
    },
    /// A read of the state after entry `applied`.
    Read {
        applied: u64,
        response: Result<RangeResponse, Rejection>,
    },
    /// The lease's lifetime after a renewal, or that it has ended.
    Renewed(TimeToLive),
    /// The operation had no effect and never will.
    NotApplied,
    /// The operation may have taken effect, or may still do so.
    Unknown,
}

/// The origin of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requester {
    Client(usize),
    /// A lease owner.
    Owner(usize),
    /// A process that coordinates with others.
    Peer(usize),
    /// A node's own proposal or barrier.
    Node(Run),
}

/// One request.
#[derive(Debug)]
pub(crate) struct Op {
    pub(crate) requester: Requester,
    pub(crate) request: Request,
    /// The highest log index that any client had observed at invocation. The request must take effect after it.
    pub(crate) floor: u64,
    /// The latest revision that the client's session had seen.
    pub(crate) seen: i64,
    pub(crate) invoked: Micros,
    /// Nodes it was sent to so far.
    pub(crate) attempts: u32,
    /// The client received a result or timed out.
    pub(crate) done: bool,
    /// A node reported it as not applied.
    pub(crate) refused: bool,
}

/// One run of one node. Events of an earlier run are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) node: usize,
    pub(crate) boot: u64,
}
