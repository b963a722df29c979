//! Fuzzes the server and logging configuration files.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| placement_center::fuzzing::config(bytes));
