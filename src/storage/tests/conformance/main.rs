//! Conformance suite that both engines must pass, so that tests on the in-memory engine also hold for RocksDB, and
//! crashes at every operation of the in-memory engine.

mod corruption;
mod crash;
mod durability;
mod log;
mod model;
mod node;
mod reads;
mod snapshot_crash;
mod snapshots;
mod views;
mod wal;
mod writes;
