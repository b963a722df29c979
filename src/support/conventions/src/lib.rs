//! The values and rules that brokers, clients and the center share: labels, the details of a replica's status, records
//! of crashes, refusals, bounds of a log's end, and the syntax of a group's settings. One side writes a value and the
//! other reads it, across versions, so its form never changes.

pub mod bound;
pub mod compaction;
pub mod crash;
pub mod detail;
pub mod give_up;
pub mod labels;
pub mod refusal;
pub mod remedy;
pub mod retention;
pub mod stop;
