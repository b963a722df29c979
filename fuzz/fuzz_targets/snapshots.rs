//! Fuzzes snapshot chunks and the data directory's identity record.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| storage::fuzzing::snapshots(bytes));
