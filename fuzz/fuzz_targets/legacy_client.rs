//! The entry point for `cargo fuzz run legacy_client`.
//! The check itself is in `testing/cman-fuzz`, so that ordinary tests can run it too.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| cman_fuzz::clients::legacy_client(bytes));
