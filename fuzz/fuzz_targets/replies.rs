//! Fuzzes responses from other members.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| placement_center::fuzzing::replies(bytes));
