//! Fuzzes HTTP API paths, queries, headers and bodies.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| placement_center::fuzzing::requests(bytes));
