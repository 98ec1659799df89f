//! Runs `palisade_fuzz::http_requests::check`.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    palisade_fuzz::http_requests::check(data);
});
