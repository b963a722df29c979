//! Fuzzes peer frames and handshakes.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| replica::peer::fuzzing::peers(bytes));
