//! Fuzzes incoming Raft messages.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| consensus::fuzzing::messages(bytes));
