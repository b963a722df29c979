//! The values whose meaning brokers and the center share: labels, the details of a replica's status, records of
//! crashes, bounds of a log's end, and the syntax of a group's settings.
//! One side writes them and the other reads them, across versions, so their
//! forms never change.

pub mod bound;
pub mod compaction;
pub mod crash;
pub mod detail;
pub mod labels;
pub mod refusal;
pub mod remedy;
pub mod retention;
pub mod stop;
