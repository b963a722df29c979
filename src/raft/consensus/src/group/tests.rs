//! Tests of whole groups (driver, threads and stores together), with fault injection.

mod fixture;
mod rig;

mod cluster;
mod crashes;
mod failures;
mod forced;
mod inline;
mod restarts;
mod serving;
mod snapshots;
