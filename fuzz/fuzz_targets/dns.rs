//! Fuzzes DNS queries.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| placement_center::fuzzing::dns(bytes));
