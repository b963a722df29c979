//! Fuzzes the application of log commands.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| placement_center::fuzzing::commands(bytes));
