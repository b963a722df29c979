//! The parts of a replica that outlast its role. Leader and follower code borrow them, and they know of neither.

pub(super) mod assignment;
pub(super) mod log;
pub(super) mod machine;
pub(super) mod pending;

/// The offsets that divide a replica's log: `start <= committed <= end`.
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    pub(crate) start: u64,
    pub(crate) committed: u64,
    pub(crate) end: u64,
}

/// What a replica has served since the last load report.
#[derive(Default)]
pub(crate) struct Traffic {
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    pub(crate) requests: u64,
}
