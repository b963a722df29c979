//! Fuzzes backup file parsing.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| placement_center::fuzzing::backups(bytes));
