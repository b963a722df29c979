//! Conformance suite that both engines must pass, so that tests on the in-memory engine also hold for RocksDB.

mod conformance {
    pub mod corruption;
    pub mod durability;
    pub mod log;
    pub mod model;
    pub mod node;
    pub mod reads;
    pub mod snapshots;
    pub mod views;
    pub mod wal;
    pub mod writes;
}
