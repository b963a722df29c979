//! Fuzzes the gateway's JSON request bodies.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| placement_center::fuzzing::gateway(bytes));
