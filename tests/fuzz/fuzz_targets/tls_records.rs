//! Runs `palisade_fuzz::tls_records::check`.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    palisade_fuzz::tls_records::check(data);
});
