//! Fuzzes stored log entries, hard state and membership.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| consensus::fuzzing::log(bytes));
