//! Fuzzes stored state records.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| placement_center::fuzzing::state(bytes));
